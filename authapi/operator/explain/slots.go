package explain

import (
	"context"

	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// Slots is a limit on the subject's requests in flight, all nodes together. The OpenAPI document describes the fields.
type Slots struct {
	Policy   string `json:"policy"`
	Route    string `json:"route"`
	Limit    int64  `json:"limit"`
	Taken    int64  `json:"taken"`
	InDoubt  int64  `json:"in_doubt"`
	Refusing string `json:"refusing"` // the error code for a request that needs a slot; "" if one is free
	Applies  bool   `json:"applies"`  // as in Limit
	Complete bool   `json:"complete"`
}

// askSlots asks all members how many slots their requests have. It returns nil if no node can tell.
func (s *Service) askSlots(ctx context.Context, id quota.ID) *Slots {
	views, all := s.Nodes.Views(ctx, id)
	if len(views) == 0 {
		return nil
	}
	newest := quota.Newest(views)
	out, responded := &Slots{Limit: newest.Record.Limit, Complete: all}, map[uint64]bool{}
	for _, hold := range newest.Record.Holds {
		out.Taken += hold.Units
	}
	for _, v := range views {
		out.Taken += v.Held
		if h := newest.Book.Holder(v.Node); h != nil && h.File == v.File {
			responded[h.ID] = true
		}
	}
	// A node that responds returns its idle slots on demand. Any other node keeps all of its slots until its lease ends.
	for _, a := range newest.Record.Allowances {
		if !responded[a.Holder] && !newest.Book.Ended(id, &a) {
			out.InDoubt += a.Out
		}
	}
	return out
}

// slotsOf returns a bucket's slots, and reports whether any node has told of them.
func (c *counters) slotsOf(b *policy.SubjectBucket) (Slots, bool) {
	counts := c.windowless[b.Quota].slots
	if counts == nil {
		return Slots{}, false
	}
	out := *counts
	out.Policy, out.Route, out.Applies = b.Policy, b.Route, b.Cost > 0
	if b.Rule.Algorithm == limiter.Slots {
		out.Limit = b.Rule.Limit
	} else if out.Limit == 0 { // only a refusal names the bucket, and the log has no limit from a recent request
		return Slots{}, false
	}
	if out.Taken+out.InDoubt >= out.Limit {
		out.Refusing = limiter.ReasonInFlight.String()
	}
	return out, true
}

// problem returns the error that a request gets if it needs a slot, or nil.
func (s *Slots) problem() error {
	if s.Refusing == "" {
		return nil
	}
	return policy.ShortfallProblem(s.Policy, 1, &limiter.Verdict{Outcome: limiter.Refused, Reason: limiter.ReasonInFlight})
}
