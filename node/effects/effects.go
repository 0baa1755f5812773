// Package effects shows what settings do: who passes, which limits count them, and what they pay.
//
// Start with [Compare] for a change, and [Table] for one version. Both make up requests (requests.go) and callers (callers.go), and let
// an [edge.Sampler] decide each pair. That decision is a cell (cells.go). If responses state the cost, the cell also prices made-up
// responses (responses.go). who.go, terms.go and prices.go turn the cells of a request into lines. A line has a topic (topics.go), an old
// and a new value. lines.go merges equal lines, and layout.go gives them headings and an order. trial.go repeats all that for shadow policies.
//
// For example, a rule's scope changes from docs:write to docs:read. [comparison.sample] decides DELETE /docs for each caller, and a
// viewer's cell goes from a 403 to admitted. [comparison.access] describes both versions, whose facts about roles are "all but viewer" and
// "all". [comparison.addAdmissions] finds that this explains the viewer, so it adds a line that opens. [merger.add] joins that line with
// the same one of other requests, and [merger.placeRows] puts "LETS IN: DELETE at docs (/docs)" above it.
//
// The cells come from the code that decides real requests, so they are true. But they are samples: docs/reference/effects.md says
// what they cannot see. Nothing here reads the state, the clock or the network, and nothing may refuse a change because of a row.
package effects

import (
	"context"
	"fmt"

	"sluice/authapi/apiconfig"
	"sluice/authapi/edge"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

// Settings is one valid version of the settings. It needs no secrets.
type Settings struct {
	Limits      policy.LimitConfig // with all defaults filled in
	Routes      []route.Route
	Resources   []string
	SelfService *[]string
	Issuers     []issuer.Settings

	Auth    apiconfig.Auth
	HTTP    apiconfig.HTTP
	Console edge.ConsoleConfig
}

// The kinds of an Effect, in the order of the rows.
const (
	Opens   = "opens"   // callers get in, are less limited or pay less, even if something else gets stricter
	Closes  = "closes"  // they are refused, are more limited or pay more
	Changes = "changes" // neither
	Still   = "still"   // a change has left them out
	Admits  = "admits"  // a row of a whole table
)

var kinds = []string{Opens, Closes, Changes, Admits, Still}

// Effect is one row: what happens to some requests of some callers.
type Effect struct {
	Kind string `json:"kind"`
	Text string `json:"text"` // the heading and the line in one sentence
	// Heading names the requests, and how bad the change is.
	Heading  string    `json:"heading,omitempty"`
	Line     *Line     `json:"line,omitempty"` // nil if the text leaves the row out
	Requests []Request `json:"requests"`
	Callers  []Caller  `json:"callers"`
	// Before and After are the results of the row's first sample. Either is nil if the row has no such result.
	Before *Result `json:"before,omitempty"`
	After  *Result `json:"after,omitempty"`
	// Shows has the keys of the settings whose change the line shows. A key covers those below it.
	Shows []string `json:"-"`
	// Renames has the old and the new name of a route, if the row says that it gets another one.
	Renames []string `json:"-"`
}

// Line is how the text shows a row below its heading.
type Line struct {
	Order   int    `json:"order"`             // its place in the text, where the worst comes last
	Section string `json:"section,omitempty"` // "who", "limit", "pays" or "app"
	Subject string `json:"subject,omitempty"`
	Was     string `json:"was,omitempty"` // "" if there is no old value, as on a card
	Now     string `json:"now,omitempty"`
	Remark  string `json:"remark,omitempty"`
}

// Request is the requests that a route with this host and path would cover, without those of narrower routes. An empty Path stands
// for the checks that describe no request.
type Request struct {
	Host          string   `json:"host"`
	Path          string   `json:"path"`
	Exact         bool     `json:"exact,omitempty"`
	Methods       []string `json:"methods"`                  // "*" for all
	ExceptMethods []string `json:"except_methods,omitempty"` // beside "*"
}

// Caller is a kind of caller. A field is omitted if the row holds for all its values.
type Caller struct {
	Kind        string   `json:"kind"`
	Issuer      string   `json:"issuer,omitempty"`
	Audience    string   `json:"audience,omitempty"`
	Environment string   `json:"environment,omitempty"`
	Role        string   `json:"role,omitempty"`
	Plan        string   `json:"plan,omitempty"`
	Scopes      []string `json:"scopes,omitzero"`
	Claims      []string `json:"claims,omitzero"`
	SentIn      string   `json:"sent_in,omitempty"`
	From        string   `json:"from,omitempty"`
}

// Result is what a request gets.
type Result struct {
	Route     string    `json:"route"`
	Upstreams []string  `json:"upstreams,omitempty"`
	Admitted  bool      `json:"admitted"`
	Status    int       `json:"status,omitempty"`
	Code      string    `json:"code,omitempty"`
	Limits    []Limit   `json:"limits,omitzero"`
	Pays      []Payment `json:"pays,omitzero"`
	Owner     string    `json:"owner,omitempty"`
	Metadata  bool      `json:"metadata,omitempty"`
}

// Limit is a limit that counts a request.
type Limit struct {
	Policy string   `json:"policy"`
	Limit  int64    `json:"limit"`
	Window string   `json:"window,omitempty"` // "" for slots
	Burst  int64    `json:"burst,omitempty"`
	By     []string `json:"by"`
	Cost   int64    `json:"cost,omitempty"` // 0 if the response decides it
}

// Payment is what a request pays from a balance, or under a policy that reads its cost from the response.
type Payment struct {
	Policy string `json:"policy"`
	Sample string `json:"sample,omitempty"` // names the made-up response; "" for a fixed price
	Units  int64  `json:"units"`
	Basis  string `json:"basis"`
}

// Warns reports whether the row opens or refuses something.
func (e *Effect) Warns() bool {
	refuses := e.Kind == Closes && e.After != nil && !e.After.Admitted
	return e.Kind == Opens || refuses
}

// Compare returns the effects of a change. It never returns nil. After an error, such as the end of ctx, rows are missing.
func Compare(ctx context.Context, before, after *Settings) ([]Effect, error) {
	return run(ctx, before, after)
}

// Table returns a card for each route of one version of the settings. Each card has its own rows, so two tables can be compared line by
// line. The error is as for [Compare].
func Table(ctx context.Context, s *Settings) ([]Effect, error) { return run(ctx, nil, s) }

// run compares two versions. before is nil for a table.
func run(ctx context.Context, before, after *Settings) (rows []Effect, err error) {
	rows = []Effect{}
	defer func() {
		if r := recover(); r != nil { // a preview must not keep anybody from applying a change
			err = fmt.Errorf("sample the settings: %v", r)
		}
	}()
	c, err := newComparison(before, after)
	if err != nil {
		return rows, err
	}
	enforced, err := c.place(ctx)
	if err != nil {
		return ordered(enforced), err
	}
	trial, err := c.trial(ctx, enforced)
	return ordered(append(enforced, trial...)), err
}

// place samples all requests, and returns their rows. After an error, rows are missing.
func (c *comparison) place(ctx context.Context) ([]placed, error) {
	m := newMerger(c)
	areas, complete := c.areas(ctx)
	for _, a := range changedFirst(areas) {
		for _, method := range a.methods {
			if ctx.Err() != nil {
				return m.placeRows(areas), ctx.Err()
			}
			m.add(c.sample(a, method))
		}
	}
	if !complete {
		return m.placeRows(areas), ctx.Err()
	}
	return append(m.placeRows(areas), m.idlePolicies()...), nil
}
