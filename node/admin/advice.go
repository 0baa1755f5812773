package admin

import (
	"fmt"
	"slices"
	"strings"

	"sluice/node/membership"
)

// remedies holds the advice for each health check. The other checks recover by themselves or fail only as a consequence.
var remedies = []struct{ check, do string }{
	{"storage", "check its disk, and make room if it is full (docs/runbook.md); the node resumes automatically"},
	{"clock", "repair its time service; the node resumes automatically"},
	{"settings", "correct its configuration and restart it, or apply compatible settings (`sluice policy apply`)"},
	{"configuration", "correct its configuration and reload it; do not restart it until then"},
}

// says reports whether the node lists a problem for this check.
func (n *NodeStatus) says(check string) bool {
	return slices.ContainsFunc(n.Problems, func(p string) bool { return strings.HasPrefix(p, check+": ") })
}

// advise says what to do about what a status shows, a line each, the most urgent first.
func (s *ClusterStatus) advise() {
	s.Advice = []string{}
	advice := func(format string, args ...any) { s.Advice = append(s.Advice, fmt.Sprintf(format, args...)) }
	majority := s.Voters/2 + 1
	s.MayFail = max(0, s.VotersAnswering-majority)
	switch {
	case s.Voters == 0:
		return // not formed: the problem says whom it waits for
	case s.VotersAnswering < majority:
		advice("start voters that do not answer until %d of %d do; if they are permanently lost, `sluice cluster recover` rebuilds the cluster from one remaining node (docs/runbook.md)", majority, s.Voters)
	case s.Leader == "" && !slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool { return n.says("storage") || n.says("clock") }): // these prevent leading
		advice("a majority answers but there is no leader: an election takes a second or two; if it does not end, the voters cannot reach each other's peer addresses")
	}
	for _, n := range s.Nodes {
		who := n.ID
		if n.Name != "" {
			who = n.Name + " (" + n.ID + ")"
		}
		switch {
		case !n.Alive && s.VotersAnswering >= majority:
			advice("%s: start it again; if it is gone for good, let a new node join and `sluice cluster remove %s`", who, n.ID)
		case n.Lag != nil && *n.Lag > membership.MaxLag:
			advice("%s: it should catch up; if its lag does not fall, check its disk, its load and its connection to the leader", who)
		}
		for _, r := range remedies {
			if n.says(r.check) {
				advice("%s: %s", who, r.do)
			}
		}
		if n.Alive && n.GossipTried != "" {
			advice("%s: let all nodes reach %s by UDP and TCP; if that is not its address, set gossip.advertise in its configuration and restart it", who, n.GossipTried)
		}
	}
	switch {
	case s.VotersAnswering < majority:
	case s.Voters == 2:
		advice("two voters cannot survive the loss of either: let a third node join")
	case s.Voters > 2 && s.Voters%2 == 0:
		advice("%d voters tolerate no more failures than %d would: add or promote one more, or demote one", s.Voters, s.Voters-1)
	}
}
