package checker

import (
	"maps"
	"net/http"
	"slices"
	"time"
)

// countMargin is how long after its answer a request may be counted.
const countMargin = time.Second

// Counts are the requests of one key, by outcome.
type Counts struct{ Admitted, Refused, Failed int }

// Report is a usage report by key. It promises nothing from CompleteUntil on, and nothing at all if that is zero.
type Report struct {
	Span
	Node          string
	CompleteUntil time.Time
	Keys          map[string]Counts
	Gaps          []Gap
}

// Gap is a time of which a report says that usage may be missing.
type Gap struct{ From, Until time.Time }

// showsGap reports whether the request may have been counted within one of the report's gaps.
func (r *Report) showsGap(request *Request) bool {
	return slices.ContainsFunc(r.Gaps, func(g Gap) bool {
		return request.Call.Before(g.Until) && !request.Return.Add(countMargin).Before(g.From)
	})
}

func (r *Report) covers(request *Request) bool {
	return request.Return.Add(countMargin).Before(r.CompleteUntil)
}

// Removal is the removal of a node that did not hand anything over. The counts that only this node had may be missing, but
// only in a report that shows a gap for them.
type Removal struct {
	Node string
	At   time.Time
}

// lastReports returns the most complete report from before each removal, by node. What such a report covers cannot be lost.
func (h *History) lastReports() map[string]*Report {
	last := map[string]*Report{}
	for _, removal := range h.Removals {
		best := &Report{}
		for i := range h.Reports {
			if r := &h.Reports[i]; r.Return.Before(removal.At) && r.CompleteUntil.After(best.CompleteUntil) {
				best = r
			}
		}
		last[removal.Node] = best
	}
	return last
}

// expected is what a report may say about one key.
type expected struct {
	least, most Counts
	unknown     int // requests that may count with any outcome
}

func (c *Counts) add(status int) {
	switch status {
	case http.StatusOK:
		c.Admitted++
	case http.StatusTooManyRequests:
		c.Refused++
	default:
		c.Failed++
	}
}

func (e *expected) allows(c Counts) bool {
	beyond := max(c.Admitted-e.most.Admitted, 0) + max(c.Refused-e.most.Refused, 0) + max(c.Failed-e.most.Failed, 0)
	return c.Admitted >= e.least.Admitted && c.Refused >= e.least.Refused && beyond <= e.unknown
}

func (h *History) expect(report *Report) map[string]*expected {
	byKey, removed := map[string]*expected{}, h.lastReports()
	for key := range report.Keys {
		byKey[key] = &expected{}
	}
	for i := range h.Requests {
		r := &h.Requests[i]
		if r.Key == "" || r.Status == Unsent || r.Call.After(report.Return) {
			continue
		}
		if byKey[r.Key] == nil {
			byKey[r.Key] = &expected{}
		}
		e := byKey[r.Key]
		if r.Status == Unknown {
			e.unknown++
			continue
		}
		e.most.add(r.Status)
		last := removed[r.Node]
		mayBeLost := last != nil && !last.covers(r) && report.showsGap(r)
		// A node that answers 503 may not know whose key it is.
		if r.Status != http.StatusServiceUnavailable && report.covers(r) && !mayBeLost {
			e.least.add(r.Status)
		}
	}
	return byKey
}

func (h *History) checkUsage(since time.Time) (found []Violation) {
	for _, report := range h.Reports {
		if report.Call.Before(since) {
			continue
		}
		byKey := h.expect(&report)
		for _, key := range slices.Sorted(maps.Keys(byKey)) {
			if e, got := byKey[key], report.Keys[key]; !e.allows(got) {
				found = append(found, violation(UsageWrong, "%s reports %+v for %s at %s, want %+v to %+v, and at most %d more",
					report.Node, got, key, clock(report.Call), e.least, e.most, e.unknown))
			}
		}
	}
	return found
}

// unprovenUsage requires a last report that is complete, and that counts admissions and refusals.
func (h *History) unprovenUsage() []string {
	if len(h.Reports) == 0 {
		return []string{"no usage was reported"}
	}
	last := &h.Reports[len(h.Reports)-1]
	if slices.ContainsFunc(h.Requests, func(r Request) bool { return !last.covers(&r) }) {
		return []string{"the last usage report is not complete"}
	}
	for _, c := range last.Keys {
		if c.Admitted > 0 && c.Refused > 0 {
			return nil
		}
	}
	return []string{"the usage of no key has both admissions and refusals"}
}
