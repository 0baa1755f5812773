package policy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// Tenant says whose subject a bucket counts. Bounds count by Customer, and ID is part of a quota's name.
// So a subject must always have the same Tenant. The zero value is for subjects without an account, such as addresses.
type Tenant struct {
	// ID names an organization or a user. If it is "", the policy is the tenant.
	ID string
	// Account is true if the subject is a key, owner, user or organization, and has no part that strangers can choose.
	Account bool
	// Customer is the result of [TenantOf] for the customer whose memory the bucket uses, or 0 if there is no customer.
	Customer limiter.Tenant
}

// NewCharge returns a charge for a subject under the policy with this namespace. It names the bucket and, if the limit is a quota,
// the quota. Every charge but those of balances is made here, so that the two names always mean the same subject.
// NewCharge allocates nothing.
func NewCharge(limits Limits, space string, rule limiter.Rule, subject []byte, of Tenant, cost int64) limiter.Charge {
	if rule.Algorithm == limiter.Slots {
		c := limiter.SlotsCharge(limiter.QuotaOf(cmp.Or(of.ID, space), space, rule, subject), rule.Limit)
		c.Tenant = of.Customer
		return c
	}
	c := limiter.Charge{
		Bucket: limits.Bucket(space, rule, subject), Rule: rule, Cost: cost,
		Tenant: of.Customer, ResumeIfLost: OfSignIn(space),
	}
	if rule.IsQuota(of.Account) {
		c.Quota = limiter.QuotaOf(cmp.Or(of.ID, space), space, rule, subject)
	}
	return c
}

// BalanceCharge returns a charge for a balance of this customer.
func BalanceCharge(name quota.BalanceName, customer limiter.Tenant, cost int64) limiter.Charge {
	c := limiter.BalanceCharge(name.ID(), cost)
	c.Tenant = customer
	return c
}

// ResetTarget returns what a reset of the charge's limit must name.
func ResetTarget(policy string, c *limiter.Charge) state.ResetTarget {
	t := state.ResetTarget{
		Bucket: slices.Clone(c.Bucket[:]), Policy: policy,
		Algorithm: uint8(c.Rule.Algorithm), Window: c.Rule.Length(),
	}
	if !c.Quota.IsZero() {
		t.Quota = slices.Clone(c.Quota[:])
	}
	return t
}

// The values of Policy.Charge and of a check's "charge".
const (
	ChargeBefore = "before" // a cost that is refused spends nothing
	ChargeAfter  = "after"  // the cost has been incurred, and counts even beyond the limit
)

// Prepare makes room for [Limits.Spend] under p. If there is none, it returns a 429 or state.ErrUnavailable.
func (p *Limit) Prepare(limits Limits, c limiter.Charge) error {
	v := limits.Prepare(c)
	switch v.Outcome {
	case limiter.Admitted:
		return nil
	case limiter.Refused:
		why := Postponed(&v)
		if v.Reason == limiter.ReasonDebt {
			why = "too many of your limits are in debt, so this one cannot go into debt"
		}
		return limitExceeded(p.Name, why+"; nothing was charged, so send the request again", v.RetryAfter)
	default:
		return state.ErrUnavailable
	}
}

// CheckCharge returns what is wrong with the policy's Charge, Cost and Hold, given the routes.
func (p *Policy) CheckCharge(routes []route.Route) error {
	finder, err := price.Compile(p.Cost)
	setsCharges := finder != nil || p.Hold != 0 || p.HoldPerKiB != 0 || len(p.Refund) > 0
	switch {
	case err != nil:
		return err
	case p.Charge != "" && p.Charge != ChargeBefore && p.Charge != ChargeAfter:
		return fmt.Errorf(`want the charge "before" or "after", not %.80q`, p.Charge)
	case p.Charge != "" && !slices.Contains(p.By, ByDescriptor):
		return errors.New("charge is only for descriptors: a route's cost comes from token_prices, cost_header or cost_fields, and a check has a field for it")
	case p.Rule.Algorithm == limiter.Slots && setsCharges:
		return errors.New("a request takes one slot whatever it costs, so slots have no cost, hold or refund")
	case finder != nil && len(p.Routes) == 0:
		return errNeedsRoutes
	case p.Hold < 0 || p.Hold > MaxCost:
		return fmt.Errorf("want a hold of 0 to %d, not %d: %s", MaxCost, p.Hold, price.CostUnit)
	case p.Hold > 0 && !p.awaitsAnswers():
		return errNeedlessHold
	case p.HoldPerKiB < 0 || p.HoldPerKiB > MaxCost:
		return fmt.Errorf("want a hold_per_kib of 0 to %d, not %d: %s", MaxCost, p.HoldPerKiB, price.CostUnit)
	case p.HoldPerKiB > 0 && !p.awaitsAnswers():
		return errors.New("hold_per_kib is an advance on the cost that a response states, so it needs token_prices, cost_header or cost_fields")
	case p.Rule.Limit > 0 && p.Hold > 0 && Never(p.Rule, p.Hold):
		return fmt.Errorf("hold is %d and the policy admits at most %d at once, so no request could pass", p.Hold, CapacityOf(p.Rule))
	}
	return p.checkUpstreams(routes)
}

// A rate counts an advance as spent, and would make a client wait until the advance has left the window. But most of an advance
// returns when its request ends. This file lets a rate refuse like a quota then: for a second.

// runningAdvance is what a running request has taken from a rate.
type runningAdvance struct {
	units int64
	until int64 // in Unix seconds; from then on, the rate no longer counts the units
}

// runningAdvances has the advances that this node's running requests have taken from rates. It is safe for concurrent use.
type runningAdvances [64]advanceStripe

type advanceStripe struct {
	mu       sync.Mutex
	byBucket map[limiter.BucketID][]runningAdvance
}

// lock returns the bucket's stripe, which the caller must unlock.
func (r *runningAdvances) lock(bucket *limiter.BucketID) *advanceStripe {
	s := &r[int(bucket[len(bucket)-1])%len(r)]
	s.mu.Lock()
	return s
}

func (r *runningAdvances) add(bucket *limiter.BucketID, a runningAdvance) {
	s := r.lock(bucket)
	defer s.mu.Unlock()
	if s.byBucket == nil {
		s.byBucket = map[limiter.BucketID][]runningAdvance{}
	}
	s.byBucket[*bucket] = append(s.byBucket[*bucket], a)
}

// remove undoes one call of add with the same arguments.
func (r *runningAdvances) remove(bucket *limiter.BucketID, a runningAdvance) {
	s := r.lock(bucket)
	defer s.mu.Unlock()
	list := s.byBucket[*bucket]
	if len(list) == 1 {
		delete(s.byBucket, *bucket)
		return
	}
	i := slices.Index(list, a)
	s.byBucket[*bucket] = slices.Delete(list, i, i+1)
}

// sum returns the units that a rate still counts at a time in Unix seconds.
func (r *runningAdvances) sum(bucket *limiter.BucketID, now int64) (units int64) {
	s := r.lock(bucket)
	defer s.mu.Unlock()
	for _, a := range s.byBucket[*bucket] {
		if now < a.until {
			units += a.units
		}
	}
	return units
}

// RunningAdvances returns the units that this node's running requests and open holds have taken from a rate's bucket. now is in Unix
// seconds.
func RunningAdvances(set *Settings, bucket limiter.BucketID, now int64) int64 {
	return set.advances.sum(&bucket, now)
}

// noteAdvance remembers the i-th item's advance until the item is settled, if a rate has taken it.
func (d *Decision) noteAdvance(i int, it *item) {
	charge := &d.charges[i]
	if it.shadow || !charge.Quota.IsZero() {
		return
	}
	it.running = runningAdvance{units: charge.Cost, until: d.verdicts[i].ResetAt}
	d.admission.advances = d.live.advances
	d.live.advances.add(&charge.Bucket, it.running)
}

// awaitAdvances shortens the wait in v, which is a verdict of the i-th policy, if only running advances keep a request with this
// cost from passing.
func (d *Decision) awaitAdvances(i int, cost int64, v *limiter.Verdict) {
	p, charge := d.policies[i], &d.charges[i]
	usedUp := v.Outcome == limiter.Refused && v.Reason == limiter.ReasonUsedUp
	if !usedUp || !p.hasPrice() || !charge.Quota.IsZero() {
		return
	}
	running := d.live.advances.sum(&charge.Bucket, d.Now/1000)
	if running > 0 && v.Remaining+running >= cost {
		v.Reason = limiter.ReasonRunning
		v.RetryAfter = 1
	}
}
