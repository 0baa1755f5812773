package policy

import (
	"cmp"
	"math"
	"time"

	"github.com/cespare/xxhash/v2"

	"sluice/limiter"
)

// This file describes a customer's quotas and prices in numbers that are the same on every node. With them, the table of callers can
// tell a quota that was spent from one that was lowered. Nothing here allocates.

// QuotaLimit is the limit of one of a customer's quotas.
type QuotaLimit struct {
	ID     uint32 // a hash of the policy and its window; never 0
	Window uint32 // in seconds
	Limit  int64
}

// quotaID returns a [QuotaLimit.ID]. A key's own limit can replace the basic limit or its plan's, so these count as one policy.
func quotaID(p *Limit, r limiter.Rule) uint32 {
	id := uint32(r.Window)<<8 | uint32(r.Algorithm)<<1
	if len(p.by) > 0 {
		id ^= uint32(xxhash.Sum64String(p.Space))
	}
	return id | 1
}

// lastingRule returns the customer's rule under p. It leaves out a raise that will expire, because that end is known in advance.
func (t *terms) lastingRule(p *Limit, now int64) limiter.Rule {
	r := cmp.Or(p.byPlan[t.planFor(p)], p).Rule
	if limit, source := t.override(p, math.MaxInt64); source != "" {
		r.Limit = limit
	}
	if limit, source := t.override(p, now); source != "" {
		r.Limit = min(r.Limit, limit)
	}
	return r
}

// ListQuotas fills the empty list with the payer's quotas on all routes, as far as they fit. Those of the request come first.
// now is in Unix milliseconds.
func (d *Decision) ListQuotas(list []QuotaLimit, set *Settings, p *Payer, now int64) {
	add := func(l *Limit, r limiter.Rule) {
		if windowless(r) || !r.IsQuota(true) {
			return
		}
		id := quotaID(l, r)
		for i := range list {
			switch q := &list[i]; q.ID {
			case 0:
				*q = QuotaLimit{id, uint32(r.Length()), r.Limit}
				return
			case id:
				q.Limit = min(q.Limit, r.Limit)
				return
			}
		}
	}
	addSet := func(s *policySet) {
		for _, l := range s.enforced {
			add(l, p.terms.lastingRule(l, now))
		}
	}
	add(p.policy, p.own)
	if p.own.Window == 0 || p.capped {
		add(p.policy, p.terms.lastingRule(p.policy, now))
	}
	for _, narrower := range p.narrower {
		r, _ := set.ownRule(narrower)
		add(p.policy, r)
	}
	if d.sold && d.set != nil {
		addSet(d.set)
	}
	for _, s := range p.group.routes {
		addSet(s)
	}
}

// ListPrice returns the most that the settings let a quota or a balance charge for the request, apart from a cost that a service or
// a response states. kind is a hash of what selects that price. Both are 0 if no quota or balance charges the request.
func (d *Decision) ListPrice() (kind uint32, price int64) {
	for i, p := range d.policies[:d.n] {
		if d.sold && d.isSold(i) {
			price = max(price, d.fixedPrice(p, d.routeCost))
		}
	}
	if price == 0 {
		return 0, 0
	}
	hash := xxhash.Sum64(d.Methods.Sent) + 3*xxhash.Sum64String(d.Tag)
	if d.Route != nil {
		hash += 5 * xxhash.Sum64String(d.Route.Name)
	}
	return uint32(hash) | 1, price
}

// Exhausted is a quota or a balance that has too little left for a request.
type Exhausted struct {
	Quota   uint32          // a [QuotaLimit.ID]; 0 for a balance
	Window  time.Duration   // of the quota
	Balance limiter.QuotaID // zero for a quota
}

// Exhausted returns the first of the customer's own quotas and balances that has too little left. It leaves out what the customer
// cannot have spent: a quota that others share, units that a failed node has lost, and a limit below the cost of one request.
func (d *Decision) Exhausted() (_ Exhausted, ok bool) {
	for i, p := range d.policies[:d.n] {
		switch v, c := &d.verdicts[i], &d.charges[i]; {
		case v.Outcome != limiter.Refused, !d.isSold(i), d.othersShare(p):
		case v.Reason == limiter.ReasonBalance:
			return Exhausted{Balance: c.Quota}, true
		case i < d.windows && Trouble(v) == "" && !Never(p.Rule, c.Cost):
			return Exhausted{Quota: quotaID(p, p.Rule), Window: time.Duration(p.Rule.Length()) * time.Second}, true
		}
	}
	return Exhausted{}, false
}
