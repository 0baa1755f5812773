package status

import (
	"cmp"
	"slices"
	"strings"

	"sluice/node/adminapi"
	"sluice/node/cluster/problem"
	"sluice/node/membership"
)

// observed is what the answering node has learned about a member.
type observed struct {
	membership.Report
	heard bool // the member does not answer, but its gossip still arrives
	// awaited means that the member has not yet reported what it spent of quotas before the upgrade.
	awaited bool
	found   findings
}

// survey is a status with the observations behind it, by node id.
type survey struct {
	*adminapi.ClusterStatus
	seen  map[string]observed
	names map[string]string // also of nodes that are gone
	// problems has the problems of each node, and those of wholeCluster. diagnose copies their texts into the status.
	problems map[string]problem.List

	others   [][]membership.OtherNode // by cluster
	separate []membership.Separate
	// leaderNamedAt is an address at which a node has a leader, or "". It is looked for only if the majority is missing.
	leaderNamedAt string
}

// node returns the member with this id, or nil.
func (v survey) node(id string) *adminapi.NodeStatus {
	i := slices.IndexFunc(v.Nodes, func(n adminapi.NodeStatus) bool { return n.ID == id })
	if i < 0 {
		return nil
	}
	return &v.Nodes[i]
}

// nodes returns the members that match.
func (v survey) nodes(match func(*adminapi.NodeStatus) bool) (list []*adminapi.NodeStatus) {
	for i := range v.Nodes {
		if n := &v.Nodes[i]; match(n) {
			list = append(list, n)
		}
	}
	return list
}

// report adds a problem of a node, or of wholeCluster. others are the ids of the other nodes that the problem is about.
func (v survey) report(id string, code problem.Code, text string, others ...string) {
	v.problems[id] = append(v.problems[id], problem.Problem{Code: code, Text: text, Nodes: others})
}

// has reports whether the node has a problem with one of the codes.
func (v survey) has(n *adminapi.NodeStatus, codes ...problem.Code) bool {
	return v.problems[n.ID].Has(codes...)
}

// nodesWith returns the members that have a problem with the code.
func (v survey) nodesWith(code problem.Code) []*adminapi.NodeStatus {
	return v.nodes(func(n *adminapi.NodeStatus) bool { return v.has(n, code) })
}

func behind(n *adminapi.NodeStatus) bool { return n.Lag != nil && *n.Lag > membership.MaxLag }

// starting reports whether the node's limiter does not run yet, or waits for its shares. Until then, the node sends no gossip.
func (v survey) starting(n *adminapi.NodeStatus) bool {
	return v.has(n, problem.Starting, problem.StandIn)
}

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

// nameOf names the node in a list.
func nameOf(n *adminapi.NodeStatus) string { return cmp.Or(n.Name, n.ID) }

// listOf joins one text for each node.
func listOf(nodes []*adminapi.NodeStatus, text func(*adminapi.NodeStatus) string) string {
	texts := make([]string, len(nodes))
	for i, n := range nodes {
		texts[i] = text(n)
	}
	return strings.Join(texts, ", ")
}

// works reports whether a node takes the leader's entries now, and will go on doing so.
func (v survey) works(n *adminapi.NodeStatus) bool {
	hello := v.seen[n.ID].Reply
	return n.Alive && v.Leader != "" && hello.LeaderID == v.Leader && hello.TakesEntries() && !behind(n) && !v.has(n, problem.Fresh, problem.Stopping)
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
	v.MayFail = max(0, len(connected)-v.majority())
}

// reachedByOthers reports whether a node has just answered another member.
func (v survey) reachedByOthers(n *adminapi.NodeStatus) bool {
	return slices.ContainsFunc(v.Nodes, func(o adminapi.NodeStatus) bool { return v.seen[o.ID].Links.Reached[n.ID] })
}

// lostLeader reports whether n is not in touch with leader for a reason that only the network explains. This also finds the
// cut links of non-voters, which report none.
func (v survey) lostLeader(n, leader *adminapi.NodeStatus) bool {
	hello := v.seen[n.ID].Reply
	return n.Alive && leader.Alive && v.seen[leader.ID].Reply.LeaderID == leader.ID &&
		hello.LeaderID == "" && hello.TakesEntries() && !v.has(n, problem.Cluster, problem.Stopping)
}

func (v survey) majority() int { return v.Voters/2 + 1 }

// majorityRuns reports whether most voters run, even if the answering node does not reach them.
func (v survey) majorityRuns() bool {
	running := v.nodes(func(n *adminapi.NodeStatus) bool {
		runs := n.Alive || v.reachedByOthers(n) || v.seen[n.ID].heard
		return runs && n.Role != "nonvoter"
	})
	return len(running) >= v.majority()
}

// leaderless reports whether no node that answers knows a leader.
func (v survey) leaderless() bool {
	return v.Leader == "" && !slices.ContainsFunc(v.Nodes, func(n adminapi.NodeStatus) bool { return v.seen[n.ID].Reply.LeaderID != "" })
}

// tooFewFit reports whether disks and clocks keep so many voters from working that no leader can be elected.
func (v survey) tooFewFit() bool {
	fit := v.nodes(func(n *adminapi.NodeStatus) bool {
		hello := v.seen[n.ID].Reply
		return n.Alive && n.Role != "nonvoter" && hello.TakesEntries() && !v.has(n, problem.Clock)
	})
	return v.leaderless() && len(fit) < v.majority()
}

// unreachableShares returns the shortfalls that end when one of the nodes is heard again.
func (v survey) unreachableShares(ids ...string) []adminapi.Shortfall {
	return slices.DeleteFunc(slices.Clone(v.Shortfalls), func(f adminapi.Shortfall) bool {
		return f.Cause != adminapi.CauseSilent || !slices.ContainsFunc(f.Nodes, func(id string) bool { return slices.Contains(ids, id) })
	})
}
