package webhook

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
	"sluice/raftfsm/state"
)

// The pause after a failed attempt doubles from the first to the longest. A receiver gets one request at a time, so a longer
// pause would only delay its recovery.
const (
	firstPause   = 500 * time.Millisecond
	longestPause = 15 * time.Second
)

// longestRetryAfter bounds the pause that a receiver can ask for, because all its later events wait too.
const longestRetryAfter = 10 * time.Minute

// receiver is a configured webhook.
type receiver struct {
	Entry
	failure atomic.Pointer[string] // why the last attempt failed; nil if it did not
}

// deliver sends a receiver's events whenever this node leads, until ctx ends.
func (s *Service) deliver(ctx context.Context, r *receiver) {
	log := s.cfg.Log.With("webhook", r.name())
	for pause := firstPause; ctx.Err() == nil; {
		event := s.next(ctx, r)
		if event == nil {
			r.failure.Store(nil)
			tick.Pause(ctx, pollInterval)
			continue
		}
		err := s.send(ctx, &r.Entry, event)
		if err == nil {
			s.deliveries.Add(1)
			// A reload or a stop must not cause a repetition.
			err = s.propose(context.WithoutCancel(ctx), state.AckWebhook{Name: r.name(), EventID: event.ID})
		}
		switch {
		case ctx.Err() != nil:
		case err == nil:
			if pause = firstPause; r.failure.Swap(nil) != nil {
				log.Info("webhook works again")
			}
		default:
			s.failures.Add(1)
			if r.failure.Swap(new(err.Error())) == nil {
				log.Warn("webhook fails", "event", event.ID, "error", err)
			}
			if refused, ok := errors.AsType[*refusal](err); ok {
				pause = max(pause, refused.wait)
			}
			if s.awaitRetry(ctx, r, event, pause) {
				pause = min(2*pause, longestPause)
			} else {
				pause = firstPause
			}
		}
	}
}

// awaitRetry waits for the pause to end. It returns false as soon as the event has left the queue, as after a skip.
func (s *Service) awaitRetry(ctx context.Context, r *receiver, event *state.AuditEvent, pause time.Duration) (retry bool) {
	ctx, cancel := context.WithTimeout(ctx, pause)
	defer cancel()
	for ctx.Err() == nil {
		tick.Pause(ctx, pollInterval)
		if _, first, err := s.cfg.FSM.View().WebhookQueue(r.name()); err == nil && (first == nil || first.ID != event.ID) {
			return false
		}
	}
	return true
}

// next returns the event that this node must send now, or nil.
func (s *Service) next(ctx context.Context, r *receiver) *state.AuditEvent {
	if s.first(r) == nil {
		return nil
	}
	// A new or a deposed leader may not know yet what another one has delivered.
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	if s.cfg.Cluster.CatchUp(ctx) != nil {
		return nil
	}
	return s.first(r)
}

func (s *Service) first(r *receiver) *state.AuditEvent {
	if !s.cfg.Cluster.Leader() {
		return nil
	}
	_, event, _ := s.cfg.FSM.View().WebhookQueue(r.name()) // the status shows an error of the store
	return event
}
