package acme

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"sluice/authapi/base/tick"
	"sluice/node/base/logging"
	"sluice/raftfsm/state"
)

// This file is the leader's work.

const (
	// checkEvery is how often the leader looks at the clock.
	checkEvery = 250 * time.Millisecond
	// settle is how long a new leader waits in a cluster, so that the balancer has seen which nodes run.
	settle = 5 * time.Second
	// ordersAtOnce keeps many names within the authority's limit on requests. A name whose check hangs still delays no other for long.
	ordersAtOnce = 4
	// orderTimeout bounds one order.
	orderTimeout = 3 * time.Minute
	// suggestionEvery is the longest time between two requests for a certificate's renewal information.
	suggestionEvery = 6 * time.Hour
	// A failure may be a whole error page. The log has room for any real error with its links, and the status for its beginning.
	maxLogged, maxStored = 16 << 10, 400
)

// whileLeader runs work whenever this node may order. term ends when it no longer may, and ctx with the node.
func (s *Service) whileLeader(ctx context.Context, work func(ctx, term context.Context)) {
	for tick.Pause(ctx, checkEvery) {
		if !s.cfg.Cluster.MayOrder() {
			continue
		}
		term, end := context.WithCancel(ctx)
		var wg sync.WaitGroup
		wg.Go(func() { work(ctx, term) })
		for tick.Pause(ctx, checkEvery) {
			if !s.cfg.Cluster.MayOrder() {
				break
			}
		}
		end()
		wg.Wait()
	}
}

// lead keeps all names' certificates current until term ends.
func (s *Service) lead(ctx, term context.Context) {
	if len(s.cfg.Cluster.Prepare(term, Challenge{})) > 1 && !tick.Pause(term, settle) {
		return
	}
	s.load()
	var wg sync.WaitGroup
	slots := make(chan struct{}, ordersAtOnce)
	for _, name := range s.cfg.Domains {
		wg.Go(func() {
			var askAt time.Time
			for tick.Pause(term, checkEvery) {
				slots <- struct{}{}
				askAt = s.maintain(ctx, term, name, askAt)
				<-slots
			}
		})
	}
	for ok := true; ok; ok = tick.Pause(term, time.Hour) {
		s.prune(term)
	}
	wg.Wait()
}

// maintain does what is due for one name. askAt and the result say when to ask for renewal information.
func (s *Service) maintain(ctx, term context.Context, name string, askAt time.Time) time.Time {
	r, now := s.record(name), s.cfg.Clock().UnixMilli()
	switch {
	case term.Err() != nil:
	case now >= r.orderAt(now):
		if err := s.attempt(ctx, term, r); err != nil {
			s.cfg.Log.Debug("no order yet", "domain", name, "reason", err)
			tick.Pause(term, time.Second)
		}
	case now < r.dueAt() && !time.Now().Before(askAt):
		return time.Now().Add(s.followSuggestion(term, r))
	}
	return askAt
}

// attempt orders a certificate, and stores it or the failure. An error means that the order has not begun.
func (s *Service) attempt(ctx, term context.Context, r stored) error {
	if err := s.prepareAll(term, Challenge{}); err != nil {
		return err
	}
	// The attempt counts before it begins, because this node may not live to store its result.
	r.Attempts++
	began := s.cfg.Clock()
	r.RetryAt = r.retryAt(began, began.Add(backOff(r.Attempts)))
	if err := s.put(term, state.PutCertificate{Certificate: r.Certificate}); err != nil {
		return err
	}
	s.cfg.Log.Info("ordering a certificate", "domain", r.Name, "directory", r.Directory, "attempt", r.Attempts)
	a := s.connect()
	defer a.close()
	issued, err := a.order(term, r)
	if err == nil {
		err = s.update(ctx, r.Name, func(c *state.Certificate) {
			issued.Version = c.Version
			*c = issued
		})
	}
	switch {
	case err == nil:
		s.cfg.Log.Info("certificate stored", "domain", r.Name, "until", time.UnixMilli(issued.NotAfter), "renewal", time.UnixMilli(issued.RenewAt))
	case term.Err() != nil:
		s.cfg.Log.Info("order left to the next leader", "domain", r.Name, "error", err)
	default:
		s.noteFailure(term, r, began, err, a)
	}
	return nil
}

// noteFailure stores why the attempt through a has failed, and when the next one begins.
func (s *Service) noteFailure(ctx context.Context, r stored, began time.Time, cause error, a *authority) {
	name, now := r.Name, s.cfg.Clock()
	allowedAt := now.Add(min(a.retryAfter, maxPause)).UnixMilli()
	failure, cure := explain(name, cause)
	s.cfg.Log.Warn("certificate not issued", "domain", name, "error", logging.Clip(failure, maxLogged), "cure", cure)
	err := s.update(ctx, name, func(c *state.Certificate) {
		c.FailedAt, c.Failure, c.Cure = now.UnixMilli(), logging.Clip(failure, maxStored), cure
		c.RetryAt = max(r.retryAt(began, now.Add(a.pauseAfter(c.Attempts))), allowedAt)
		if !a.reached && c.Attempts > overdueAttempts {
			c.Attempts-- // an outage of the network must not lengthen the pauses after it
		}
	})
	if err != nil {
		s.cfg.Log.Warn("the failure of an order is not stored", "domain", name, "error", err)
	}
}

// prepareAll gives a challenge to all connected nodes. It fails if one of them cannot answer challenges.
func (s *Service) prepareAll(ctx context.Context, c Challenge) error {
	nodes := s.cfg.Cluster.Prepare(ctx, c)
	maps.DeleteFunc(nodes, func(_ string, setup Setup) bool { return len(setup.Domains) > 0 })
	if len(nodes) > 0 {
		return fmt.Errorf("[http.acme] is missing on %s", strings.Join(slices.Sorted(maps.Keys(nodes)), ", "))
	}
	return ctx.Err()
}

// followSuggestion moves the renewal if the authority has changed its suggestion, as it does before a revocation. It returns how
// long to wait before asking again.
func (s *Service) followSuggestion(ctx context.Context, r stored) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a := s.connect()
	defer a.close()
	suggested, err := a.client.GetRenewalInfo(ctx, r.pair.Leaf)
	if at := renewalTime(&r.Certificate, &suggested); err == nil && at != r.RenewAt {
		// A moment in the past would make the renewal overdue before its first attempt.
		r.RenewAt = max(at, s.cfg.Clock().UnixMilli(), r.RetryAt)
		err = s.put(ctx, state.PutCertificate{Certificate: r.Certificate})
	}
	switch {
	case errors.Is(err, acme.ErrUnsupported):
	case err != nil:
		s.cfg.Log.Info("no new renewal information", "domain", r.Name, "error", err)
		return time.Hour
	case suggested.RetryAfter != nil:
		return min(max(time.Until(*suggested.RetryAfter), time.Minute), suggestionEvery)
	}
	return suggestionEvery
}

// prune deletes the records that this node does not want, once their certificates and their back-off have expired. Until then a
// name can return without an order. Accounts stay.
func (s *Service) prune(ctx context.Context) {
	before := s.cfg.Clock().Add(-maxPause).UnixMilli()
	for _, r := range s.current.Load().records {
		if r.Name != accountName && !s.cfg.wants(&r.Certificate) && max(r.NotAfter, r.RetryAt) < before {
			_ = s.put(ctx, state.PutCertificate{Certificate: r.Certificate, Delete: true}) // the next round tries again
		}
	}
}

// Renew makes the leader order a certificate now, and waits for the outcome. A failed order is in the result. The certificate then
// stays due, because its key may have leaked. For the same reason, the account gets a new key. name must be one of the domains.
func (s *Service) Renew(ctx context.Context, name string) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout+storeTimeout)
	defer cancel()
	// A key whose keyChangePause had not ended at the call has signed nothing before it. So renewals at the same time share one new key.
	began := s.cfg.Clock().UnixMilli()
	hasNewKey := func(account state.Certificate) bool { return account.RetryAt > began }
	err := s.update(ctx, accountName, func(c *state.Certificate) {
		if !hasNewKey(*c) {
			c.RenewAt = began
		}
	})
	if err != nil {
		return Status{}, err
	}
	var before state.Certificate
	err = s.update(ctx, name, func(c *state.Certificate) {
		before = *c
		c.RenewAt, c.RetryAt = min(c.RenewAt, s.cfg.Clock().UnixMilli()), 0
	})
	if err != nil {
		return Status{}, err
	}
	for tick.Pause(ctx, checkEvery) {
		if r := s.record(name); r.FailedAt != before.FailedAt || !slices.Equal(r.Chain, before.Chain) {
			account := s.record(accountName).Certificate
			if r.Failure == "" && account.RenewAt != 0 && !hasNewKey(account) {
				return Status{}, ErrAccountKey
			}
			return s.status(r), nil
		}
	}
	return Status{}, ErrPending
}

// Errors of [Service.Renew].
var (
	// ErrPending means that the order has not ended in time.
	ErrPending = errors.New("the order has not ended yet: `sluice cluster status` will show its result")
	// ErrAccountKey means that the authority has refused the account's new key, or that the order had begun earlier.
	ErrAccountKey = errors.New("the certificate is renewed, but the account keeps its key until a later order: the leader's log has any error")
)
