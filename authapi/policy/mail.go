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

// MailClient is the client that causes a mail.
type MailClient struct {
	Address netip.Addr
	Limit   int64 // mail.client_limit; 0: 30
	// Invites selects the address's second counter. So inviting a team leaves room for the mails that its members need to join.
	Invites bool
}

// MailAttempt returns a mail of some kind. The client's limit counts it unless from is nil, and the recipient's unless that is empty.
func (set *Settings) MailAttempt(limits Limits, from *MailClient, kind, recipient string) *Attempt {
	a := &Attempt{limits: limits}
	if from != nil {
		index := mailAddressGuard
		if from.Invites {
			index = mailInvitationsGuard
		}
		a.addWithRule(index, guardRules[index].ruleWith(from.Limit), set.guardedAddress(from.Address))
	}
	if recipient != "" {
		a.add(mailRecipientGuard, []byte(kind+"\x00"+recipient))
	}
	return a
}

// invitationsPerDay is how many invitations by address an account may send.
const invitationsPerDay = 50

// InvitationAttempt returns an invitation by address from a user, or from a key that descends from that user. It is for [Settings.AdmitMail].
func InvitationAttempt(limits Limits, userID string) *Attempt {
	a := &Attempt{limits: limits}
	a.add(invitationGuard, []byte(userID))
	return a
}

// AdmitMail charges a mail to all of its limits, or returns a 429 and charges none. It does not wait for running attempts as
// [Settings.Guard] does, because a mail that is sent stays charged.
func (set *Settings) AdmitMail(a *Attempt) error {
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

// RefundRecipient gives a mail back to its recipient's limit. The client's limit keeps it, because a refund there would show that
// the recipient has an account.
func (a *Attempt) RefundRecipient() {
	if i := slices.Index(a.guards, mailRecipientGuard); i >= 0 {
		a.limits.Refund(a.charges[i : i+1])
	}
}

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
