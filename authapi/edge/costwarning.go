package edge

import (
	"net/http"
	"sync"
	"time"

	"sluice/authapi/requestlog"
)

// costWarningsPerMinute bounds the warnings about costs, because an outage or a customer can cause one with every request. It is more
// than one, so that the log names all customers of a small outage.
const costWarningsPerMinute = 20

// costWarnings counts the warnings about requests whose response has stated no final cost.
type costWarnings struct {
	mu      sync.Mutex // guards what follows
	since   time.Time  // when the current minute began
	logged  int        // in that minute
	omitted int        // since the last one that was logged
}

// allow reports whether a warning may be logged now, and how many were left out before it.
func (w *costWarnings) allow(now time.Time) (omitted int, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.since).Abs() >= time.Minute {
		w.since, w.logged = now, 0
	}
	if w.logged == costWarningsPerMinute {
		w.omitted++
		return 0, false
	}
	w.logged++
	omitted, w.omitted = w.omitted, 0
	return omitted, true
}

// warnOfCosts logs the costs of an ended request that stand in for one which its response should have stated.
func (e *Edge) warnOfCosts(entry *requestlog.Entry) {
	upstreamRefused := entry.Status >= http.StatusBadRequest && entry.Code == ""
	for _, cost := range entry.Costs {
		switch {
		case cost.Basis == requestlog.BasisFixed, cost.Basis == requestlog.BasisStated:
			continue
		case cost.Basis == requestlog.BasisWaived && upstreamRefused: // such refunds are routine, and would crowd out the rest
			continue
		}
		if omitted, ok := e.costWarnings.allow(entry.Ended); ok {
			fields := []any{
				"owner", entry.Owner, "organization_id", entry.OrganizationID, "request_id", string(entry.ID), "route", entry.Route,
				"policy", cost.Policy, "units", cost.Units, "basis", cost.Basis, "omitted_warnings", omitted,
			}
			if cause := cost.Cause(); cause != "" {
				fields = append(fields, "cause", cause)
			}
			e.log.Warn("request ended without a final cost", fields...)
		}
	}
}
