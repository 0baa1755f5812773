package policy

import (
	"cmp"
	"math"
	"strconv"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
	"sluice/limiter"
)

// This file decides what the limit headers tell a client.

// Candidate is a limit that the X-RateLimit headers could show.
type Candidate struct {
	Limit   *Limit
	Verdict *limiter.Verdict
	Cost    int64 // what the request needs of the limit; 0 if it passes even when the limit is used up
}

// further returns how many more such requests the limit admits.
func (c Candidate) further() int64 {
	if c.Cost == 0 {
		return math.MaxInt64
	}
	return max(c.Verdict.Remaining, 0) / c.Cost
}

// Tighter reports whether the headers should show c rather than other. A refusal wins, and of two refusals the one with the longer
// wait. Otherwise the limit wins that admits fewer further requests. The longer window breaks a tie.
func (c Candidate) Tighter(other Candidate) bool {
	a, b := c.Verdict, other.Verdict
	refusedA, refusedB := a.Outcome == limiter.Refused, b.Outcome == limiter.Refused
	furtherA, furtherB := c.further(), other.further()
	switch {
	case refusedA != refusedB:
		return refusedA
	case refusedA && a.RetryAfter != b.RetryAfter:
		return a.RetryAfter > b.RetryAfter
	case !refusedA && furtherA != furtherB:
		return furtherA < furtherB
	case (refusedA || furtherA == 0) && a.ResetAt != b.ResetAt:
		return a.ResetAt > b.ResetAt // the next request has to wait for both
	}
	return c.Limit.Rule.Length() > other.Limit.Rule.Length()
}

// tightest returns the position of the policy that the X-RateLimit headers show.
func (d *Decision) tightest() int {
	permanent := d.permanentRefusal()
	if permanent >= 0 {
		return permanent
	}
	best := 0
	for i := 1; i < d.windows; i++ {
		hidden := d.Denied && i == d.guardAt && d.verdicts[i].Outcome != limiter.Refused // see guardUnpaid
		if !hidden && d.candidate(i).Tighter(d.candidate(best)) {
			best = i
		}
	}
	return best
}

// candidate returns the i-th policy.
func (d *Decision) candidate(i int) Candidate {
	c := Candidate{Limit: d.policies[i], Verdict: &d.verdicts[i]}
	if d.neverRefuses(i) {
		return c
	}
	c.Cost = d.charges[i].Cost
	if d.charges[i].Estimate {
		// The next request needs only its advance to pass, whatever it pays in the end.
		c.Cost = max(c.Cost, min(d.expectedCost(i), c.Verdict.Remaining))
	}
	return c
}

// expectedCost returns what requests like this one pay under the i-th policy, which reads the cost from the response.
func (d *Decision) expectedCost(i int) int64 {
	if cost, ok := d.Admission().statedCost(i); ok {
		return cost
	}
	p := d.policies[i]
	prices := d.pricesOf(p)
	if prices == nil || prices.Untagged.Finder == nil {
		return 0
	}
	row := prices.Untagged
	// If the settings give no estimate, one earlier request may have spent all that is missing.
	spent := p.capacity() - d.verdicts[i].Remaining
	return row.DefaultCost(cmp.Or(row.Hold, p.advance, spent))
}

// NextAdmission returns when the rates and quotas admit another request like this one, at the earliest in the next second. Both times
// are in Unix seconds.
func (d *Decision) NextAdmission(now int64) int64 {
	next := now + 1
	for i := range d.windows {
		if d.neverRefuses(i) {
			continue
		}
		charge := d.charges[i]
		if d.Admission().holdsAdvance(i) { // it returns in a moment, less what an error pays
			charge.Cost = min(max(d.cost, 1), charge.Cost)
		}
		v := d.limits.Peek(charge) // the request's own verdict only says when the whole limit returns
		d.awaitAdvances(i, charge.Cost, &v)
		if v.Outcome == limiter.Refused {
			next = max(next, Reset(d.policies[i].Rule, &v, now))
		}
	}
	return next
}

// WriteHeaders sets the limit headers: the four X-RateLimit headers of the tightest policy, and the two fields of
// draft-ietf-httpapi-ratelimit-headers, which list all that are enforced. Slots are only in RateLimit-Policy, and balances have
// their own header. now is in Unix seconds. debugHeader is [LimitConfig.DebugHeader].
func (d *Decision) WriteHeaders(h *fasthttp.ResponseHeader, now int64, debugHeader bool) {
	if d.n == 0 {
		return
	}
	tightest := d.tightest()
	p := d.policies[tightest]
	remaining, reset, _ := d.shown(tightest, now)
	b := d.text[:0]
	h.SetCanonical(web.HeaderLimit, p.limit)
	b = strconv.AppendInt(b[:0], remaining, 10)
	h.SetCanonical(web.HeaderRemaining, b)
	b = strconv.AppendInt(b[:0], reset, 10)
	h.SetCanonical(web.HeaderReset, b)
	h.SetCanonical(web.HeaderWindow, p.appendWindow(b[:0], d.charges[tightest].Terms.Billing, now))

	b = d.policies[0].AppendItem(b[:0], now)
	for i := 1; i < d.n && !d.policies[i].IsBalance(); i++ { // balances come last
		b = d.policies[i].appendItem(append(b, ", "...), d.charges[i].Terms.Billing, now)
	}
	h.SetCanonical(web.HeaderPolicy, b)

	b = b[:0]
	for i := range d.windows {
		if i > 0 {
			b = append(b, ", "...)
		}
		remaining, _, wait := d.shown(i, now)
		b = d.policies[i].AppendState(b, remaining, wait)
	}
	h.SetCanonical(web.HeaderRateLimit, b)

	left := d.leastBalance()
	if left >= 0 {
		h.SetCanonical(web.HeaderBalance, strconv.AppendInt(b[:0], left, 10))
	}
	d.text = b[:0] // the buffer may have grown

	hasVerdict := d.verdicts[0].Outcome != 0
	if !debugHeader || !hasVerdict {
		return
	}
	if d.verdicts[0].Waited {
		h.SetCanonical(web.HeaderDebug, web.ValueWaited)
	} else {
		h.SetCanonical(web.HeaderDebug, web.ValueNotWaited)
	}
}

// AppendState appends the policy's item of RateLimit. Versions 8 to 11 of the draft call the available units r and the seconds
// for which they apply t; version 12 calls them a and w, and its clients ignore an item without a. Both ignore parameters that
// they do not know.
func (p *Limit) AppendState(b []byte, available, window int64) []byte {
	b = strconv.AppendInt(append(b, p.head...), available, 10)
	b = strconv.AppendInt(append(b, ";t="...), window, 10)
	b = strconv.AppendInt(append(b, ";a="...), available, 10)
	return strconv.AppendInt(append(b, ";w="...), window, 10)
}

// shown calls Shown for the i-th policy.
func (d *Decision) shown(i int, now int64) (remaining, reset, wait int64) {
	return d.policies[i].Shown(&d.verdicts[i], now)
}

// Shown returns a verdict's values for the headers: the units left, the reset in Unix seconds, and the seconds to wait. The
// reset of a refusal is when the request would pass. Otherwise it is when the whole limit is available again.
func (p *Limit) Shown(v *limiter.Verdict, now int64) (remaining, reset, wait int64) {
	remaining = min(max(v.Remaining, 0), p.capacity())
	reset = Reset(p.Rule, v, now)
	wait = max(reset-now, 0)
	if p.Rule.Algorithm == limiter.SlidingWindow && wait == p.Rule.Window+1 {
		wait-- // reset is rounded up and now is rounded down, which would give a wait longer than the window
	}
	if v.Outcome == limiter.Refused {
		wait = max(v.RetryAfter, 1) // it must not be longer than Retry-After
	}
	return remaining, reset, wait
}
