package policy

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"sluice/limiter"
)

// A rate protects the service, so every admitted request spends it. A quota pays for what the customer got. If it is known
// before the admission that a request gets nothing, its quotas are never spent, so a crash cannot lose a refund.

// spares reports whether the i-th charge is of a quota that the request does not spend.
func (d *Decision) spares(i int) bool { return (d.Denied || d.free()) && d.isSold(i) }

// free reports whether the request's rule has a cost of 0.
func (d *Decision) free() bool { return d.sold && d.cost == 0 }

// isSold reports whether the i-th charge is of a customer's quota or balance. The quotas that count wrong credentials, sign-ins and
// registrations by address are there to count failures too.
func (d *Decision) isSold(i int) bool {
	return (d.sold || d.payer != nil) && !d.charges[i].Quota.IsZero() && !d.policies[i].isSlots()
}

// guardUnpaid adds the limit for managing calls if all of the payer's own limits are quotas. Otherwise nothing would bound its denied
// and free requests. The X-RateLimit headers show that limit only if it refuses.
func (d *Decision) guardUnpaid(p *Payer) {
	if slices.ContainsFunc(d.charges[:d.n], func(c limiter.Charge) bool { return c.Quota.IsZero() }) {
		return
	}
	limit, ceiling := d.key.of(p, d.Now)
	d.guard = d.n
	d.addStandIn(limit, ceiling, p.shared, cmp.Or(p.self, p.user), p.tenant().Customer)
}

// peekAt fills in the i-th verdict without spending. A quota never refuses a free request. It refuses a denied one only if it is
// used up, because limits are checked before permissions.
func (d *Decision) peekAt(i int) (refused bool) {
	v := &d.verdicts[i]
	if *v = d.limits.Peek(d.charges[i]); d.spares(i) && (d.free() || v.Outcome != limiter.Refused || Postponed(v) != "") {
		v.Outcome, v.RetryAfter, v.Reason = limiter.Admitted, 0, 0
	}
	return v.Outcome == limiter.Refused
}

// takeRates spends from all limits that the request does not spare, or from none.
func (d *Decision) takeRates() limiter.Outcome {
	d.rates = d.rates[:0]
	for i := range d.n {
		if !d.spares(i) {
			d.rates = append(d.rates, d.charges[i])
		} else if d.peekAt(i) && d.Peek() {
			return limiter.Refused
		}
	}
	if len(d.rates) == 0 {
		return limiter.Admitted
	}
	d.rateVerdicts = slices.Grow(d.rateVerdicts[:0], len(d.rates))[:len(d.rates)]
	outcome, next := d.limits.Take(d.rates, d.rateVerdicts), 0
	for i := range d.n {
		if !d.spares(i) {
			d.charges[i], d.verdicts[i] = d.rates[next], d.rateVerdicts[next]
			next++
		}
	}
	return outcome
}

// noteAdmission records what the enforced policies have taken.
func (d *Decision) noteAdmission() {
	d.charged = true
	for i := range d.n {
		if inLog := d.Hold != nil && !d.charges[i].Quota.IsZero(); !inLog && !d.spares(i) {
			d.spent[i] = d.charges[i].Cost
		}
	}
	if d.windows < d.n && d.policies[d.windows].isSlots() {
		d.lease = context.Background()
		if l := LimiterOf(d.limits); l != nil {
			d.lease = l.QuotaLog().Lease()
		}
	}
}

// giveBack refunds the i-th charge, unless it has spent nothing.
func (d *Decision) giveBack(i int) {
	if d.spent[i] == 0 {
		return
	}
	d.limits.Refund(d.charges[i : i+1])
	v := &d.verdicts[i]
	v.Remaining, d.spent[i] = v.Remaining+d.spent[i], 0
}

// Refund gives back all that the request spent. It is for requests that this node answers with 503.
func (d *Decision) Refund() {
	for i := range d.n + d.shadows {
		d.giveBack(i)
	}
	d.charged, d.shadows = false, 0
}

// RefundSignIn gives back what the request spent from the policy for sign-ins, and nothing else.
func (d *Decision) RefundSignIn() {
	if d.charged && d.policies[0] == d.live.policies.signIn {
		d.giveBack(0)
	}
}

// Reached notes that an upstream may have got the request. Its quotas then stay spent, even if it fails.
func (d *Decision) Reached() { d.reached = true }

// Failed gives the request's quotas back, unless it has reached an upstream. Call it if this node answers with an error.
func (d *Decision) Failed() {
	if d.reached {
		return
	}
	for i := range d.n + d.shadows {
		if d.isSold(i) {
			d.giveBack(i)
		}
	}
	d.unpaid = true
}

// Answered notes the status of the upstream's answer, and refunds the policies that list it. A policy with a [Bill] is left to that.
func (d *Decision) Answered(status int) {
	d.reached = true
	refunded, kept := false, false
	for i, p := range d.policies[:d.n+d.shadows] {
		refunds := p.refund.has(status)
		if refunds && !d.bills(p) {
			d.giveBack(i)
		}
		if !p.Shadow {
			refunded, kept = refunded || refunds, kept || !refunds && d.isSold(i)
		}
	}
	d.unpaid = refunded && !kept
}

// Units returns the route's cost if the request has spent its quotas, or would have if it had any. Otherwise it returns 0.
func (d *Decision) Units() int64 {
	if !d.sold || !d.charged || d.Denied || d.unpaid || d.Hold != nil {
		return 0
	}
	return d.cost
}

// Spent returns what the i-th enforced policy has charged so far. It is 0 once a [Bill] has taken over.
func (d *Decision) Spent(i int) (policy string, units int64) { return d.policies[i].Name, d.spent[i] }

// statuses lists HTTP statuses such as 429, and classes by their first digit.
type statuses []int

// parseStatuses reads texts such as "429" and "5xx". It leaves out those that name no error.
func parseStatuses(texts []string) (list statuses) {
	for _, text := range texts {
		if text == "4xx" || text == "5xx" {
			list = append(list, int(text[0]-'0'))
		} else if n, err := strconv.Atoi(text); err == nil && len(text) == 3 && n >= 400 && n < 600 {
			list = append(list, n)
		}
	}
	return list
}

func (s statuses) has(status int) bool {
	return slices.Contains(s, status) || slices.Contains(s, status/100)
}
