package policy

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// nameCreating is the limit that all keys of an account, or of an owner, share for creating things.
const nameCreating = policyAPIKey + ".creating"

// creatingKeys is how many keys of an account can create things at their full rates.
const creatingKeys = 5

// SpendCreating charges a call that creates something, or returns a 429. Without it, each new key would bring its own limit for
// making more keys. Users are exempt, because each has only one limit, and must be able to replace a stolen key. A seller's own
// keys are exempt too. No header shows this limit.
func (p *Payer) SpendCreating(limits Limits, now time.Time) error {
	if p.key == "" || p.seller && p.owner == "" {
		return nil
	}
	whose, rule, subject := "owner", perMinute(DefaultPerMinute), []byte(p.organization+"\x00"+p.owner)
	if p.owner == "" {
		// An operator may have given keys different limits, and a bucket must have only one rule.
		whose, rule = "account", perMinute(min(creatingKeys*p.grantedPerMinute(now), MaxLimit))
		subject = fmt.Appendf(nil, "%d %d", p.organizationTenant, rule.Limit)
	}
	verdicts := make([]limiter.Verdict, 1)
	switch limits.Take([]limiter.Charge{NewCharge(limits, nameCreating, rule, subject, p.OrganizationTenant(), 1)}, verdicts) {
	case limiter.Admitted:
		return nil
	case limiter.Undecided:
		return state.ErrUnavailable
	}
	why := cmp.Or(troubleOf(verdicts), fmt.Sprintf("all keys of this %s together may create %d things a minute", whose, rule.Limit))
	problem := web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", why+"; retry_after says when to retry")
	problem.Type, problem.Violated, problem.RetryAfter = quotaExceeded, []string{nameCreating}, max(verdicts[0].RetryAfter, 1)
	return problem
}

// grantedPerMinute returns how many managing calls a minute the operator allows a key. It ignores a limit that the account chose.
func (p *Payer) grantedPerMinute(now time.Time) int64 {
	granted := *p
	if p.capped {
		granted.own = limiter.Rule{}
	}
	limit, _ := new(keyLimits).of(&granted, now.UnixMilli())
	_, rule := managingLimit(limit, nil, true)
	return rule.Limit
}
