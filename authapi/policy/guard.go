package policy

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// guard is a limit on guesses. Every attempt is charged first and refunded if it succeeds, so parallel guesses count too. No
// header shows the guards.
type guard struct {
	policy               string
	rule                 limiter.Rule
	byAccount, byAddress bool
}

// guardRules has the guards of passwords first. They all count by address, so an attacker cannot lock an owner out from
// elsewhere. The guard of second factors counts all addresses together, because a code has only six digits.
var guardRules = [...]guard{
	{"sign_in_minute", limiter.Rule{Limit: 10, Window: 60, Algorithm: limiter.SlidingWindow}, true, true},
	{"sign_in_hour", limiter.Rule{Limit: 60, Window: 3600, Algorithm: limiter.SlidingWindow}, true, true},
	{"sign_in_address", limiter.Rule{Limit: 300, Window: 3600, Algorithm: limiter.SlidingWindow}, false, true},
	{"sign_in_code", limiter.Rule{Limit: 10, Window: 3600, Algorithm: limiter.SlidingWindow}, true, false},
}

const (
	passwordGuards = 3 // how many of guardRules are for passwords
	guardCharges   = len(guardRules)
)

// OfSignIn reports whether a policy with this name limits sign-ins. If such a policy's counts are lost, they begin again, so that
// people are not locked out. No configured policy may have such a name.
func OfSignIn(name string) bool { return strings.HasPrefix(name, policySignIn) }

// counterNames returns the policies' names followed by the guard's and policyQuestions, in the order of the counters.
func counterNames(policies []string) []string {
	names := slices.Clone(policies)
	for _, r := range guardRules {
		names = append(names, r.policy)
	}
	return append(names, policyQuestions)
}

// GuardBucket describes a guard's bucket as a part of a user's or an address's limits. ok is false if the policy is not a guard.
func GuardBucket(policy string, bucket limiter.BucketID, ofUser bool) (_ SubjectBucket, ok bool) {
	for _, g := range guardRules {
		if g.policy == policy {
			bySubject := g.byAddress
			if ofUser {
				bySubject = g.byAccount
			}
			return SubjectBucket{Policy: policy, Rule: g.rule, Bucket: bucket, Shared: !bySubject}, true
		}
	}
	return SubjectBucket{}, false
}

// Attempt is one guess at a password or a code.
type Attempt struct {
	// Refused has the guards that refused the attempt in [Set.Guard].
	Refused []SubjectBucket

	limits  Limits
	first   int // the index in guardRules of the first charge
	charges []limiter.Charge
}

// PasswordAttempt returns a guess at the password that subject names.
func PasswordAttempt(limits Limits, from netip.Addr, subject string) *Attempt {
	address := web.AddressKey(from, new([16]byte))
	// The length comes first, so that no two pairs of an address and an account share a bucket.
	both := append(append([]byte{byte(len(address))}, address...), subject...)
	a := &Attempt{limits: limits}
	for _, g := range guardRules[:passwordGuards] {
		of := address
		if g.byAccount {
			of = both
		}
		a.charges = append(a.charges, NewCharge(limits, g.policy, g.rule, of, Tenant{}, 1))
	}
	return a
}

// CodeAttempt returns a guess at a code of the second factor that subject names.
func CodeAttempt(limits Limits, subject string) *Attempt {
	g := guardRules[passwordGuards]
	charge := NewCharge(limits, g.policy, g.rule, []byte(subject), Tenant{}, 1)
	return &Attempt{limits: limits, first: passwordGuards, charges: []limiter.Charge{charge}}
}

// Spends reports whether the attempt counts in this bucket.
func (a *Attempt) Spends(bucket limiter.BucketID) bool {
	return slices.ContainsFunc(a.charges, func(c limiter.Charge) bool { return c.Bucket == bucket })
}

// Refund gives an attempt back: it succeeded, or this node could not decide it.
func (a *Attempt) Refund() { a.limits.Refund(a.charges) }

// Guard charges an attempt, or returns a 429.
func (set *Set) Guard(a *Attempt) error {
	verdicts := make([]limiter.Verdict, len(a.charges))
	outcome := a.limits.Take(a.charges, verdicts)
	for i := range a.charges {
		counter := len(set.policies.names) + a.first + i // see counterNames
		set.decisions.note(counter, &a.charges[i].Bucket, &verdicts[i], outcome)
	}
	switch outcome {
	case limiter.Admitted:
		return nil
	case limiter.Undecided:
		return state.ErrUnavailable
	}
	var longestWait int64
	for i, v := range verdicts {
		if v.Outcome == limiter.Refused {
			longestWait = max(longestWait, v.RetryAfter)
			a.Refused = append(a.Refused, SubjectBucket{Policy: guardRules[a.first+i].policy, Bucket: a.charges[i].Bucket})
		}
	}
	why := cmp.Or(troubleOf(verdicts), "too many attempts to sign in")
	return limitExceeded(policySignIn, why+"; retry_after says when to retry", longestWait)
}
