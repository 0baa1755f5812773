package gateway

import (
	"net/http"
	"slices"
	"sync"

	"sluice/authapi/edge"
	"sluice/authapi/traffic/warning"
)

// This file tells the operators if an upstream refuses the stream_options that include_usage adds. The cure makes streams cheaper, and any
// customer can send a request that is refused anyway. So one edited body that succeeds ends the warning, and keeps that customer from
// causing it again. Before the first success, one customer's mistakes look like the upstream's, so the cure begins with a test.

const (
	// editsRefusedAfter is how many edited bodies in a row an upstream must refuse.
	editsRefusedAfter = 5
	// Once the upstream has accepted an edited body, those refusals must come from editsRefusedTo customers.
	editsRefusedTo = 3
)

// refusedEdits counts the edited bodies that an upstream has refused since it last accepted one. It is safe for concurrent use.
type refusedEdits struct {
	mu        sync.Mutex
	accepted  bool // ever
	count     int
	customers []holder // up to editsRefusedTo
}

// refuse counts a refusal, and reports whether the edit is the likely cause.
func (e *refusedEdits) refuse(customer holder) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.count++
	if len(e.customers) < editsRefusedTo && !slices.Contains(e.customers, customer) {
		e.customers = append(e.customers, customer)
	}
	return e.count >= editsRefusedAfter && (len(e.customers) == editsRefusedTo || !e.accepted)
}

// accept notes a success, and reports whether it has ended a run of refusals that was long enough for the warning.
func (e *refusedEdits) accept() (ended bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	ended = e.count >= editsRefusedAfter
	e.accepted, e.count, e.customers = true, 0, nil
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
		if x.up.edits.accept() {
			warnings.End(warning.EditRefused, subject())
		}
	case (status == http.StatusBadRequest || status == http.StatusUnprocessableEntity) && x.chat.Added():
		c.Blame(r.Setting("include_usage", true) + " (Sluice added stream_options to the body, which may be what the upstream refused)")
		if x.up.edits.refuse(customerOf(c)) {
			warnings.Report(warning.EditRefused, subject(), func() []any {
				return []any{"route", r.Name, "upstream", x.up.URL, "status", status, c.LogIDs()}
			})
		}
	}
}
