package policy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
)

// maxNotices bounds Policy.NotifyAt.
const maxNotices = 8

// countsBy reports whether the policy has one of these dimensions.
func (p *Policy) countsBy(some ...Dimension) bool {
	return slices.ContainsFunc(p.By, func(d Dimension) bool { return slices.Contains(some, d) })
}

// countsByAccount reports whether the policy has a dimension that belongs to a customer.
func (p *Policy) countsByAccount() bool { return p.countsBy(ByKey, ByOwner, ByUser, ByOrganization) }

// Mistakes returns what is wrong with the policy's optional settings and its By, under the names of the settings.
func (p *Policy) Mistakes(plans map[string]limiter.Rule) (wrong []web.FieldError) {
	for _, field := range []web.FieldError{
		{Field: "methods", Detail: p.methodsProblem()},
		{Field: "when", Detail: p.whenProblem()},
		{Field: "plan_limits", Detail: p.planLimitsProblem(plans)},
		{Field: "refund", Detail: p.refundProblem()},
		{Field: "notify_at", Detail: p.noticesProblem()},
		cmp.Or(p.chosenMistake(), p.windowlessMistake()),
	} {
		if field.Detail != "" {
			wrong = append(wrong, field)
		}
	}
	return append(wrong, p.priceMistakes()...)
}

// windowlessMistake returns the first mistake that concerns balances or slots. Its Detail is "" if there is none.
func (p *Policy) windowlessMistake() web.FieldError {
	balance := p.Rule.Algorithm == limiter.Balance
	byOneHolder := len(p.By) == 1 && p.countsBy(ByOwner, ByKey, ByOrganization, ByCheck)
	switch {
	case p.LowAt != 0 && !balance:
		return web.FieldError{Field: "low_at", Detail: `needs algorithm = "balance"; a quota has notify_at`}
	case p.LowAt < 0 || p.LowAt >= 1<<53: // the bound of a balance, whose figures JavaScript must read exactly
		return web.FieldError{Field: "low_at", Detail: fmt.Sprintf("want 0 to %d, not %d", int64(1<<53-1), p.LowAt)}
	case !windowless(p.Rule): // the other cases are about balances and slots
	case p.Shadow:
		return web.FieldError{Field: "shadow", Detail: "is not possible for a balance or slots; try them on test keys with environments"}
	case balance && !byOneHolder:
		return web.FieldError{Field: "by", Detail: "want exactly one of owner, key, organization and check for a balance"}
	case balance && len(p.PlanLimits) > 0:
		return web.FieldError{Field: "plan_limits", Detail: "means nothing to a balance, which admits what has been granted"}
	case !balance && p.countsBy(ByAddress, ByCheck, ByDescriptor):
		return web.FieldError{Field: "by", Detail: "want owner, key, user, organization or route for slots"}
	}
	return web.FieldError{}
}

// checkRule is CheckRule for a configured policy, which may be a balance or slots.
func (p *Policy) checkRule() error {
	r := p.Rule
	if !windowless(r) {
		return CheckRule(r)
	}
	balanceWithLimit := r.Algorithm == limiter.Balance && r.Limit != 0
	if r.Window != 0 || r.Burst != 0 || r.Limit < 0 || r.Limit > MaxLimit || balanceWithLimit {
		return fmt.Errorf("a balance has only its algorithm, and slots also have a limit of 0 to %d", MaxLimit)
	}
	return nil
}

const countsNoRequests = "means nothing to a policy for checks or descriptors, which counts no requests"

func (p *Policy) methodsProblem() string {
	for _, name := range p.Methods {
		switch {
		case p.countsBy(ByCheck, ByDescriptor):
			return countsNoRequests
		case name != "*" && !route.PlainMethod([]byte(name)):
			return fmt.Sprintf(`want a method in capitals or "*", not %.80q`, name)
		}
	}
	return ""
}

func (p *Policy) planLimitsProblem(plans map[string]limiter.Rule) string {
	for _, plan := range slices.Sorted(maps.Keys(p.PlanLimits)) {
		_, known := plans[plan]
		limit := p.PlanLimits[plan]
		switch {
		case !p.countsByAccount() && !p.countsBy(ByCheck):
			return "needs a policy by key, owner, user, organization or check, because only those have a plan"
		case !known && plan != PlanNone:
			return fmt.Sprintf("%.80q is not a plan: add it to [plans]", plan)
		case !emptyOrHas(p.Plans, plan):
			return fmt.Sprintf("the policy does not count the plan %s: add it to the policy's plans", plan)
		case limit < 0 || limit > MaxLimit:
			return fmt.Sprintf("want a limit of 0 to %d for %s, not %d", MaxLimit, plan, limit)
		case limit > 0 && Never(withLimit(p.Rule, limit), p.Hold):
			return fmt.Sprintf("the limit of %s is %d and hold is %d, so no request could pass", plan, limit, p.Hold)
		}
	}
	return ""
}

func (p *Policy) refundProblem() string {
	for i, text := range p.Refund {
		switch {
		case p.countsBy(ByCheck, ByDescriptor):
			return countsNoRequests
		case parseStatuses(p.Refund[i:i+1]) == nil:
			return fmt.Sprintf(`want "4xx", "5xx" or a status from "400" to "599", not %.80q`, text)
		}
	}
	return ""
}

func (p *Policy) noticesProblem() string {
	// A bucket that strangers choose is never a customer's quota, even if it is also by key; see Tenant.Account.
	strangersChoose := p.countsBy(ByAddress) || len(p.chosenDimensions()) > 0
	customersQuota := p.countsByAccount() && !strangersChoose && !windowless(p.Rule) && p.Rule.IsQuota(true)
	for i, percent := range p.NotifyAt {
		switch {
		case !customersQuota:
			return "needs a quota: a window of more than an hour, by key, owner, user or organization"
		case percent < 1 || percent > 100:
			return fmt.Sprintf("want a percentage from 1 to 100, not %d", percent)
		case slices.Index(p.NotifyAt, percent) < i:
			return fmt.Sprintf("%d is in the list twice", percent)
		case i == maxNotices:
			return fmt.Sprintf("may have %d percentages", maxNotices)
		}
	}
	return ""
}

// checkPolicy returns what is wrong with a policy by itself. taken has the names of the built-in and the earlier policies.
func checkPolicy(p Policy, taken []string) error {
	switch {
	case !validName(p.Name):
		return errors.New("the name is not of 1 to 63 lower-case letters, digits, dashes and underscores")
	case slices.Contains(taken, p.Name) || OfSignIn(p.Name):
		return errors.New("the name is taken")
	case len(p.By) == 0:
		return errors.New("it counts by nothing")
	}
	for _, d := range p.By {
		if !slices.Contains(dimensions, d) && !d.Chosen() {
			return fmt.Errorf("it counts by %q, which is not a property of a request", d)
		}
	}
	selectsRequests := len(p.Layers)+len(p.Routes)+len(p.Plans)+len(p.Environments) > 0
	standsAlone := len(p.By) == 1 && !selectsRequests
	fitsChecks := standsAlone && !p.Shadow
	if p.countsBy(ByCheck) && !fitsChecks {
		return errors.New("it is for checks, which count by nothing else, select no requests and are always enforced")
	}
	if p.countsBy(ByDescriptor) && !standsAlone {
		return errors.New("it is for descriptors, which count by nothing else and select no requests")
	}
	return errors.Join(p.checkRule(), route.CheckEnvironments(p.Environments), p.CheckCharge(nil))
}
