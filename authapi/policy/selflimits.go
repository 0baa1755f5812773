package policy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

// A thief can use up whatever was sold, and the owner must then still be able to revoke the key. So calls that manage keys,
// sessions and accounts spend only from limits that recover soon and that no other caller can use up from elsewhere.

// longestRate is the longest window, in seconds, of a limit that managing calls spend from.
const longestRate = 3600

// isRate reports whether a limit that is used up admits requests again within an hour. That is not the opposite of
// being a quota: a day by address is neither.
func isRate(r limiter.Rule) bool { return r.Limit > 0 && r.Length() <= longestRate }

// perMinute returns a sliding window of one minute.
func perMinute(limit int64) limiter.Rule {
	return limiter.Rule{Limit: limit, Window: 60, Algorithm: limiter.SlidingWindow}
}

// countsManaging reports whether a configured policy that selects a managing call also counts it.
func (p *Limit) countsManaging() bool { return isRate(p.Rule) && slices.Contains(p.by, ByAddress) }

// managing returns the part of a set that counts managing calls.
func (s *policySet) managing() *policySet {
	other := func(p *Limit) bool { return !p.countsManaging() }
	return &policySet{
		enforced: slices.DeleteFunc(slices.Clone(s.enforced), other),
		shadow:   slices.DeleteFunc(slices.Clone(s.shadow), other),
	}
}

// managingLimit returns the name and the rule of the limit that managing calls spend from in place of p and its ceiling, as far as
// those are not rates. The name is "" if there is nothing to replace. ceiling may be nil. If other keys spend from the same
// buckets, shared is true and rates are replaced too: a thief with one of those keys could keep them empty.
//
// The dot keeps the names apart from those of configured policies. They are also the namespaces of the buckets, so a node of
// an earlier release sees only one more bucket, and never two rules for the same one.
func managingLimit(p, ceiling *Limit, shared bool) (name string, rule limiter.Rule) {
	lowest := int64(-1) // of the limits that are replaced, in units a minute; -1 until one is found
	for _, l := range [...]*Limit{p, ceiling} {
		if l == nil {
			continue
		}
		stays := !shared && isRate(l.Rule)
		if stays {
			continue
		}
		// A longer window gives its whole limit for each minute. A window of less than a minute keeps its rate.
		n := min(max(l.Rule.Limit, l.Rule.Limit*60/l.Rule.Length()), MaxLimit)
		if lowest < 0 || n < lowest {
			lowest = n
		}
	}
	switch {
	case lowest < 0:
		return "", rule
	case p.Name == policyUser:
		name = policyUser + ".managing"
	case p.Name == policySignIn:
		name = policySignIn + ".managing"
	default:
		name = policyAPIKey + ".managing"
	}
	return name, perMinute(max(lowest, DefaultPerMinute))
}

// GatherManaging adds what a managing call with a good credential spends from: the caller's own limit, and short policies by
// address. A limit of 0 or of more than an hour is replaced by the same number a minute, and at least by the layer's default.
func (d *Decision) GatherManaging(p *Payer) { d.gatherManaging(p, cmp.Or(p.self, p.user)) }

// GatherRevoking is GatherManaging for a user's call that takes access away. The user's limit counts it by session, so that a stolen
// session cannot keep the others from ending it.
func (d *Decision) GatherRevoking(p *Payer, session string) { d.gatherManaging(p, session) }

func (d *Decision) gatherManaging(p *Payer, subject string) {
	d.payer = p
	limit, ceiling := d.key.of(p, d.Now)
	if !p.shared && isRate(limit.Rule) {
		d.addID(limit, subject, p.tenant(), 1)
	}
	if !p.shared && ceiling != nil && isRate(ceiling.Rule) {
		d.addID(ceiling, subject, p.tenant(), 1)
	}
	d.addManagingLimit(limit, ceiling, p.shared, subject, p.tenant().Customer)
	d.gatherSet(p.group.managing, 1)
}

// GatherRenewal is GatherManaging for the holder of a session's refresh token. The policy for sign-ins counts it by session.
func (d *Decision) GatherRenewal(session string) {
	p := d.live.policies.signIn
	if isRate(p.Rule) {
		d.addID(p, session, Tenant{}, 1)
	}
	d.addManagingLimit(p, nil, false, session, 0)
	d.gatherSet(d.live.policies.open.managing, 1)
}

// GatherManagingAddress adds what a managing call without a good credential spends from: the anonymous limit, and short policies
// by address. The caller may be an owner whose token has expired and who needs the 401 to renew it, or whose token this node
// does not know yet, or who revokes a token by sending only that.
func (d *Decision) GatherManagingAddress() {
	d.addAddress(d.live.policies.anonymous, 1)
	d.gatherSet(d.live.policies.failed.managing, 1)
}

// addManagingLimit adds the limit of managingLimit, if there is one. It is made for each request, so that no cached credential has to hold it.
func (d *Decision) addManagingLimit(p, ceiling *Limit, shared bool, subject string, customer limiter.Tenant) {
	name, rule := managingLimit(p, ceiling, shared)
	if name != "" {
		d.addID(d.made.set(name, p.index, rule), subject, Tenant{Customer: customer}, 1)
	}
}

// appendManagingLimit appends the bucket of managingLimit, if there is one.
func appendManagingLimit(list []SubjectBucket, limits Limits, p, ceiling *Limit, shared bool, subject string, customer limiter.Tenant) []SubjectBucket {
	name, rule := managingLimit(p, ceiling, shared)
	if name == "" {
		return list
	}
	const source = "for calls that manage keys, sessions and accounts"
	b := bucketOf(limits, newLimit(name, p.index, rule), source, []byte(subject), Tenant{Customer: customer})
	b.Managing = true
	return append(list, b)
}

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

// A service makes a call for each request of its customers, so its basic limit would bound all of them together. That limit is
// waived if operators have made the organization a seller or an introspector. Anybody else pays it, because anybody may have registered.

// nameService counts a service's calls under its key's own limit, if the basic limit has taken the bucket of that.
const nameService = policyAPIKey + ".service"

// GatherService adds what a call about somebody else's credential or hold spends from. A key's own limit is never waived, and
// neither is a limit of 0. introspector is true if the settings list the payer's organization among the introspectors.
func (d *Decision) GatherService(p *Payer, cost int64, introspector bool) {
	trusted := p.seller || introspector
	serviceKey := p.key != "" && p.owner == "" && len(p.narrower) == 0
	if d.Denied || !trusted || !serviceKey {
		d.GatherOwn(p, cost)
		return
	}
	d.payer = p
	limit, ceiling := d.key.of(p, d.Now)
	switch {
	case limit.Rule.Limit == 0, ceiling != nil && ceiling.Rule.Limit == 0:
		d.GatherOwn(p, cost)
	case p.own.Window == 0: // the key has only the basic limit
		// The headers need a limit to show. A quota that is never spent would have to be read from the state for each call, so
		// the limit for managing calls takes its place.
		if isRate(limit.Rule) {
			d.addOwn(limit, p.key, cost)
		} else {
			d.addManagingLimit(limit, nil, false, p.key, p.tenant().Customer)
		}
		d.waived = d.policies[0]
	case limit.Rule != p.own: // the basic limit is lower than the key's own, and has the same bucket
		d.addID(d.made.set(nameService, limit.index, p.own), p.key, p.tenant(), cost)
		d.waived = limit
	default: // limit is the key's own, and the ceiling, if there is one, is the basic limit
		d.addOwn(limit, p.key, cost)
		d.waived = ceiling
	}
}

// Waived reports whether the request does not spend the basic limit.
func (d *Decision) Waived() bool { return d.waived != nil }
