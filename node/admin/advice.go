package admin

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"sluice/node/adminapi"
	"sluice/node/consensus"
	"sluice/node/membership"
	"sluice/node/peer"
	"sluice/raftfsm/state"
)

// observed is what the answering node has learned about a member.
type observed struct {
	membership.Report
	heard bool // the member does not answer, but its gossip still arrives
	// awaited means that the member has not yet reported what it spent of quotas before the upgrade.
	awaited bool
}

// survey is a status with the observations behind it, by node id.
type survey struct {
	*adminapi.ClusterStatus
	seen map[string]observed
}

// remedies holds the advice for each health check. The other checks recover by themselves or fail only as a consequence.
var remedies = []struct{ check, do string }{
	{"storage", "check its disk, and make room if it is full (docs/operate/runbook.md); the node resumes automatically"},
	{"clock", "repair its time service; the node resumes automatically"},
	{"settings", "correct its configuration and restart it, or apply compatible settings (`sluice settings apply`)"},
	{"configuration", "correct its configuration and reload it; do not restart it until then"},
	{"draining", "it is shutting down; unless it is being removed, start it again once it has stopped"},
}

// says reports whether the node lists a problem for this check. All releases write problems as "check: text".
func says(n *adminapi.NodeStatus, check string) bool { return mentions(n, check, "") }

// mentions reports whether the node's problem for this check contains text.
func mentions(n *adminapi.NodeStatus, check, text string) bool {
	return slices.ContainsFunc(n.Problems, func(p string) bool { return strings.HasPrefix(p, check+": ") && strings.Contains(p, text) })
}

func behind(n *adminapi.NodeStatus) bool { return n.Lag != nil && *n.Lag > membership.MaxLag }

// needsSnapshot reports whether a node lacks entries that the leader has only in a snapshot.
func (v survey) needsSnapshot(n *adminapi.NodeStatus) bool {
	leader := v.seen[v.Leader].Reply
	return n.Alive && v.seen[n.ID].Reply.Applied < min(leader.Compacted, leader.Applied)
}

// catchesUp reports whether a node is far behind. It may then lack the keys of gossip, so its silence says nothing about the network.
func (v survey) catchesUp(n *adminapi.NodeStatus) bool { return behind(n) || v.needsSnapshot(n) }

// title names the node in advice.
func title(n *adminapi.NodeStatus) string {
	if n.Name == "" {
		return n.ID
	}
	return n.Name + " (" + n.ID + ")"
}

// works reports whether a node takes the leader's entries now, and will go on doing so.
func (v survey) works(n *adminapi.NodeStatus) bool {
	hello := v.seen[n.ID].Reply
	return n.Alive && v.Leader != "" && hello.LeaderID == v.Leader && hello.TakesEntries() && !behind(n) && !says(n, "fresh") && !says(n, "draining")
}

// misses reports whether from gets no answer at the peer address of to.
func (v survey) misses(from, to *adminapi.NodeStatus) bool {
	if from.ID == v.AnsweredBy {
		return !to.Alive
	}
	reached, tried := v.seen[from.ID].Links.Reached[to.ID]
	return tried && !reached
}

// countSpare sets VotersWorking and MayFail. Of two voters that do not reach each other, only one counts for MayFail: they
// could not elect a leader together.
func (v survey) countSpare() {
	var connected []*adminapi.NodeStatus
	v.VotersWorking = 0
	for i := range v.Nodes {
		n := &v.Nodes[i]
		if n.Role == "nonvoter" || !v.works(n) {
			continue
		}
		v.VotersWorking++
		if !slices.ContainsFunc(connected, func(o *adminapi.NodeStatus) bool { return v.misses(n, o) || v.misses(o, n) }) {
			connected = append(connected, n)
		}
	}
	v.MayFail = max(0, len(connected)-(v.Voters/2+1))
}

// reachedByOthers reports whether a node has just answered another member.
func (v survey) reachedByOthers(n *adminapi.NodeStatus) bool {
	return slices.ContainsFunc(v.Nodes, func(o adminapi.NodeStatus) bool { return v.seen[o.ID].Links.Reached[n.ID] })
}

// lostLeader reports whether n is not in touch with leader for a reason that only the network explains. This also finds the
// cut links of non-voters and of earlier releases, which report none.
func (v survey) lostLeader(n, leader *adminapi.NodeStatus) bool {
	hello := v.seen[n.ID].Reply
	return n.Alive && leader.Alive && v.seen[leader.ID].Reply.LeaderID == leader.ID &&
		hello.LeaderID == "" && hello.TakesEntries() && !says(n, "cluster") && !says(n, "draining")
}

func (v survey) add(format string, args ...any) {
	v.Advice = append(v.Advice, fmt.Sprintf(format, args...))
}

// advise says what to do about what a status shows, a line each, the most urgent first.
func (v survey) advise() {
	v.Advice = []string{}
	if v.Voters == 0 {
		return // not formed: the problem says whom it waits for
	}
	majority, running := v.Voters/2+1, v.VotersAnswering
	for _, n := range v.Nodes {
		if n.Role != "nonvoter" && !n.Alive && (v.reachedByOthers(&n) || v.seen[n.ID].heard) {
			running++
		}
	}
	leads := func(n adminapi.NodeStatus) bool { return v.seen[n.ID].Reply.LeaderID != "" }
	switch {
	case running < majority:
		v.add("start voters that do not answer until %d of %d do; if they are permanently lost, `sluice cluster recover` rebuilds the cluster from one remaining node (docs/operate/runbook.md)", majority, v.Voters)
	case v.Leader != "" || v.VotersAnswering < majority || slices.ContainsFunc(v.Nodes, leads):
	case !slices.ContainsFunc(v.Nodes, func(n adminapi.NodeStatus) bool { return says(&n, "storage") || says(&n, "clock") }): // these prevent leading
		v.add("a majority answers but there is no leader: an election takes a second or two; if it does not end, the voters cannot reach each other's peer addresses")
	}
	for i := range v.Nodes {
		if n := &v.Nodes[i]; n.Alive {
			v.adviseAnswering(n)
		} else {
			v.adviseSilent(n, running >= majority)
		}
	}
	for i := range v.Nodes {
		for j := range i {
			v.adviseLink(&v.Nodes[j], &v.Nodes[i])
		}
	}
	v.adviseCrowding()
	v.adviseWebhooks()
	if len(v.Advice) == 0 && slices.ContainsFunc(v.Nodes, func(n adminapi.NodeStatus) bool { return len(n.Problems) > 0 }) {
		v.add(`after a start or an election, such problems end within seconds; if they stay, see "A check fails" in docs/operate/runbook.md`)
	}
	v.adviseLost()
	switch {
	case v.VotersAnswering < majority:
	case slices.ContainsFunc(v.Nodes, func(n adminapi.NodeStatus) bool { return n.Standby }): // the number of voters will change
	case v.Voters == 2:
		v.add("two voters cannot survive the loss of either: let a third node join")
	case v.Voters > 2 && v.Voters%2 == 0:
		v.add("%d voters tolerate no more failures than %d would: add or promote one more, or demote one", v.Voters, v.Voters-1)
	}
}

func (v survey) adviseAnswering(n *adminapi.NodeStatus) {
	switch hello := v.seen[n.ID].Reply; {
	case !hello.TakesEntries():
	case v.needsSnapshot(n):
		v.add("%s: it should catch up once it has the leader's snapshot; if that takes long, check its free disk space and the leader's log", title(n))
	case behind(n):
		v.add("%s: it should catch up; if its lag does not fall, check its disk, its load and its connection to the leader", title(n))
	}
	for _, r := range remedies {
		if mentions(n, r.check, consensus.SlowDiskText) || mentions(n, r.check, consensus.StalledDiskText) {
			v.add(`%s: its disk is too slow; look for throttling, other load or a defect ("A node is slow" in docs/operate/runbook.md); the node resumes automatically`, title(n))
		} else if says(n, r.check) {
			v.add("%s: %s", title(n), r.do)
		}
	}
	if n.GossipTried != "" {
		v.add("%s: let all nodes reach %s by UDP and TCP; if that is not its address, set gossip.advertise in its configuration and restart it", title(n), n.GossipTried)
	}
}

// adviseSilent handles a member that has not answered. Without a majority, nothing can be removed.
func (v survey) adviseSilent(n *adminapi.NodeStatus, majority bool) {
	switch hint := peer.TrustHint(v.seen[n.ID].Err); {
	case hint != "":
		v.add("%s: the connection to %s is not trusted: %s", title(n), n.PeerAddress, hint)
	case v.reachedByOthers(n): // adviseLink names both ends
	case errors.Is(v.seen[n.ID].Err, peer.ErrOtherNode):
		if majority {
			v.add("%s: another node has its address, %s; start it at another address, or run `sluice cluster remove %s`", title(n), n.PeerAddress, n.ID)
		}
	case v.seen[n.ID].heard:
		v.add("%s: gossip still hears it, so it runs; let all nodes reach its peer address, %s, by TCP", title(n), n.PeerAddress)
	case majority:
		v.add("%s: start it again; if it or its data is gone for good, first run `sluice cluster remove %s`, then let a new node join%s%s", title(n), n.ID, v.returned(n), v.restored(n))
	}
}

func (v survey) restorable() bool { return v.Level >= state.LevelOf(state.TypeRestoreShares) }

// adviseLost tells the operator how to restore a lost share.
func (v survey) adviseLost() {
	switch {
	case !slices.ContainsFunc(v.Shortfalls, func(f adminapi.Shortfall) bool { return f.Cause == adminapi.CauseLost }):
	case v.restorable():
		v.add("give the lost shares back with `sluice limits restore --yes`; without --yes, it only says by how much limits can then be exceeded")
	default:
		v.add("lost shares return when their windows end; once all nodes are upgraded, they can be restored earlier (docs/operate/runbook.md)")
	}
}

// restored says what becomes of a dead node's shares of rates, or returns "".
func (v survey) restored(n *adminapi.NodeStatus) string {
	if !v.restorable() || !slices.ContainsFunc(v.Shortfalls, func(f adminapi.Shortfall) bool {
		return f.Cause == adminapi.CauseSilent && slices.Contains(f.Nodes, n.ID)
	}) {
		return ""
	}
	return ". Its shares of rates return with it; after its removal they are lost, until you run `sluice limits restore`"
}

// returned says what a dead node's return or removal gives back of long limits, or returns "".
func (v survey) returned(n *adminapi.NodeStatus) string {
	if v.seen[n.ID].awaited {
		return ". It has not reported what it spent before the upgrade, so its old share of each quota is in doubt. Its return gives back what it has not spent"
	}
	if n.Allowances > 0 {
		return ". Its allowances of " + quotasText(n.Allowances) + " are in doubt. Its return gives back what it has not spent; after its removal they count as spent"
	}
	var limits []string
	for _, idle := range v.IdleShares {
		if idle.Returns && !n.InRoster {
			limits = append(limits, idle.Limits...)
		}
	}
	if len(limits) == 0 {
		return ""
	}
	return ". Its return or its removal gives back what it has not used of its share of " + strings.Join(limits, ", ")
}

// adviseLink names both ends of a cut link.
func (v survey) adviseLink(a, b *adminapi.NodeStatus) {
	runs := func(n *adminapi.NodeStatus) bool { return n.Alive || v.reachedByOthers(n) }
	if !runs(a) || !runs(b) {
		return
	}
	if v.misses(a, b) || v.misses(b, a) || v.lostLeader(a, b) || v.lostLeader(b, a) {
		v.add("%s and %s: let them reach each other's peer addresses, %s and %s, by TCP", title(a), title(b), a.PeerAddress, b.PeerAddress)
	}
	// A node sends no packets until its limiter is open.
	unheard := func(n, by *adminapi.NodeStatus) bool {
		return mentions(by, "gossip", n.ID) && !v.catchesUp(n) && !mentions(n, "limiter", "not open yet")
	}
	if unheard(a, b) || unheard(b, a) {
		v.add("%s and %s: let them reach each other's gossip addresses, %s and %s, by UDP and TCP", title(a), title(b), a.GossipAddress, b.GossipAddress)
	}
}
