// Package adminapi declares the endpoints of the admin API: the method and path of each endpoint, the role that it requires,
// and the types of its request and its response.
//
// Each [Call] is declared here and nowhere else. The listener serves it, the configuration lets tokens name it, the commands
// send it, and docs/reference/admin-api/README.md describes it. The compiler checks that its handler uses the declared types.
// To add an endpoint, declare it in the file of its subject and give it a route in the package that serves that subject.
//
// An endpoint requires the role [Operate] if it changes something or reveals secrets: a backup contains all hashes, an export all
// addresses, and a profile the memory. Responses may gain fields in later releases.
//
// The package sends and serves nothing.
package adminapi

import (
	"io"
	"net/url"
	"strings"

	"sluice/authapi/web"
)

// OperatorHeader with the value 1 marks a call that comes over loopback without a token. The commands send it. An application
// on the machine that fetches addresses for its users, such as pictures and web hooks, does not.
const OperatorHeader = "Sluice-Operator"

// The headers about a call that needs a higher level than the cluster has. Such a call raises the level, which cannot be undone.
const (
	// KeepLevelHeader with the value 1 in a request makes the call fail with 412 instead, so that a person can be asked.
	KeepLevelHeader = "Sluice-Keep-Level"
	// LevelRaisedHeader in an answer has the new level, if the call has raised it.
	LevelRaisedHeader = "Sluice-Level-Raised"
)

// WarningHeader in a response names a likely mistake in a change that was made, and its cure. It can come several times.
// In the response to a read, it says that the node's state may be old.
const WarningHeader = web.HeaderWarning

// EarlyWarningsHeader with the value 1 asks for the warnings of a restore before it changes anything. They then also come in an
// interim response with the status 103, which some clients and proxies cannot read.
const EarlyWarningsHeader = "Sluice-Early-Warnings"

// ProgressHeader with the value 1 asks for interim responses with the status 103. In those, it names the current step for people.
// They have the other headers so far too, such as [LevelRaisedHeader].
const ProgressHeader = "Sluice-Progress"

// Role is a caller's level of access to the admin listener. Each role includes the lower ones.
type Role int

// The roles, from the lowest to the highest.
const (
	Open    Role = iota // anyone who reaches the listener: probes and metrics
	Read                // read anything that is not secret
	Operate             // change anything, or read secrets
)

// String returns the role's name as the configuration has it.
func (r Role) String() string {
	switch r {
	case Open:
		return "none"
	case Read:
		return "read"
	}
	return "operate"
}

// Endpoint is the part of a [Call] that does not depend on its types.
type Endpoint struct {
	Pattern string // "METHOD /path", as http.ServeMux takes it
	Role    Role
	Query   []string // the parameters that a GET takes; nil if it takes none, or if its handler checks them
}

// Method returns the HTTP method, or "" if the endpoint takes every method.
func (e Endpoint) Method() string {
	return strings.TrimSpace(e.Pattern[:strings.IndexByte(e.Pattern, '/')])
}

// Path returns the pattern without its method.
func (e Endpoint) Path() string { return e.Pattern[strings.IndexByte(e.Pattern, '/'):] }

// For returns a copy of the endpoint in which value, escaped, replaces the first wildcard. It panics if there is no wildcard.
func (e Endpoint) For(value string) Endpoint {
	begin, end := strings.IndexByte(e.Pattern, '{'), strings.IndexByte(e.Pattern, '}')
	if value = url.PathEscape(value); strings.Trim(value, ".") == "" { // the path would lead elsewhere
		value = strings.ReplaceAll(value, ".", "%2E")
	}
	e.Pattern = e.Pattern[:begin] + value + e.Pattern[end+1:]
	return e
}

// Call is an endpoint with the types of its request and its answer. Both travel as JSON, with two exceptions: url.Values is
// the query of a GET, and io.Reader is a body in another format.
//
// Endpoint is not embedded, because every package would compile the promoted methods again for each call that it names.
type Call[Request, Answer any] struct{ Endpoint Endpoint }

// For is [Endpoint.For] for a call.
func (c Call[Request, Answer]) For(value string) Call[Request, Answer] {
	return Call[Request, Answer]{c.Endpoint.For(value)}
}

type declaration struct {
	endpoint Endpoint
	call     any // the Call, whose types the OpenAPI document describes
}

// declared holds every call. It is complete once the package is initialized.
var declared []declaration

func declare[Request, Answer any](pattern string, role Role, query ...string) Call[Request, Answer] {
	call := Call[Request, Answer]{Endpoint{Pattern: pattern, Role: role, Query: query}}
	declared = append(declared, declaration{call.Endpoint, call})
	return call
}

// get declares a GET that takes these query parameters.
func get[Answer any](path string, role Role, query ...string) Call[url.Values, Answer] {
	return declare[url.Values, Answer]("GET "+path, role, query...)
}

func post[Request, Answer any](path string, role Role) Call[Request, Answer] {
	return declare[Request, Answer]("POST "+path, role)
}

// Endpoints returns the endpoints of all calls.
func Endpoints() []Endpoint {
	list := make([]Endpoint, len(declared))
	for i, d := range declared {
		list[i] = d.endpoint
	}
	return list
}

// Unknown catches the paths below /v1/ that no other call has. It requires a role, so that strangers cannot discover which
// paths exist.
var Unknown = declare[io.Reader, struct{}]("/v1/", Read)
