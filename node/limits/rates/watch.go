package rates

import (
	"context"
	"fmt"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/replica"
	"sluice/limiter"
	"sluice/node/adminapi"
)

const (
	// Check is the name of the health check for lost shares.
	Check      = "shares"
	watchEvery = time.Second
)

// Watch logs each lasting loss, and keeps Health and Stranded up to date. It returns when ctx ends.
func (s *Service) Watch(ctx context.Context) {
	for s.c.Replica.UpToDate(ctx) != nil { // an old state may show losses that were restored since
		if !tick.Pause(ctx, watchEvery) {
			return
		}
	}
	var logged []string
	for more := true; more; more = tick.Pause(ctx, watchEvery) {
		var details []string
		most := 0
		for _, f := range s.Account().Shortfalls() {
			if f.Cause != adminapi.CauseLost {
				continue
			}
			if details = append(details, f.Detail); !slices.Contains(logged, f.Detail) {
				s.c.Log.Warn("shares of rates are lost: `sluice limits restore` gives them back", "loss", f.Detail)
			}
			most = max(most, f.Percent)
		}
		var text string
		if logged = details; most > 0 {
			// Clients can read this text, so it names no limit.
			text = fmt.Sprintf("up to %d %% of some rates is lost until it is restored or their windows end", most)
		}
		s.degraded.Store(&text)
		s.stranded.Store(s.lacksShare() && slices.ContainsFunc(s.reports(ctx, s.c.Membership.Members()), func(r report) bool { return r.Serves }))
	}
}

// Health returns a check that is degraded while a loss lasts. It lags by up to a second. It never fails, because all nodes
// would fail it together.
func (s *Service) Health() replica.HealthCheck {
	c := replica.HealthCheck{Name: Check}
	if text := s.degraded.Load(); text != nil {
		c.Degraded = *text
	}
	return c
}

// Stranded reports whether this node should leave the traffic to others: it can neither spend nor borrow under some rate, and
// another node can. If no node can, all stay ready, and go on serving whatever needs no such rate.
func (s *Service) Stranded() bool { return s.stranded.Load() }

// lacksShare reports whether this node hears no peer, and has no share in the open window of some rate. A node that serves in doubt
// never lacks one.
func (s *Service) lacksShare() bool {
	lim := s.c.Limits.Limiter()
	if lim == nil || !s.c.Isolated() {
		return false
	}
	a := s.Account()
	return !a.Serves && slices.ContainsFunc(a.rates, func(r rate) bool {
		if r.rule.Algorithm == limiter.TokenBucket || r.rule.Length() < recordedSeconds {
			return false // the node has its share soon
		}
		r.rule.Limit = max(r.rule.Limit, 1<<20) // with a small limit, a node's share can be 0
		e, ok := lim.Explain(limiter.BucketID{}, r.rule)
		return ok && e.Undecided == 0 && e.Base == 0
	})
}
