package problem

import (
	"regexp"
	"strings"
)

// olderTexts has the patterns by which releases up to 0.7.0 recognize the details of problems. They describe released programs, so
// they never change, and a new code needs none.
var olderTexts = []struct {
	pattern *regexp.Regexp
	code    Code
}{
	{regexp.MustCompile(`^storage: .*(the raft log's disk is slow|disk has not answered)`), SlowDisk},
	{regexp.MustCompile(`^fresh: state never confirmed by a leader`), Unconfirmed},
	{regexp.MustCompile(`^limiter: not open yet$`), Starting},
	{regexp.MustCompile(`^limiter: its mark cannot be written$`), MarkFailing},
	{regexp.MustCompile(`^limiter: this node leaves the cluster$`), Leaving},
	{regexp.MustCompile(`^limiter: a stand-in has`), StandIn},
	{regexp.MustCompile(`^limiter: (the|this node's) clock`), ClockMoved},
	{regexp.MustCompile(`^draining: going down$`), Stopping},
}

var nodeID = regexp.MustCompile(`nod_[0-9a-z]+`)

// FromText returns the problem that a node of release 0.7.0 or earlier means by a text. Those releases send no codes, and write
// each problem as "check: text". This is the only function that reads a problem's text.
//
// It also shows how those releases read this one. While they may be in a cluster, FromText must find the right code for each text
// that a node sends.
func FromText(text string) Problem {
	for _, older := range olderTexts {
		if older.pattern.MatchString(text) {
			return Problem{Code: older.code, Text: text}
		}
	}
	check, _, _ := strings.Cut(text, ": ")
	switch code := Code(check); code {
	case Gossip:
		return Problem{Code: Gossip, Text: text, Nodes: nodeID.FindAllString(text, -1)}
	case Stopping: // those releases recognize only the whole text above
		return Problem{Text: text}
	default:
		return Problem{Code: code, Text: text}
	}
}
