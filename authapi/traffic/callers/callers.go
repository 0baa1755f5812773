// Package callers counts how many recently admitted customers a cluster now refuses.
//
// Start with [Table.Admit], [Table.Refuse] and [Table.Judge]. A count of requests cannot tell an outage from one client's retry loop, but
// a count of callers can. All credentials of one customer are one caller. These are the rules:
//
//   - A caller is recent if it has sent a request in the last five minutes, and some node has admitted it in the last hour. That hour
//     does not run during an outage.
//   - It no longer passes if most of its latest requests, on all nodes together, were refused. The cause only names the outage.
//   - A caller at an agreed end is neither recent nor refused. [Terms] tell such an end from one that a change has brought about.
//   - Each node judges its 503s alone.
//
// Each node has a [Table], and reads the [Report] of each other node. So every node can judge, without a leader. From the reports, a
// table also learns who has passed elsewhere, and with which credentials. It then recognizes those even if they are no longer valid.
//
// A table has a fixed size, and a customer takes one entry however many keys it has. Only an admission makes an entry. If there are more
// customers than entries, the counts are those of a sample.
package callers

import (
	"slices"
	"time"
)

// Outcome is how a request has ended.
type Outcome uint8

// The outcomes. All refusals are Sluice's own, and not an upstream's. The numbers are in reports: never reuse one.
const (
	Admitted     Outcome = 0
	Unauthorized Outcome = 1 // the credential is not accepted
	NoRoute      Outcome = 2 // no route covers the request
	Limited      Outcome = 3 // a limit is used up
	Unavailable  Outcome = 4 // the node cannot serve the request
	Refused      Outcome = 5 // any other refusal
	ended        Outcome = 6 // a refusal at an agreed end
	outcomes             = 7
)

// Lately is how long an admission is remembered. So one customer who goes on with a revoked key counts for an hour.
const Lately = time.Hour

// The table measures time in periods.
const (
	periodSeconds   = 20
	minutePeriods   = 60 / periodSeconds
	activePeriods   = 5 * 60 / periodSeconds
	admittedPeriods = int32(Lately / time.Second / periodSeconds)
)

// minRefused is the fewest refused callers that make an outage.
const minRefused = 5

func periodOf(at time.Time) uint32 { return uint32(uint64(at.Unix()) / periodSeconds) }

// within reports whether then is at most n periods before now. It may also be a minute after now, because clocks differ.
func within(n int32, then, now uint32) bool { return int32(now-then) <= n && !ahead(then, now) }

// ahead reports whether then is so far after now that a clock was wrong.
func ahead(then, now uint32) bool { return then > now+minutePeriods }

// Counts holds numbers of callers.
type Counts struct {
	Recent int
	// Had counts each recent caller once. If most of its latest requests were refused, the caller counts for its most frequent refusal.
	// Otherwise it counts for Admitted.
	Had [Refused + 1]int
	// Ended counts the callers who have asked in the last five minutes, but are at an agreed end. They are not in the other counts.
	Ended int
}

// Refused returns the number of callers who no longer pass.
func (c Counts) Refused() (n int) {
	for _, had := range c.Had[Unauthorized:] {
		n += had
	}
	return n
}

// Outage reports whether at least five callers, and half of the recent ones, no longer pass, and no refusal has hit more of them than
// this one.
func (c Counts) Outage(refusal Outcome) bool {
	return c.mostRefused() && c.Had[refusal] == slices.Max(c.Had[Unauthorized:])
}

func (c Counts) mostRefused() bool {
	n := c.Refused()
	return n >= minRefused && 2*n >= c.Recent
}

// tally counts a caller's requests in one period.
type tally struct {
	Period   uint32           `cbor:"1,keyasint,omitzero"`
	Requests [outcomes]uint32 `cbor:"2,keyasint,omitzero"`
}

// refusals returns the number of refusals that are not at an agreed end, and the most frequent one.
func (t *tally) refusals() (n uint32, cause Outcome) {
	cause = Unauthorized
	for o := Unauthorized; o <= Refused; o++ {
		n += t.Requests[o]
		if t.Requests[o] > t.Requests[cause] {
			cause = o
		}
	}
	return n, cause
}

func (t *tally) add(other tally) {
	for o, n := range other.Requests {
		t.Requests[o] += n
	}
}

// history has the latest periods in which a caller has sent requests, the newest first.
type history [minutePeriods + 1]tally

func (h *history) add(t tally, now uint32) {
	if t.Requests == [outcomes]uint32{} || ahead(t.Period, now) {
		return
	}
	for i := range h {
		switch {
		case t.Period == h[i].Period:
			h[i].add(t)
			return
		case t.Period > h[i].Period:
			copy(h[i+1:], h[i:])
			h[i] = t
			return
		}
	}
}

func (h *history) without503s(now uint32) (rest history) {
	for _, t := range h {
		t.Requests[Unavailable] = 0
		rest.add(t, now)
	}
	return rest
}

// outcome judges a caller by the minute that ends with its last request. ok is false if that says nothing about the present.
func (h *history) outcome(now uint32) (o Outcome, ok bool) {
	last := h[0].Period
	var minute tally
	for _, t := range h {
		if last-t.Period < minutePeriods {
			minute.add(t)
		}
	}
	switch refused, cause := minute.refusals(); {
	case !within(activePeriods, last, now):
		return 0, false
	case refused > minute.Requests[Admitted]+minute.Requests[ended]:
		// If a caller has left after the refusals of one moment, these must not last long enough for an alert.
		return cause, within(minutePeriods, last, now) || h.lockedOut()
	case minute.Requests[ended] > minute.Requests[Admitted]:
		return ended, true
	}
	return Admitted, true
}

// lockedOut reports whether the caller has got nothing but refusals, from at least a minute before its last request on.
func (h *history) lockedOut() bool {
	for _, t := range h {
		if refused, _ := t.refusals(); refused == 0 || t.Requests[Admitted] > 0 {
			break
		}
		if h[0].Period-t.Period >= minutePeriods {
			return true
		}
	}
	return false
}

// count applies the rules to the sum of some reports. It also returns the customers who no longer pass.
func count(reports []Report, with503s bool, now uint32) (counts Counts, refused []uint32) {
	type sum struct {
		passed bool
		latest history
	}
	sums := map[uint32]sum{}
	for _, report := range reports {
		for i := range report.rows {
			r := &report.rows[i]
			s := sums[r.Customer]
			s.passed = s.passed || within(admittedPeriods, r.Passed, now)
			for _, t := range r.Latest {
				s.latest.add(t, now)
			}
			sums[r.Customer] = s
		}
	}
	for customer, s := range sums {
		if !with503s {
			s.latest = s.latest.without503s(now)
		}
		switch o, ok := s.latest.outcome(now); {
		case !ok:
		case o == ended:
			counts.Ended++
		case s.passed:
			counts.Recent++
			counts.Had[o]++
			if o != Admitted {
				refused = append(refused, customer)
			}
		}
	}
	return counts, refused
}

// Count counts the callers by this node's requests alone.
func (t *Table) Count(at time.Time) Counts {
	counts, _ := count([]Report{t.Report(at)}, true, periodOf(at))
	return counts
}

// Judge learns from the other nodes' reports, and counts the callers. cluster leaves out all 503s, and node is the result of
// [Table.Count]. Call Judge regularly, even on a single node: it keeps an outage from ending only because it has lasted an hour.
func (t *Table) Judge(others []Report, at time.Time) (cluster, node Counts) {
	now := periodOf(at)
	for _, r := range others {
		t.learn(r, false, at)
	}
	own := []Report{t.Report(at)}
	cluster, refused := count(slices.Concat(own, others), false, now)
	if cluster.mostRefused() {
		t.keep(refused, now)
	}
	node, refused = count(own, true, now)
	if node.Outage(Unavailable) {
		t.keep(refused, now)
	}
	return cluster, node
}
