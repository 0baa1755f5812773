package policy

import (
	"cmp"
	"fmt"
	"time"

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
	isUser := p.key == ""
	if isUser || p.IsSellersOwnKey() {
		return nil
	}
	whose := "owner"
	rule := perMinute(DefaultPerMinute)
	subject := []byte(p.organization + "\x00" + p.owner)
	if p.owner == "" {
		whose = "account"
		rule = perMinute(min(creatingKeys*p.grantedPerMinute(now), MaxLimit))
		// An operator may have given keys different limits, and a bucket must have only one rule.
		subject = fmt.Appendf(nil, "%d %d", p.organizationTenant, rule.Limit)
	}
	charges := []limiter.Charge{NewCharge(limits, nameCreating, rule, subject, p.OrganizationTenant(), 1)}
	verdicts := make([]limiter.Verdict, 1)
	outcome := limits.Take(charges, verdicts)
	switch outcome {
	case limiter.Admitted:
		return nil
	case limiter.Undecided:
		return state.ErrUnavailable
	}
	why := cmp.Or(troubleOf(verdicts), fmt.Sprintf("all keys of this %s together may create %d objects a minute", whose, rule.Limit))
	return limitExceeded(nameCreating, why+"; retry_after says when to retry", verdicts[0].RetryAfter)
}

// grantedPerMinute returns how many managing calls a minute the operator allows a key. It ignores a limit that the account chose.
func (p *Payer) grantedPerMinute(now time.Time) int64 {
	granted := *p
	if p.capped {
		granted.own = limiter.Rule{}
	}
	limit, _ := new(keyLimits).of(&granted, now.UnixMilli())
	_, rule := managingLimit(limit, nil, true) // with shared, a rate is converted to a minute too
	return rule.Limit
}
