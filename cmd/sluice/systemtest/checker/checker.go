// Package checker judges what clients saw of a cluster during faults. It never asks a node.
//
// Fill a [History], and call [History.Check]. A request is only known to have been decided between its call and its return, and a
// request without a response may or may not have had an effect. Each check resolves such doubts in favour of the cluster, so a
// correct cluster never fails. [History.Unproven] lists the promises that a history did not test.
//
// The clients and the nodes must share one clock.
package checker

import (
	"fmt"
	"net/http"
	"slices"
	"time"
)

// History is what the clients saw, which faults were made, and what the command line announced to the operator.
type History struct {
	// Serve is true if the nodes have on_failure = "serve".
	Serve bool
	// Grace is how long requests may fail after a fault begins or is repaired.
	Grace time.Duration
	// Staleness is how long a node may answer from an old state.
	Staleness time.Duration
	// RefillDelay is how long after a restore a node may fill its token buckets. A new roster takes effect within the same time.
	RefillDelay time.Duration

	Members []Member
	Faults  []Fault
	Probes  []Probe
	Kept    []KeptRequest // in the order of their responses
	// LeaderStalls are the times from which a leader's writes took longer than storage.append_timeout. Each is a SlowDisk too.
	LeaderStalls []time.Time

	Limits   []Limit
	Requests []Request
	Restores []Restore // the oldest first
	KeyCalls []KeyCall
	Writes   []Write
	Listings []Listing
	Reports  []Report
	Removals []Removal

	Grants     []Grant
	Payments   []Payment
	Statements []Statement
	PowerCuts  []time.Time
	Slots      int // how many Streams may run at once
	Streams    []Stream
}

// Clone returns a copy that later appends and updates of elements do not change.
func (h *History) Clone() *History {
	c := *h
	c.Members = slices.Clone(h.Members)
	c.Faults = slices.Clone(h.Faults)
	c.Probes = slices.Clone(h.Probes)
	c.Kept = slices.Clone(h.Kept)
	c.LeaderStalls = slices.Clone(h.LeaderStalls)
	c.Limits = slices.Clone(h.Limits)
	c.Requests = slices.Clone(h.Requests)
	c.Restores = slices.Clone(h.Restores)
	c.KeyCalls = slices.Clone(h.KeyCalls)
	c.Writes = slices.Clone(h.Writes)
	c.Listings = slices.Clone(h.Listings)
	c.Reports = slices.Clone(h.Reports)
	c.Removals = slices.Clone(h.Removals)
	c.Grants = slices.Clone(h.Grants)
	c.Payments = slices.Clone(h.Payments)
	c.Statements = slices.Clone(h.Statements)
	c.PowerCuts = slices.Clone(h.PowerCuts)
	c.Streams = slices.Clone(h.Streams)
	return &c
}

// Span is the time from just before a call until just after its answer. Return is zero while the call runs.
type Span struct{ Call, Return time.Time }

// Statuses of calls that got no answer. Other calls have their HTTP status.
const (
	Unknown = 0  // the call is still running, or the node may have handled it
	Unsent  = -1 // the connection was refused
)

// Request is one request under a limit. It must be added to the history when it is sent.
type Request struct {
	Span
	Node    string
	Limit   string // the name of a Limit
	Bucket  int    // tells the clients of that limit apart
	Cost    int64
	Key     string // the id of the API key in whose usage the request counts; "" for none
	Status  int
	Allowed bool // the limit admitted the request; the check API also refuses with status 200
}

func (r *Request) refused() bool {
	return r.Status == http.StatusTooManyRequests || r.Status == http.StatusOK && !r.Allowed
}

// Kind is the promise that a violation breaks.
type Kind string

// The kinds of violations.
const (
	LimitExceeded   Kind = "limit exceeded"
	NotLinearizable Kind = "key not linearizable"
	WriteLost       Kind = "write lost"
	UsageWrong      Kind = "usage wrong"
	Overspent       Kind = "balance overspent"
	StatementWrong  Kind = "statement wrong"
	SlotsExceeded   Kind = "slots exceeded"
	Unanswered      Kind = "requests not answered"
	Stuck           Kind = "client stuck on a bad node"
)

// Violation is one broken promise.
type Violation struct {
	Kind   Kind
	Detail string
}

func (v Violation) String() string { return string(v.Kind) + ": " + v.Detail }

func violation(kind Kind, format string, args ...any) Violation {
	return Violation{kind, fmt.Sprintf(format, args...)}
}

func clock(t time.Time) string { return t.UTC().Format("15:04:05.000") }

// Check returns the violations in the history. It skips the listings, reports and statements from before since, which an earlier call has judged.
func (h *History) Check(since time.Time) []Violation {
	return slices.Concat(h.checkLimits(), h.checkKeys(), h.checkWrites(since), h.checkUsage(since),
		h.checkPayments(), h.checkStatements(since), h.checkSlots(), h.checkAnswers(), h.checkKept())
}

// Unproven returns the promises that the history has not put to the test.
func (h *History) Unproven() []string {
	return slices.Concat(h.unprovenLimits(), h.unprovenKeys(), h.unprovenWrites(), h.unprovenUsage(),
		h.unprovenBalances(), h.unprovenSlots(), h.unprovenAnswers(), h.unprovenKept())
}
