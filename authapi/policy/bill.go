package policy

import (
	"errors"
	"fmt"
	"slices"

	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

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
		return fmt.Errorf("hold is %d and the policy admits at most %d at once, so no request could pass", p.Hold, capacityOf(p.Rule))
	}
	return p.checkUpstreams(routes)
}
