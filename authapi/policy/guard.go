package policy

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// The guard slows down password guessing. Every attempt is charged first and refunded if it succeeds, so parallel guesses count
// too. All rules count by address, so an attacker cannot lock an owner out from elsewhere. No header shows the rules.
var guardRules = []struct {
	policy  string
	rule    limiter.Rule
	account bool // by account and address; otherwise by address
}{
	{"sign_in_minute", limiter.Rule{Limit: 10, Window: 60, Algorithm: limiter.SlidingWindow}, true},
	{"sign_in_hour", limiter.Rule{Limit: 60, Window: 3600, Algorithm: limiter.SlidingWindow}, true},
	{"sign_in_address", limiter.Rule{Limit: 300, Window: 3600, Algorithm: limiter.SlidingWindow}, false},
}

const guardCharges = 3

// OfSignIn reports whether a policy with this name limits sign-ins. If such a policy's counts are lost, they begin again, so that
// people are not locked out. No configured policy may have such a name.
func OfSignIn(name string) bool { return strings.HasPrefix(name, policySignIn) }

// quotaExceeded is the problem type of a 429.
const quotaExceeded = "https://iana.org/assignments/http-problem-types#quota-exceeded"

// guardNames returns the policies' names followed by the guard's and policyQuestions, in the order of the counters.
func guardNames(policies []string) []string {
	names := slices.Clone(policies)
	for _, r := range guardRules {
		names = append(names, r.policy)
	}
	return append(names, policyQuestions)
}

// Attempt is one sign-in that the guard let through.
type Attempt struct {
	limits  Limits
	charges [guardCharges]limiter.Charge
}

// Refund gives an attempt back: it succeeded, or this node could not decide it.
func (a *Attempt) Refund() { a.limits.Refund(a.charges[:]) }

// GuardSignIn charges one attempt, or returns a 429. subject is the name that was tried, or a signed-in user's id.
func (set *Set) GuardSignIn(limits Limits, from netip.Addr, subject string) (*Attempt, error) {
	var buf [16]byte
	address := web.AddressKey(from, &buf)
	both := append(append([]byte{byte(len(address))}, address...), subject...)
	a := &Attempt{limits: limits}
	for i, r := range guardRules {
		of := address
		if r.account {
			of = both
		}
		a.charges[i] = NewCharge(limits, r.policy, r.rule, of, Tenant{}, 1)
	}
	var verdicts [guardCharges]limiter.Verdict
	outcome := limits.Take(a.charges[:], verdicts[:])
	for i := range a.charges {
		set.decisions.note(len(set.policies.names)+i, &a.charges[i].Bucket, &verdicts[i], outcome)
	}
	switch outcome {
	case limiter.Admitted:
		return a, nil
	case limiter.Undecided:
		return nil, state.ErrUnavailable
	}
	why := cmp.Or(troubleOf(verdicts[:]), "too many attempts to sign in")
	p := web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", why+"; retry_after says when to retry")
	p.Type = quotaExceeded
	p.Violated = []string{"sign_in"}
	p.RetryAfter = 1
	for _, v := range verdicts {
		if v.Outcome == limiter.Refused {
			p.RetryAfter = max(p.RetryAfter, v.RetryAfter)
		}
	}
	return nil, p
}
