package policy

import (
	"context"

	"sluice/authapi/policy/price"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// This file shows what a made-up request would spend and pay. Package effects asks here.

// Unspent is the limiter of a caller who has spent nothing and has enough credits. It counts nothing, and refuses only a cost that
// can never pass.
type Unspent struct{}

// Bucket implements [Limits].
func (Unspent) Bucket(string, limiter.Rule, []byte) limiter.BucketID { return limiter.BucketID{} }

// Take implements [Limits].
func (u Unspent) Take(charges []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome {
	outcome := limiter.Admitted
	for i := range charges {
		verdicts[i] = u.Peek(charges[i])
		if verdicts[i].Outcome == limiter.Refused {
			outcome = limiter.Refused
		}
	}
	return outcome
}

// TryTake implements [Limits].
func (u Unspent) TryTake(charges []limiter.Charge, verdicts []limiter.Verdict) (outcome limiter.Outcome, wouldWait bool) {
	return u.Take(charges, verdicts), false
}

// Peek implements [Limits].
func (Unspent) Peek(c limiter.Charge) limiter.Verdict {
	v := limiter.Verdict{Outcome: limiter.Admitted, Limit: c.Rule.Limit, Remaining: CapacityOf(c.Rule)}
	switch {
	case c.Rule.Algorithm == limiter.Balance, !Never(c.Rule, c.Cost):
	case c.Rule.Algorithm == limiter.Slots:
		v.Outcome, v.Reason = limiter.Refused, limiter.ReasonInFlight
	default:
		v.Outcome, v.Reason = limiter.Refused, limiter.ReasonUsedUp
	}
	return v
}

// Refund implements [Limits].
func (Unspent) Refund([]limiter.Charge) {}

// Prepare implements [Limits].
func (Unspent) Prepare(limiter.Charge) limiter.Verdict {
	return limiter.Verdict{Outcome: limiter.Admitted}
}

// Spend implements [Limits].
func (u Unspent) Spend(c limiter.Charge) limiter.Verdict { return u.Peek(c) }

// Debts implements [Limits].
func (Unspent) Debts() []limiter.Charge { return nil }

// Settle implements [Limits].
func (Unspent) Settle(*limiter.Charge, int64) {}

// Limiter implements [Limits].
func (Unspent) Limiter() *limiter.Limiter { return nil }

// QuotaRules implements [Limits].
func (Unspent) QuotaRules(limiter.QuotaID) []limiter.Rule { return nil }

// Recount implements [Limits].
func (Unspent) Recount(context.Context) (mark uint64, err error) { return 0, nil }

// IndexedQuotas implements [Limits].
func (Unspent) IndexedQuotas(_, _ []byte, _ int) ([]quota.Indexed, error) { return nil, nil }

// QuotaHistory implements [Limits].
func (Unspent) QuotaHistory(quota.ID) (*quota.History, error) { return nil, nil }

// Spending is what a request spends from one enforced policy.
type Spending struct {
	Policy, Stored string
	Rule           limiter.Rule
	By             []Dimension // the caller must not change it
	When           string      // the policy's conditions in words, or ""
	Cost           int64       // if ReadsResponse is true, it is only the advance
	Prices         *price.List // at the request's route; nil if the policy has none
	// Basic means that it is the limit of a layer or a plan. OfRoute means that it is a route's anonymous_limit.
	Basic, OfRoute bool
	Sold           bool // it is a balance, or a quota for each customer
	ReadsResponse  bool // the response decides the cost
	Tagged         bool // the response's tag chooses among the Prices
	Unpayable      bool // it is a balance that the caller cannot have, so a real limiter refuses the request
}

var byAddress, byKey, byUser = []Dimension{ByAddress}, []Dimension{ByKey}, []Dimension{ByUser}

// AppendSpending appends what a request that is not denied spends, in the order of the decision.
func AppendSpending(list []Spending, d *Decision) []Spending {
	for i, p := range d.policies[:d.n] {
		if d.spares(i) {
			continue
		}
		s := Spending{
			Policy: p.Name, Stored: p.Stored, Rule: p.Rule, By: p.by, When: p.whenText, Cost: d.charges[i].Cost, Basic: p.by == nil,
			Prices: d.pricesOf(p), ReadsResponse: d.readsAnswer(p), Unpayable: d.payer.lacksBalance(p),
		}
		s.Tagged = s.Prices != nil && d.awaitsTag(s.Prices)
		switch {
		case !s.Basic:
			s.Sold = p.sells()
		case d.payer == nil:
			s.By, s.OfRoute = byAddress, p.Space != p.Name
		case d.payer.key != "":
			s.By = byKey
		default:
			s.By = byUser
		}
		list = append(list, s)
	}
	return list
}

// Quote returns what the policy with this stored name would charge if the request ended with e. It changes nothing.
func Quote(a *Admission, stored string, e *Ending) (cost requestlog.Cost) {
	for i := range a.items {
		if it := &a.items[i]; it.policy == stored {
			units, basis := it.pays(e)
			return requestlog.Cost{Policy: it.name, Units: units, Basis: basisNames[basis]}
		}
	}
	return cost
}

// HasPrice reports whether a policy, which may be nil, is about money. Any other policy is only a limit.
func HasPrice(p *Policy) bool {
	return p != nil && (p.Rule.Algorithm == limiter.Balance || p.Cost.IsSet() || p.Prices != nil)
}

// ForChecks reports whether a policy counts the checks that services ask for, and no requests.
func ForChecks(p *Policy) bool { return p.countsBy(ByCheck, ByDescriptor) }

// Sells reports whether an enforced policy for requests is a balance, or a customer's quota that has a price or belongs to a plan.
func Sells(p Policy) bool {
	return IsSold(&p) && !p.Shadow && !ForChecks(&p) && (HasPrice(&p) || len(p.Plans)+len(p.PlanLimits) > 0)
}
