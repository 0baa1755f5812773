package policy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

// The limits against spam are guards, so they are counted, shown and reset like those of sign-ins.

// MailAttempt returns a mail of some kind that a client causes. If recipient is empty, only the client's limit counts it.
// That limit comes first.
func (set *Set) MailAttempt(limits Limits, from netip.Addr, kind, recipient string) *Attempt {
	a := &Attempt{limits: limits}
	a.add(mailAddressGuard, set.guardedAddress(from))
	if recipient != "" {
		a.add(mailRecipientGuard, []byte(kind+"\x00"+recipient))
	}
	return a
}

// invitationsPerDay is how many invitations by address an account may send.
const invitationsPerDay = 50

// InvitationAttempt returns an invitation by address from a user, or from a key that descends from that user. It is for [Set.AdmitMail].
func InvitationAttempt(limits Limits, userID string) *Attempt {
	a := &Attempt{limits: limits}
	a.add(invitationGuard, []byte(userID))
	return a
}

// AdmitMail charges a mail to all of its limits, or returns a 429 and charges none. It does not wait for running attempts as
// [Set.Guard] does, because a mail that is sent stays charged.
func (set *Set) AdmitMail(a *Attempt) error {
	verdicts := make([]limiter.Verdict, len(a.charges))
	outcome := a.limits.Take(a.charges, verdicts)
	// A node holds few of the five units, and often has to borrow. A slow loan must not withhold a mail, because nobody would retry.
	const retries = 4
	for range retries {
		if slices.ContainsFunc(verdicts, func(v limiter.Verdict) bool { return v.Reason == limiter.ReasonWait }) {
			outcome = a.limits.Take(a.charges, verdicts)
		}
	}
	set.record(a, verdicts, outcome)
	switch outcome {
	case limiter.Admitted:
		return nil
	case limiter.Undecided:
		return state.ErrUnavailable
	}
	var seconds int64
	for _, v := range verdicts {
		if v.Outcome == limiter.Refused {
			seconds = max(seconds, v.RetryAfter)
		}
	}
	why := "too many mails were requested from this network address"
	switch a.Refused[0].Policy {
	case guardRules[mailRecipientGuard].policy:
		why = "too many mails were sent to this recipient"
	case guardRules[invitationGuard].policy:
		why = fmt.Sprintf("an account and its keys may send %d invitations by address a day", invitationsPerDay)
	}
	return limitExceeded(a.Refused[0].Policy, cmp.Or(troubleOf(verdicts), why)+"; retry_after says when to retry", seconds)
}

// RefundRecipient gives a mail back to its recipient's limit. The client's limit keeps it.
func (a *Attempt) RefundRecipient() { a.limits.Refund(a.charges[1:]) }

// OfMail reports whether a policy with this name limits mail.
func OfMail(name string) bool {
	return slices.ContainsFunc(guardRules[mailRecipientGuard:], func(g guard) bool { return g.policy == name })
}

// Buckets returns the buckets that count the attempt.
func (a *Attempt) Buckets() (list []SubjectBucket) {
	for i, c := range a.charges {
		list = append(list, SubjectBucket{Policy: guardRules[a.guards[i]].policy, Rule: c.Rule, Bucket: c.Bucket})
	}
	return list
}
