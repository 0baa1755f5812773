package explain

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/refusal"
	"sluice/authapi/requestlog"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// This file predicts what a caller's latest request gets if it is sent again. The edge says which limits it spends and at what
// prices. The members say what those limits have left.

// Prediction is what the subject's next request gets, if it is like the latest one. The OpenAPI document describes the fields.
type Prediction struct {
	Method    string     `json:"method"`
	Route     string     `json:"route"`
	KeyID     string     `json:"key_id"`
	Passes    bool       `json:"passes"`
	Code      string     `json:"code"`
	Detail    string     `json:"detail"`
	RefusedBy []string   `json:"refused_by"`
	PassesAt  *time.Time `json:"passes_at"`
	Unchecked []string   `json:"unchecked"`
	Address   string     `json:"address"`
}

// replay is a prediction that still lacks the limits' counters.
type replay struct {
	edge.Replayed
	of        *requestlog.Record
	unchecked []string // the policies whose buckets are not known
}

// recent returns the target's latest requests for an application, the newest first.
func (s *Service) recent(ctx context.Context, by asker, t *target) []requestlog.Record {
	f := requestlog.Filter{WithTerms: true, Organization: by.organization, Issuer: t.issuer}
	switch {
	case !t.counters:
		return nil
	case t.Kind == cluster.KindKey:
		f.Key = t.ID
	case t.Kind == cluster.KindUser:
		f.User = t.ID
	case t.Kind == kindOwner:
		f.Organization, f.Owner = t.OrganizationID, t.ID
	case t.foreign && len(t.refusals) > 0: // records do not have such an organization
		f.User = t.refusals[0].UserID
	default:
		return nil
	}
	list := slices.Clone(t.records)
	if nodes, ok := s.Nodes.(Recorder); ok && len(list) == 0 {
		f.Request = t.requestID
		list, _ = nodes.Records(ctx, f) // the refusals have named the missing nodes
	}
	// A busy node forgets a record within seconds, but it keeps each client's last refusals.
	for _, r := range t.refusals {
		if f.Organization == "" || f.Organization == r.OrganizationID {
			list = append(list, requestlog.Record{
				Nanos: r.Millis * int64(time.Millisecond), Status: r.Status, Code: r.Code, Route: routeOf(&r), Client: r.Address,
				KeyID: r.KeyID, UserID: r.UserID, OrganizationID: r.OrganizationID, Terms: r.Terms,
			})
		}
	}
	slices.SortStableFunc(list, func(a, b requestlog.Record) int { return cmp.Compare(b.Nanos, a.Nanos) })
	return slices.DeleteFunc(list, func(r requestlog.Record) bool { return r.Terms == nil || r.KeyID+r.UserID == "" })
}

// routeOf returns the name of a refusal's configured route, or "".
func routeOf(r *refusal.Refusal) string {
	if name, ok := strings.CutPrefix(r.Route, "route "); ok {
		return name
	}
	return ""
}

// unresolved returns the refusals after which no request has passed at the same route.
func unresolved(refusals []refusal.Refusal, recent []requestlog.Record) []refusal.Refusal {
	return slices.DeleteFunc(slices.Clone(refusals), func(r refusal.Refusal) bool {
		return r.Terms != nil && slices.ContainsFunc(recent, func(later requestlog.Record) bool {
			began := later.Nanos/int64(time.Millisecond) - int64(later.DurationMS)
			return later.Code == "" && later.Route == routeOf(&r) && began > r.Millis
		})
	})
}

// replay repeats the latest of the target's recent requests. It returns nil if it cannot. open is the result of unresolved.
func (s *Service) replay(t *target, recent []requestlog.Record, open []refusal.Refusal) *replay {
	latest := slices.IndexFunc(recent, func(r requestlog.Record) bool { return r.KeyID == "" || s.stillHas(t, r.KeyID) })
	if latest < 0 {
		return nil
	}
	decided := s.Replay(&recent[latest])
	if decided == nil {
		return nil
	}
	// Refusals outlast successes in a node's memory, so the caller may have corrected its mistake long ago.
	mistake := recent[latest].Code != "" && cmp.Or(decided.Rejection, decided.Denial) != nil
	if mistake && t.requestID == "" && s.usedAfter(&recent[latest]) {
		return nil
	}
	next := &replay{Replayed: *decided, of: &recent[latest]}
	next.Buckets = nil
	for _, b := range decided.Buckets {
		if s.Settings.Live().CountsByChoice(b.Policy) { // the value may be a secret, so only a refusal has kept its bucket
			i := slices.IndexFunc(open, func(r refusal.Refusal) bool { return r.Policy == b.Policy && routeOf(&r) == decided.Route })
			if i < 0 {
				next.unchecked = append(next.unchecked, b.Policy)
				continue
			}
			b.Bucket = open[i].Bucket
		}
		next.Buckets = append(next.Buckets, b)
	}
	return next
}

// usedAfter reports whether the key of a request is known to have sent a later one.
func (s *Service) usedAfter(r *requestlog.Record) bool {
	if r.KeyID == "" {
		return false
	}
	uses, err := s.KeyUsage(r.KeyID)
	return err == nil && uses[0].LastAt > r.Nanos/int64(time.Millisecond)
}

// stillHas reports whether a key that has sent one of the target's requests has not moved to another owner since.
func (s *Service) stillHas(t *target, keyID string) bool {
	if t.Kind != kindOwner {
		return true
	}
	key, err := s.State.Key(keyID)
	return err == nil && key != nil && key.Owner == t.ID
}

// predict completes a replay with the counters. limits must begin with those of the replay's buckets.
func (s *Service) predict(next *replay, limits []Limit, balances []Balance) *Prediction {
	p := &Prediction{
		Method: string(next.of.Terms.Method), Route: next.Route, KeyID: next.of.KeyID,
		RefusedBy: []string{}, Unchecked: append([]string{}, next.unchecked...),
	}
	if next.Client.IsValid() {
		p.Address = next.Client.String()
	}
	var shortfall error // of the first slots or balance that refuse
	var waits []*time.Time
	for i, b := range next.Buckets {
		switch {
		case quota.Windowless(b.Quota):
			v := s.windowlessVerdict(&b, balances)
			if v.Outcome == limiter.Refused && shortfall == nil {
				shortfall = policy.ShortfallProblem(b.Policy, b.Cost, &v)
			}
		case i >= len(limits), limits[i].refusing() == NoLeader:
			p.Unchecked = append(p.Unchecked, b.Policy)
		case limits[i].refusing() != "":
			p.RefusedBy, waits = append(p.RefusedBy, b.Policy), append(waits, limits[i].NextPass)
		}
	}
	err := cmp.Or(next.Rejection, shortfall, next.Denial)
	switch {
	case next.Rejection != nil:
		p.RefusedBy = []string{}
	case len(waits) > 0:
		if err == nil && !slices.Contains(waits, nil) { // otherwise waiting is not enough
			p.PassesAt = slices.MaxFunc(waits, func(a, b *time.Time) int { return a.Compare(*b) })
		}
		err = web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", "too little is available of "+strings.Join(p.RefusedBy, " and "))
	case err == nil:
		p.Passes = true
		return p
	}
	problem, _ := web.ProblemOf(err)
	p.Code, p.Detail = problem.Code, problem.Detail
	if problem.Policy != "" {
		p.RefusedBy = []string{problem.Policy}
	}
	return p
}

// windowlessVerdict returns what slots or a balance do with the request. Without a report of all members, this node's view decides.
func (s *Service) windowlessVerdict(b *policy.SubjectBucket, balances []Balance) limiter.Verdict {
	i := slices.IndexFunc(balances, func(have Balance) bool { return have.Applies && have.Policy == b.Policy })
	switch {
	case i < 0:
		charge := b.Charge()
		charge.Cost = b.Cost
		return s.Limits.Peek(charge)
	case balances[i].Refusing == "":
		return limiter.Verdict{Outcome: limiter.Admitted}
	case balances[i].Refusing == limiter.ReasonHeld.String():
		return limiter.Verdict{Outcome: limiter.Refused, Reason: limiter.ReasonHeld}
	}
	return limiter.Verdict{Outcome: limiter.Refused, Reason: limiter.ReasonBalance, InDoubt: balances[i].InDoubt}
}

// refusing returns why the limit refuses a request with its Cost, or "".
func (l *Limit) refusing() string {
	switch {
	case l.Quota != nil:
		return l.Quota.Refusing
	case l.Rate != nil:
		return l.Rate.Refusing
	}
	return NoLeader // no node has told, so the request may be refused
}
