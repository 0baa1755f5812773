package policy

import (
	"cmp"
	"net/netip"

	"sluice/limiter"
)

// policyQuestions counts the tokens that an issuer was asked about and that were invalid. No configured policy can have this name.
const policyQuestions = "issuer.invalid_tokens"

// clientQuestions is the lowest limit for invalid tokens.
var clientQuestions = limiter.Rule{Limit: 30, Window: 60, Algorithm: limiter.SlidingWindow}

// Asker is who makes this node ask another issuer about a token. The zero value has no limit. It stands for an operator, and for a
// service that does not name its client: one client's made-up tokens would otherwise shut out all its new users.
type Asker struct{ Addr netip.Addr }

// questionCharge returns one unit of an asker's limit. The limit is at least as generous as the anonymous limit.
func (set *Settings) questionCharge(limits Limits, by Asker) limiter.Charge {
	rule := clientQuestions
	anonymous := set.policies.anonymous.Rule
	if moreGenerous(anonymous, rule) {
		rule = anonymous
	}
	var buf [16]byte
	return NewCharge(limits, policyQuestions, rule, set.AddressKey(by.Addr, &buf), Tenant{}, 1)
}

// questionCounter returns the index of policyQuestions in the metrics; see counterNames.
func (set *Settings) questionCounter() int { return len(set.policies.names) + guardCharges }

// MayAskIssuer returns a 429 if the asker has used up its limit for invalid tokens. It spends nothing, so any number of valid
// tokens can arrive at once.
func (set *Settings) MayAskIssuer(limits Limits, by Asker) error {
	if !by.Addr.IsValid() {
		return nil
	}
	charge := set.questionCharge(limits, by)
	v := limits.Peek(charge)
	if v.Outcome != limiter.Refused {
		return nil
	}
	set.decisions.note(set.questionCounter(), &charge.Bucket, &v, v.Outcome)
	why := cmp.Or(Trouble(&v), "this address has sent too many invalid tokens")
	detail := why + ", so the issuer is not asked about new ones; retry_after says when to retry"
	return limitExceeded(policyQuestions, detail, v.RetryAfter)
}

// CountInvalidToken spends one unit of the asker's limit, if one is left.
func (set *Settings) CountInvalidToken(limits Limits, by Asker) {
	if !by.Addr.IsValid() {
		return
	}
	charges := []limiter.Charge{set.questionCharge(limits, by)}
	verdicts := make([]limiter.Verdict, 1)
	outcome := limits.Take(charges, verdicts)
	set.decisions.note(set.questionCounter(), &charges[0].Bucket, &verdicts[0], outcome)
}
