package policy

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"sluice/authapi/base/duration"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Charge returns a charge of one unit for the bucket.
func (b *SubjectBucket) Charge() limiter.Charge {
	return limiter.Charge{
		Bucket: b.Bucket, Quota: b.Quota, Rule: b.Rule, Cost: 1,
		Tenant: b.Tenant, Terms: b.Terms, ResumeIfLost: OfSignIn(b.Policy),
	}
}

// NextCost returns the cost with which explanations predict whether the next request passes.
func (b *SubjectBucket) NextCost() int64 { return cmp.Or(b.Cost, b.RefusedCost, b.Hold, 1) }

// Left returns what the limit headers would show of the bucket, without spending. now and reset are Unix seconds.
func (b *SubjectBucket) Left(limits Limits, now int64) (remaining, reset int64) {
	verdict := limits.Peek(b.Charge())
	remaining, reset, _ = (&Limit{Rule: b.Rule}).Shown(&verdict, now)
	return remaining, reset
}

// common reports whether a configured policy counts all organizations together, because it counts only by route and by
// values that the caller chooses.
func (p *Limit) common() bool {
	return !slices.ContainsFunc(p.by, func(d Dimension) bool { return d != ByRoute && !d.Chosen() })
}

// Exact is what is left of a quota, after all nodes were asked.
type Exact struct {
	Remaining int64
	InDoubt   int64 // not part of Remaining
}

// Standing holds what the X-RateLimit headers and Retry-After would say.
type Standing struct {
	Limit, Remaining int64
	Requests         int64  // see [RemainingRequests]
	ResetAt          int64  // Unix seconds
	RetryAfter       int64  // seconds; 0 unless the request is refused and a wait helps
	RetryMillis      int64  // the same in milliseconds
	Trouble          string // see [Decision.Trouble]
	// Exceeded and Violated are empty unless the request is refused. Violated begins with the policies that refuse it.
	Exceeded string
	Violated [mostCharges]string
	// Balances begins with the balances that the request spends.
	Balances [MaxCharges - 1]BalanceLeft
}

// BalanceLeft is this node's estimate of what is left of a balance.
type BalanceLeft struct {
	Policy    string
	ID        limiter.QuotaID
	Remaining int64
}

// Standing returns the values of the tightest policy at a time in Unix seconds. It is zero if nothing was gathered.
func (d *Decision) Standing(now int64) (s Standing) {
	if d.n == 0 {
		return s
	}
	tightest := d.tightest()
	s.Limit = d.policies[tightest].Rule.Limit
	s.Remaining, s.ResetAt, _ = d.shown(tightest, now)
	s.Requests = RemainingRequests(d.candidate(tightest))
	if d.verdicts[tightest].Outcome == limiter.Refused {
		s.RetryAfter = d.RetryAfter()
		s.RetryMillis = d.RetryMillis(s.RetryAfter)
		s.Trouble = d.Trouble()
		s.Exceeded = d.Exceeded()
	}
	violated, balances := 0, 0
	for i, p := range d.policies[:d.n] {
		v := &d.verdicts[i]
		if p.IsBalance() {
			s.Balances[balances] = BalanceLeft{Policy: p.Name, ID: d.charges[i].Quota, Remaining: v.Remaining}
			balances++
		}
		if v.Outcome != limiter.Refused {
			continue
		}
		if i >= d.windows { // the tightest policy is never a balance or slots
			s.RetryAfter, s.RetryMillis = v.RetryAfter, 1000*v.RetryAfter
			s.Exceeded = d.Exceeded()
		}
		s.Violated[violated] = p.Name
		violated++
	}
	return s
}

// RetryMillis returns the wait of a refusal in milliseconds, at a time in Unix milliseconds. seconds is that wait, rounded up.
// Only a limit that is used up has an exact wait. If its units are elsewhere, an early retry would only load a weakened cluster.
func RetryMillis(v *limiter.Verdict, seconds, now int64) int64 {
	const awaitLoan = 10
	if v.ResetAtMillis == 0 || seconds == 0 {
		return 1000 * seconds
	}
	wait := min(max(v.ResetAtMillis-now, 1000*(seconds-1)+1), 1000*seconds)
	switch v.Reason {
	case limiter.ReasonUsedUp, limiter.ReasonDebt:
		return wait
	case limiter.ReasonWait, limiter.ReasonQueue:
		return max(wait, awaitLoan)
	}
	return 1000 * seconds
}

// RetryMillis returns the result of [Decision.RetryAfter] in milliseconds.
func (d *Decision) RetryMillis(seconds int64) (wait int64) {
	for i := range d.n {
		if v := &d.verdicts[i]; v.Outcome == limiter.Refused {
			wait = max(wait, RetryMillis(v, seconds, d.Now))
		}
	}
	return cmp.Or(wait, 1000*seconds)
}

// RemainingRequests returns the figure by which [Candidate.Tighter] compares limits, so that a service can compare the results of
// several calls in the same way. It is 0 for a refusal, and MaxLimit for a limit that the request does not need.
func RemainingRequests(c Candidate) int64 {
	if c.Verdict.Outcome == limiter.Refused {
		return 0
	}
	return min(c.further(), MaxLimit)
}

// DryRun returns the error that Take would return as far as this node knows. It spends nothing.
func (d *Decision) DryRun() error {
	refused := d.Peek()
	if refused {
		return d.refusal()
	}
	for i := range d.n {
		if d.verdicts[i].Outcome == limiter.Undecided {
			return state.ErrUnavailable
		}
	}
	if d.ambiguous != nil {
		return d.ambiguous
	}
	return nil
}

// This part describes a customer's quotas and prices in numbers that are the same on every node. With them, the table of callers can
// tell a quota that was spent from one that was lowered. Nothing here allocates.

// QuotaLimit is the limit of one of a customer's quotas.
type QuotaLimit struct {
	ID     uint32 // a hash of the policy and its window; never 0
	Window uint32 // in seconds
	Limit  int64
}

// quotaID returns a [QuotaLimit.ID]. A key's own limit can replace the basic limit or its plan's, so these count as one policy.
func quotaID(p *Limit, r limiter.Rule) uint32 {
	id := uint32(r.Window)<<8 | uint32(r.Algorithm)<<1
	if len(p.by) > 0 {
		id ^= uint32(xxhash.Sum64String(p.Space))
	}
	return id | 1
}

// lastingRule returns the customer's rule under p. It leaves out a raise that will expire, because that end is known in advance.
func (t *terms) lastingRule(p *Limit, now int64) limiter.Rule {
	r := cmp.Or(p.byPlan[t.planFor(p)], p).Rule
	if limit, source := t.override(p, math.MaxInt64); source != "" {
		r.Limit = limit
	}
	if limit, source := t.override(p, now); source != "" {
		r.Limit = min(r.Limit, limit)
	}
	return r
}

// ListQuotas fills the empty list with the payer's quotas on all routes, as far as they fit. Those of the request come first.
// now is in Unix milliseconds.
func (d *Decision) ListQuotas(list []QuotaLimit, set *Settings, p *Payer, now int64) {
	add := func(l *Limit, r limiter.Rule) {
		if windowless(r) || !r.IsQuota(true) {
			return
		}
		id := quotaID(l, r)
		for i := range list {
			switch q := &list[i]; q.ID {
			case 0:
				*q = QuotaLimit{id, uint32(r.Length()), r.Limit}
				return
			case id:
				q.Limit = min(q.Limit, r.Limit)
				return
			}
		}
	}
	addSet := func(s *policySet) {
		for _, l := range s.enforced {
			add(l, p.terms.lastingRule(l, now))
		}
	}
	add(p.policy, p.own)
	if p.own.Window == 0 || p.capped {
		add(p.policy, p.terms.lastingRule(p.policy, now))
	}
	for _, narrower := range p.narrower {
		r, _ := set.ownRule(narrower)
		add(p.policy, r)
	}
	if d.sold && d.set != nil {
		addSet(d.set)
	}
	for _, s := range p.group.routes {
		addSet(s)
	}
}

// ListPrice returns the most that the settings let a quota or a balance charge for the request, apart from a cost that a service or
// a response states. kind is a hash of what selects that price. Both are 0 if no quota or balance charges the request.
func (d *Decision) ListPrice() (kind uint32, price int64) {
	for i, p := range d.policies[:d.n] {
		if d.sold && d.isSold(i) {
			price = max(price, d.fixedPrice(p, d.routeCost))
		}
	}
	if price == 0 {
		return 0, 0
	}
	hash := xxhash.Sum64(d.Methods.Sent) + 3*xxhash.Sum64String(d.Tag)
	if d.Route != nil {
		hash += 5 * xxhash.Sum64String(d.Route.Name)
	}
	return uint32(hash) | 1, price
}

// Exhausted is a quota or a balance that has too little left for a request.
type Exhausted struct {
	Quota   uint32          // a [QuotaLimit.ID]; 0 for a balance
	Window  time.Duration   // of the quota
	Balance limiter.QuotaID // zero for a quota
}

// Exhausted returns the first of the customer's own quotas and balances that has too little left. It leaves out what the customer
// cannot have spent: a quota that others share, units that a failed node has lost, and a limit below the cost of one request.
func (d *Decision) Exhausted() (_ Exhausted, ok bool) {
	for i, p := range d.policies[:d.n] {
		switch v, c := &d.verdicts[i], &d.charges[i]; {
		case v.Outcome != limiter.Refused, !d.isSold(i), d.othersShare(p):
		case v.Reason == limiter.ReasonBalance:
			return Exhausted{Balance: c.Quota}, true
		case i < d.windows && Trouble(v) == "" && !Never(p.Rule, c.Cost):
			return Exhausted{Quota: quotaID(p, p.Rule), Window: time.Duration(p.Rule.Length()) * time.Second}, true
		}
	}
	return Exhausted{}, false
}

// Buckets returns the gathered buckets that can refuse the request, each with the request's cost. Windows come first, then
// slots, then balances. That is also the order in which their refusals hide each other.
func (d *Decision) Buckets() (list []SubjectBucket) {
	for i, p := range d.policies[:d.n] {
		if d.neverRefuses(i) {
			continue
		}
		c := &d.charges[i]
		b := SubjectBucket{
			Policy: p.Name, Rule: c.Rule, Bucket: c.Bucket, Quota: c.Quota, Tenant: c.Tenant, Terms: c.Terms, Hold: p.advance, Cost: c.Cost,
		}
		if slices.Contains(p.by, ByRoute) {
			b.Route = d.Route.Name
		}
		list = append(list, b)
	}
	return list
}

// WrongWindow is the problem of a field "window" that has neither a valid length nor a period of the calendar.
const WrongWindow = `must be whole seconds from "1s" to "31d", such as "1m", or the calendar's "day", "week", "month" or "year"`

// NoCalendarWindow is the problem of a field "window" that does not go with the other fields of a calendar window.
const NoCalendarWindow = `must be "day", "week", "month" or "year" if time_zone or anchor_day is given`

// WindowSeconds returns the length of a window such as "1m". ok is false if text is not a length that a limit can have.
func WindowSeconds(text []byte) (seconds int64, ok bool) {
	d, ok := duration.Window(text)
	seconds = int64(d / time.Second)
	return seconds, ok && d%time.Second == 0 && seconds >= 1 && seconds <= MaxWindow
}
