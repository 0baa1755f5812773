package status

import (
	"fmt"
	"slices"
	"strings"

	"sluice/node/adminapi"
	"sluice/node/cluster/problem"
)

// peersCut reports whether two running members do not reach each other's peer addresses.
func (v survey) peersCut(a, b *adminapi.NodeStatus) bool {
	return v.misses(a, b) || v.misses(b, a) || v.lostLeader(a, b) || v.lostLeader(b, a)
}

// gossipCut reports whether two running members do not get each other's gossip.
func (v survey) gossipCut(a, b *adminapi.NodeStatus) bool {
	unheard := func(n, by *adminapi.NodeStatus) bool {
		if v.catchesUp(n) || v.has(n, problem.Stopping) {
			return false
		}
		unseen := by.ID == v.AnsweredBy && n.GossipTried != ""
		silent := v.problems[by.ID].HasAbout(problem.Gossip, n.ID) && !v.starting(n)
		return unseen || silent
	}
	return unheard(a, b) || unheard(b, a)
}

// cutLinks returns a cause for each cut link between members that run. If a node has several, they are one cause.
func (v survey) cutLinks() (causes []cause) {
	running := v.nodes(func(n *adminapi.NodeStatus) bool { return n.Alive || v.reachedByOthers(n) })
	for {
		var hub *adminapi.NodeStatus // the node with the most cut links
		var ends []*adminapi.NodeStatus
		for _, n := range running {
			others := slices.DeleteFunc(slices.Clone(running), func(o *adminapi.NodeStatus) bool {
				cut := v.peersCut(n, o) || v.gossipCut(n, o)
				return o == n || !cut
			})
			// If the answering node's gossip does not find a node, that node is the likelier end of a single link.
			likelier := len(others) == len(ends) && n.GossipTried != ""
			if len(others) > len(ends) || likelier {
				hub, ends = n, others
			}
		}
		if len(ends) == 0 {
			return causes
		}
		causes = append(causes, v.cutFrom(hub, ends))
		running = slices.DeleteFunc(running, func(n *adminapi.NodeStatus) bool { return n == hub })
	}
}

// cutFrom returns the cause for the cut links between hub and each of the ends.
func (v survey) cutFrom(hub *adminapi.NodeStatus, ends []*adminapi.NodeStatus) cause {
	byPeers := slices.DeleteFunc(slices.Clone(ends), func(n *adminapi.NodeStatus) bool { return !v.peersCut(hub, n) })
	byGossip := slices.DeleteFunc(slices.Clone(ends), func(n *adminapi.NodeStatus) bool { return !v.gossipCut(hub, n) })
	var parts, lines []string
	if len(byPeers) > 0 {
		parts = append(parts, "has no peer connection with "+listOf(byPeers, nameOf))
		lines = append(lines, fmt.Sprintf("%s and %s: let them reach each other's peer addresses, %s and %s, by TCP",
			title(hub), listOf(byPeers, title), hub.PeerAddress, listOf(byPeers, func(n *adminapi.NodeStatus) string { return n.PeerAddress })))
	}
	if len(byGossip) > 0 {
		parts = append(parts, "exchanges no gossip with "+listOf(byGossip, nameOf)+v.sharesText(append([]*adminapi.NodeStatus{hub}, byGossip...)))
		line := fmt.Sprintf("%s and %s: let them reach each other's gossip addresses, %s and %s, by UDP and TCP",
			title(hub), listOf(byGossip, title), hub.GossipAddress, listOf(byGossip, func(n *adminapi.NodeStatus) string { return n.GossipAddress }))
		if hub.GossipTried != "" {
			line = fmt.Sprintf("%s: let all nodes reach %s by UDP and TCP; if that is not its address, set gossip.advertise in its configuration and restart it", title(hub), hub.GossipTried)
		}
		lines = append(lines, line)
	}
	return cause{text: about(hub, strings.Join(parts, ", and ")), advice: lines, explains: func(s symptom) bool {
		return slices.ContainsFunc(byPeers, func(n *adminapi.NodeStatus) bool { return v.followsCut(s, hub, n) || v.followsCut(s, n, hub) }) ||
			slices.ContainsFunc(byGossip, func(n *adminapi.NodeStatus) bool { return v.followsSilence(s, hub.ID) || v.followsSilence(s, n.ID) })
	}}
}

// followsCut reports whether a symptom of n is to be expected if n does not reach the peer address of other.
func (v survey) followsCut(s symptom, n, other *adminapi.NodeStatus) bool {
	switch {
	case !n.Alive:
		return v.followsAbsence(s, []*adminapi.NodeStatus{n})
	case s.node == n.ID && s.IsAbout(codeUnreached, other.ID):
		return true
	}
	// A node that reaches no leader cannot tell which of the silent nodes leads.
	mayLead := !other.Alive || v.seen[other.ID].Reply.LeaderID == other.ID
	return mayLead && v.followsStall(s, n.ID)
}
