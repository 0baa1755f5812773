package gateway

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/warning"
)

// This file tells the operators if an upstream refuses the stream_options that include_usage adds. The cure makes streams cheaper, and any
// customer can send a request that is refused anyway. So one edited body that succeeds ends the warning, and keeps that customer from
// causing it again.

const (
	// editsRefusedAfter is how many edited bodies in a row an upstream must refuse.
	editsRefusedAfter = 5
	// For editsProvenFor after a success, those refusals must come from editsRefusedTo customers.
	editsProvenFor = 24 * time.Hour
	editsRefusedTo = 3
)

// refusedEdits counts the edited bodies that an upstream has refused since it last accepted one. It is safe for concurrent use.
type refusedEdits struct {
	mu        sync.Mutex
	accepted  time.Time
	count     int
	customers []holder // up to editsRefusedTo
}

// refuse counts a refusal, and reports whether the edit is the likely cause.
func (e *refusedEdits) refuse(customer holder, now time.Time) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.count++
	if len(e.customers) < editsRefusedTo && !slices.Contains(e.customers, customer) {
		e.customers = append(e.customers, customer)
	}
	return e.count >= editsRefusedAfter && (len(e.customers) == editsRefusedTo || now.Sub(e.accepted) > editsProvenFor)
}

// accept notes a success, and reports whether it has ended a run of refusals that was long enough for the warning.
func (e *refusedEdits) accept(now time.Time) (ended bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	ended = e.count >= editsRefusedAfter
	e.accepted, e.count, e.customers = now, 0, nil
	return ended
}

// noteEdit notes how the upstream has responded, if the gateway has edited the request's body.
func (x *exchange) noteEdit(c *edge.Call, status int) {
	if x.chat == nil {
		return
	}
	r, warnings := x.route, x.gateway.cfg.Warnings
	subject := func() string { return x.up.URL + " (route " + r.Name + ")" }
	switch {
	case status < http.StatusMultipleChoices && x.chat.Edited():
		if x.up.edits.accept(x.gateway.clock()) {
			warnings.End(warning.EditRefused, subject())
		}
	case (status == http.StatusBadRequest || status == http.StatusUnprocessableEntity) && x.chat.Added():
		c.Blame(r.Setting("include_usage", true) + " (Sluice added stream_options to the body, which may be what the upstream refused)")
		if x.up.edits.refuse(customerOf(c), x.gateway.clock()) {
			warnings.Report(warning.EditRefused, subject(), func() []any {
				return []any{"route", r.Name, "upstream", x.up.URL, "status", status, c.LogIDs()}
			})
		}
	}
}
