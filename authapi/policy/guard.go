package policy

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// guard is a limit on guesses. Every attempt is charged first and refunded if it succeeds, so parallel guesses count too. No
// header shows the guards.
//
// A full bucket may therefore hold only attempts that are still running, on any node. To tell that from a lockout, each guard has a
// second bucket, which counts an attempt after it has failed. The second bucket admits nothing. It only decides whether a refused
// attempt waits or gets its 429 at once.
type guard struct {
	policy               string
	rule                 limiter.Rule
	byAccount, byAddress bool
	// bySite makes a guard by address count all of an IPv6 site together. Such a guard does not count IPv4 addresses.
	bySite bool
	// byMailLimit makes mail.client_limit replace the rule's limit.
	byMailLimit bool
}

// ruleWith returns the guard's rule on a node with this mail.client_limit, which is 0 if it is not set.
func (g guard) ruleWith(mailLimit int64) limiter.Rule {
	if g.byMailLimit && mailLimit > 0 {
		return perHour(mailLimit)
	}
	return g.rule
}

// sitePrefix is the length of the largest IPv6 network that one customer of a provider usually gets (RFC 6177).
const sitePrefix = 48

func perHour(limit int64) limiter.Rule {
	return limiter.Rule{Limit: limit, Window: 3600, Algorithm: limiter.SlidingWindow}
}

// guardRules has the guards of passwords first. They all count by address, so an attacker cannot lock an owner out from
// elsewhere. The guard of second factors counts all addresses together, because a code has only six digits.
// The last four limit mail: see selflimits.go.
var guardRules = [...]guard{
	{policy: "sign_in_minute", rule: perMinute(10), byAccount: true, byAddress: true},
	{policy: "sign_in_hour", rule: perHour(60), byAccount: true, byAddress: true},
	{policy: "sign_in_address", rule: perHour(300), byAddress: true},
	{policy: "sign_in_network_minute", rule: perMinute(50), byAccount: true, byAddress: true, bySite: true},
	{policy: "sign_in_network_hour", rule: perHour(300), byAccount: true, byAddress: true, bySite: true},
	{policy: "sign_in_code", rule: perHour(10), byAccount: true},
	{policy: "sign_in_mail_recipient", rule: perHour(5), byAccount: true},
	{policy: "sign_in_mail_address", rule: perHour(30), byAddress: true, byMailLimit: true},
	{policy: "sign_in_mail_invitations", rule: perHour(30), byAddress: true, byMailLimit: true},
	{policy: "sign_in_invitations", rule: limiter.Rule{Limit: invitationsPerDay, Window: 86400, Algorithm: limiter.SlidingWindow}, byAccount: true},
}

// Positions in guardRules.
const (
	guardCharges         = len(guardRules)
	passwordGuards       = guardCharges - 5 // how many are for passwords; the guard of second factors follows them
	mailRecipientGuard   = guardCharges - 4
	mailAddressGuard     = guardCharges - 3
	mailInvitationsGuard = guardCharges - 2
	invitationGuard      = guardCharges - 1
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
// mailLimit is mail.client_limit.
func GuardBucket(policy string, bucket limiter.BucketID, ofUser bool, mailLimit int64) (_ SubjectBucket, ok bool) {
	for _, g := range guardRules {
		if g.policy == policy {
			bySubject := g.byAddress
			if ofUser {
				bySubject = g.byAccount
			}
			return SubjectBucket{Policy: policy, Rule: g.ruleWith(mailLimit), Bucket: bucket, Shared: !bySubject}, true
		}
	}
	return SubjectBucket{}, false
}

// Attempt is one guess at a password or a code. If [Settings.Guard] admits it, the caller must call Refund or Fail.
type Attempt struct {
	// Refused has the guards that refused the attempt in [Settings.Guard].
	Refused []SubjectBucket

	limits Limits
	// These have one entry for each guard that counts the attempt.
	guards   []int            // the index in guardRules
	charges  []limiter.Charge // taken before the guess is checked
	failures []limiter.Charge // taken after it has failed
}

// PasswordAttempt returns a guess at the password that subject names.
func (set *Settings) PasswordAttempt(limits Limits, from netip.Addr, subject string) *Attempt {
	a := &Attempt{limits: limits}
	for i, g := range guardRules[:passwordGuards] {
		of := set.guardedAddress(from)
		if g.bySite {
			if !from.Is6() {
				continue
			}
			of = web.AddressKey(from, sitePrefix, new([16]byte))
		}
		if g.byAccount {
			// The length comes first, so that no two pairs of an address and an account share a bucket.
			of = slices.Concat([]byte{byte(len(of))}, of, []byte(subject))
		}
		a.add(i, of)
	}
	return a
}

// guardedAddress returns the subject of a guard by address. Whoever has one IPv6 address has a /64, so a longer prefix would
// multiply the attempts.
func (set *Settings) guardedAddress(from netip.Addr) []byte {
	return web.AddressKey(from, min(set.IPv6Prefix(), web.DefaultIPv6Prefix), new([16]byte))
}

// CodeAttempt returns a guess at a code of the second factor that subject names.
func CodeAttempt(limits Limits, subject string) *Attempt {
	a := &Attempt{limits: limits}
	a.add(passwordGuards, []byte(subject))
	return a
}

// add makes the guard with this index count the attempt.
func (a *Attempt) add(index int, subject []byte) {
	a.addWithRule(index, guardRules[index].rule, subject)
}

func (a *Attempt) addWithRule(index int, rule limiter.Rule, subject []byte) {
	g := guardRules[index]
	a.guards = append(a.guards, index)
	a.charges = append(a.charges, NewCharge(a.limits, g.policy, rule, subject, Tenant{}, 1))
	a.failures = append(a.failures, NewCharge(a.limits, g.policy+".failed", rule, subject, Tenant{}, 1))
}

// Spends reports whether the attempt counts in this bucket.
func (a *Attempt) Spends(bucket limiter.BucketID) bool {
	return slices.ContainsFunc(a.charges, func(c limiter.Charge) bool { return c.Bucket == bucket })
}

// Refund gives an attempt back: it succeeded, or this node could not decide it.
func (a *Attempt) Refund() { a.limits.Refund(a.charges) }

// Fail records that the guess was wrong. The attempt stays charged.
func (a *Attempt) Fail() {
	const tries = 5 // other nodes may be borrowing the same units
	verdicts := make([]limiter.Verdict, 1)
	for i := range a.failures { // one by one, because a reset can leave one of these buckets full
		for range tries {
			a.limits.Take(a.failures[i:i+1], verdicts)
			if verdicts[0].Reason != limiter.ReasonWait {
				break
			}
		}
	}
}

// guardPause is the mean time between two tries of an attempt that waits. Checking a password takes longer.
const guardPause = 20 * time.Millisecond

// Guard charges an attempt, or returns a 429. If running attempts hold the guards' last units, it waits for them until ctx ends.
func (set *Settings) Guard(ctx context.Context, a *Attempt) error {
	verdicts := make([]limiter.Verdict, len(a.charges))
	var outcome limiter.Outcome
	var lockout int64
	for {
		last := ctx.Err() != nil
		outcome = a.limits.Take(a.charges, verdicts)
		if outcome != limiter.Refused {
			break
		}
		lockout = a.lockout(verdicts, last)
		if lockout > 0 || last {
			break
		}
		time.Sleep(guardPause/2 + rand.N(guardPause)) // at random, so that the waiting attempts do not all come back together
	}
	set.record(a, verdicts, outcome)
	switch outcome {
	case limiter.Admitted:
		return nil
	case limiter.Undecided:
		return state.ErrUnavailable
	}
	why := "other attempts to sign in are still running"
	if lockout > 0 {
		why = "too many attempts to sign in"
	}
	return limitExceeded(policySignIn, cmp.Or(troubleOf(verdicts), why)+"; retry_after says when to retry", lockout)
}

// record counts the guards' verdicts for the metrics, and fills a.Refused.
func (set *Settings) record(a *Attempt, verdicts []limiter.Verdict, outcome limiter.Outcome) {
	for i, index := range a.guards {
		counter := len(set.policies.names) + index // see counterNames
		set.decisions.note(counter, &a.charges[i].Bucket, &verdicts[i], outcome)
		if outcome == limiter.Refused && verdicts[i].Outcome == limiter.Refused {
			a.Refused = append(a.Refused, SubjectBucket{Policy: guardRules[index].policy, Bucket: a.charges[i].Bucket})
		}
	}
}

// lockout returns the seconds for which failed attempts keep a refused attempt out, or 0 if only running attempts are in its way.
// For askPeers, see usedUp.
func (a *Attempt) lockout(verdicts []limiter.Verdict, askPeers bool) (seconds int64) {
	for i, v := range verdicts {
		if v.Outcome == limiter.Refused && usedUp(a.limits, a.failures[i], askPeers) {
			seconds = max(seconds, v.RetryAfter, 1)
		}
	}
	return seconds
}

// usedUp reports whether a bucket has nothing left. It relies on gossip, unless askPeers is true or shares are missing. Then it takes a
// unit and gives it back. That is not done each time, because another attempt would find the bucket full in between.
func usedUp(limits Limits, c limiter.Charge, askPeers bool) bool {
	v := limits.Peek(c)
	switch {
	case v.Outcome == limiter.Admitted && !askPeers:
		return false
	case v.Outcome == limiter.Refused && Trouble(&v) == "":
		return true
	}
	charges := []limiter.Charge{c}
	if limits.Take(charges, make([]limiter.Verdict, 1)) != limiter.Admitted {
		return true
	}
	limits.Refund(charges)
	return false
}
