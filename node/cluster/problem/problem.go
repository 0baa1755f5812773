// Package problem names what can be wrong with a node, so that no decision depends on a text for people.
//
// A [Problem] has a [Code] for programs and a text for people.
package problem

import (
	"slices"
	"strings"
)

// Code names a kind of problem. It is the name of a health check. If a decision needs to know more, a dot and a detail follow.
// A node that does not know the detail still knows the check.
//
// Codes are on the wire between versions: never change one.
type Code string

// The codes that decisions use. A problem of any other check has that check's name as its code.
const (
	Cluster       Code = "cluster"
	Storage       Code = "storage"
	SlowDisk      Code = "storage.slow" // writes are slow, or one has stalled
	Contents      Code = "contents"
	Leader        Code = "leader"
	Fresh         Code = "fresh"
	Unconfirmed   Code = "fresh.unconfirmed" // the node has had no leader since its start
	Horizon       Code = "horizon"
	Roster        Code = "roster"
	Starting      Code = "limiter.starting" // the limiter does not run yet
	MarkFailing   Code = "limiter.mark_failing"
	Leaving       Code = "limiter.leaving"
	StandIn       Code = "limiter.stand_in"    // a stand-in has the node's shares
	ClockMoved    Code = "limiter.clock_moved" // the limiter waits, because the clock has jumped or was ahead
	Clock         Code = "clock"
	Gossip        Code = "gossip" // Problem.Nodes are the peers that the node does not hear
	Settings      Code = "settings"
	Configuration Code = "configuration"
	Issuers       Code = "issuers" // a starting node waits for the keys of another issuer
	Stopping      Code = "draining"
)

// The codes of outages. They fail no health check. They are also labels of a metric, by which the alerts select them.
const (
	RoutesGone    Code = "routes_gone" // the settings in force have no routes, but an earlier version had some
	Unauthorized  Code = "callers_unauthorized"
	NoRoute       Code = "callers_without_route"
	Limited       Code = "callers_limited"
	Unavailable   Code = "callers_unserved"
	Refused       Code = "callers_refused" // for any other reason
	Restarting    Code = "restarting"
	BackupFailing Code = "backup_failing"
	LinesDropped  Code = "access_log_failing"
	MailFailing   Code = "mail_failing"
	NotApplied    Code = "settings_file_failing"
	EarlyPeriod   Code = "period_begun_early" // a clock that was ahead has begun the next period of some quotas
)

// OfCluster reports whether a node finds this outage in the requests of all members.
func (c Code) OfCluster() bool {
	return c == Unauthorized || c == NoRoute || c == Limited || c == Refused
}

// Outages lists the codes of outages.
var Outages = []Code{
	RoutesGone, Unauthorized, NoRoute, Limited, Unavailable, Refused, Restarting, BackupFailing, LinesDropped, NotApplied, EarlyPeriod,
	MailFailing,
}

// Problem is one thing that is wrong. Keys are on the wire between versions: never reuse a number.
type Problem struct {
	Code  Code     `cbor:"1,keyasint"`
	Text  string   `cbor:"2,keyasint"`           // one line for people
	Nodes []string `cbor:"3,keyasint,omitempty"` // the ids of the other nodes that the problem is about
}

// Is reports whether the problem has one of the codes. A code without a detail matches all of its details too.
func (p Problem) Is(codes ...Code) bool {
	check, _, _ := strings.Cut(string(p.Code), ".")
	return slices.Contains(codes, p.Code) || slices.Contains(codes, Code(check))
}

// IsAbout reports whether the problem has the code, and is about the node with this id.
func (p Problem) IsAbout(code Code, node string) bool {
	return p.Is(code) && slices.Contains(p.Nodes, node)
}

// List holds the problems of one node, or of the cluster.
type List []Problem

// Has reports whether a problem has one of the codes.
func (l List) Has(codes ...Code) bool {
	return slices.ContainsFunc(l, func(p Problem) bool { return p.Is(codes...) })
}

// HasAbout reports whether a problem has the code, and is about the node with this id.
func (l List) HasAbout(code Code, node string) bool {
	return slices.ContainsFunc(l, func(p Problem) bool { return p.IsAbout(code, node) })
}

// Text returns the text of the first problem with the code, or "".
func (l List) Text(code Code) string {
	for _, p := range l {
		if p.Is(code) {
			return p.Text
		}
	}
	return ""
}

// Texts returns the texts of all problems.
func (l List) Texts() (texts []string) {
	for _, p := range l {
		texts = append(texts, p.Text)
	}
	return texts
}
