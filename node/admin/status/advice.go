package status

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/problem"
)

// advice returns one line of advice.
func advice(format string, args ...any) []string { return []string{fmt.Sprintf(format, args...)} }

func (v survey) notFormed() []cause {
	text := v.problems[wholeCluster].Text(codeNotFormed)
	if text == "" {
		return nil
	}
	return []cause{{text: text, explains: func(s symptom) bool { return s.Is(codeNotFormed) || s.needsLeader() }}}
}

func (v survey) noMajorityText() string {
	return fmt.Sprintf("%d of %d voters answer: no majority", v.VotersAnswering, v.Voters)
}

// noMajority also stands for the nodes that are down.
func (v survey) noMajority() []cause {
	if v.Voters == 0 || v.majorityRuns() {
		return nil
	}
	down := v.nodes(v.down)
	text := v.noMajorityText()
	if len(down) > 0 {
		text += "; no answer from " + listOf(down, nameOf)
	}
	if effect := v.problems[wholeCluster].Text(codeNoLeader); effect != "" {
		text += "; " + effect
	}
	voters := v.nodes(func(n *adminapi.NodeStatus) bool { return n.Role != "nonvoter" && !n.Alive })
	otherwise := "if they are permanently lost, `sluice cluster recover` rebuilds the cluster from one remaining node (docs/operate/runbook.md)"
	if v.leaderNamedAt != "" {
		otherwise = fmt.Sprintf("but the node at %s has a leader, so first run `sluice cluster status` there", v.leaderNamedAt)
	}
	return []cause{{
		text:     text,
		advice:   advice("start voters that do not answer (%s) until %d of %d do; %s", listOf(voters, nameOf), v.majority(), v.Voters, otherwise),
		explains: func(s symptom) bool { return s.needsLeader() || v.followsAbsence(s, down) },
	}}
}

func (v survey) noLeader() []cause {
	text := v.problems[wholeCluster].Text(codeNoLeader)
	if text == "" || !v.leaderless() || v.tooFewFit() {
		return nil
	}
	return []cause{{
		text:     text,
		advice:   advice("a majority answers but there is no leader: an election takes a second or two; if it does not end, the voters cannot reach each other's peer addresses"),
		explains: symptom.needsLeader,
	}}
}

// whySilent returns what is known about a member that runs but does not answer, or whose address is taken, and what to do. It returns
// "" if nothing is known.
func (v survey) whySilent(n *adminapi.NodeStatus) (why, do string) {
	seen := v.seen[n.ID]
	switch hint := peer.TrustHint(seen.Err); {
	case hint != "":
		return "the connection is not trusted", fmt.Sprintf("the connection to %s is not trusted: %s", n.PeerAddress, hint)
	case v.reachedByOthers(n): // cutLinks names both ends
	case v.inOtherCluster(n): // otherClusters names it
	case errors.Is(seen.Err, peer.ErrOtherNode):
		if v.majorityRuns() { // otherwise nothing can be removed
			do = fmt.Sprintf("another node has its address, %s; start it at another address, or run `sluice cluster remove %s`", n.PeerAddress, n.ID)
			if v.replaced(n) {
				do += ". Instead of that command, " + removeAndRestore
			}
			return "another node has the address", do
		}
	case seen.heard:
		return "gossip still arrives", fmt.Sprintf("gossip still reaches it, so it runs; let all nodes reach its peer address, %s, by TCP", n.PeerAddress)
	}
	return "", ""
}

// down reports whether nothing shows that a member runs.
func (v survey) down(n *adminapi.NodeStatus) bool {
	if n.Alive || v.reachedByOthers(n) || v.inOtherCluster(n) {
		return false
	}
	why, _ := v.whySilent(n)
	return why == ""
}

// silentNodes returns one cause for the nodes that are down, and one for each other reason why nodes do not answer.
func (v survey) silentNodes() (causes []cause) {
	if down := v.nodes(v.down); len(down) > 0 && v.majorityRuns() {
		causes = append(causes, v.absence(down, "", v.adviseDown(down)))
	}
	var reasons []string
	nodes, lines := map[string][]*adminapi.NodeStatus{}, map[string][]string{}
	for _, n := range v.nodes(func(n *adminapi.NodeStatus) bool { return !n.Alive }) {
		why, do := v.whySilent(n)
		if why == "" {
			continue
		}
		if nodes[why] == nil {
			reasons = append(reasons, why)
		}
		nodes[why] = append(nodes[why], n)
		lines[why] = append(lines[why], title(n)+": "+do)
	}
	for _, why := range reasons {
		causes = append(causes, v.absence(nodes[why], "; "+why, lines[why]))
	}
	return causes
}

// absence returns the cause for nodes that do not answer for the same reason.
func (v survey) absence(nodes []*adminapi.NodeStatus, reason string, lines []string) cause {
	text := fmt.Sprintf("%d nodes do not answer: %s", len(nodes), listOf(nodes, nameOf))
	if n := nodes[0]; len(nodes) == 1 {
		text = about(n, fmt.Sprintf("does not answer: %v", peer.RootCause(v.seen[n.ID].Err)))
	}
	leaderAbsent := slices.Contains(nodes, v.node(v.Leader))
	cutOff := v.VotersAnswering < v.majority()
	return cause{text: text + reason + v.sharesText(nodes), advice: lines, explains: func(s symptom) bool {
		stalls := leaderAbsent || cutOff
		if stalls && s.needsLeader() {
			return true
		}
		return v.followsAbsence(s, nodes)
	}}
}

// followsAbsence reports whether a symptom is to be expected if the nodes do not answer.
func (v survey) followsAbsence(s symptom, nodes []*adminapi.NodeStatus) bool {
	return slices.ContainsFunc(nodes, func(n *adminapi.NodeStatus) bool { return s.node == n.ID || v.followsSilence(s, n.ID) })
}

// sharesText ends a line with what clients lack while the nodes are not heard. It returns "" if they lack nothing.
func (v survey) sharesText(nodes []*adminapi.NodeStatus) string {
	var ids, limits []string
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}
	most := 0
	for _, f := range v.unreachableShares(ids...) {
		most = max(most, f.Percent)
		limits = append(limits, f.Limits...)
	}
	if most == 0 {
		return ""
	}
	return fmt.Sprintf("; up to %d %% of %s is unreachable", most, strings.Join(limits, ", "))
}

// removeAndRestore is the advice for machines that were replaced without handing over their counts.
const removeAndRestore = "`sluice limits restore --remove-dead --yes` removes all dead nodes without a vote, and gives their shares of rates back; without --yes, it only shows the effect"

// replaced reports whether the cluster goes on without the votes of these nodes, but clients lack some of their shares.
func (v survey) replaced(nodes ...*adminapi.NodeStatus) bool {
	votes := slices.ContainsFunc(nodes, func(n *adminapi.NodeStatus) bool { return n.Role != "nonvoter" })
	return !votes && slices.ContainsFunc(nodes, func(n *adminapi.NodeStatus) bool { return v.restored(n) != "" })
}

func (v survey) adviseDown(down []*adminapi.NodeStatus) []string {
	var quotas string
	if slices.ContainsFunc(down, func(n *adminapi.NodeStatus) bool { return v.returned(n) != "" }) {
		quotas = ". What they hold of quotas is in doubt until they return"
	}
	if v.replaced(down...) {
		return advice("start the nodes that do not answer; if they are permanently lost, %s%s", removeAndRestore, quotas)
	}
	if n := down[0]; len(down) == 1 {
		return advice("%s: start it again; if it or its data is permanently lost, run `sluice cluster remove %s`, if possible after a new node has joined%s%s", title(n), n.ID, v.returned(n), v.restored(n))
	}
	text := "start the nodes that do not answer; if one or its data is permanently lost, run `sluice cluster remove NODE`, if possible after a new node has joined" + quotas
	if slices.ContainsFunc(down, func(n *adminapi.NodeStatus) bool { return v.restored(n) != "" }) {
		text += ". Their shares of rates return with them; after their removal they are lost, until restore_shares_after has passed or you run `sluice limits restore`"
	}
	return []string{text}
}

// failing returns a cause for each node that has a problem with this code. follows reports what else that explains, and
// may be nil.
func (v survey) failing(code problem.Code, do string, follows func(*adminapi.NodeStatus, symptom) bool) (causes []cause) {
	for _, n := range v.nodesWith(code) {
		c := cause{
			text:     about(n, v.problems[n.ID].Text(code)),
			advice:   advice("%s: %s", title(n), do),
			explains: func(s symptom) bool { return s.of(n, code) },
		}
		if follows != nil {
			c.explains = func(s symptom) bool { return s.of(n, code) || follows(n, s) }
		}
		causes = append(causes, c)
	}
	return causes
}

// differingContents returns a cause for each node that a majority contradicts, and one for all nodes that differ without such a majority.
func (v survey) differingContents() (causes []cause) {
	const runbook = `("A node's data differs" in docs/operate/runbook.md)`
	explains := func(nodes ...*adminapi.NodeStatus) func(symptom) bool {
		return func(s symptom) bool { return s.Is(problem.Contents) && slices.Contains(nodes, v.node(s.node)) }
	}
	var disputed []*adminapi.NodeStatus
	for _, n := range v.nodesWith(problem.Contents) {
		if !v.seen[n.ID].Reply.Diverged {
			disputed = append(disputed, n)
			continue
		}
		causes = append(causes, cause{
			text:     about(n, v.problems[n.ID].Text(problem.Contents)),
			advice:   advice("%s: run `sluice cluster remove %s`, move its data directory aside, and start it again %s", title(n), n.ID, runbook),
			explains: explains(n),
		})
	}
	if len(disputed) == 0 {
		return causes
	}
	return append(causes, cause{
		text:     "contents: the voters' data differs, and no majority agrees with " + listOf(disputed, nameOf) + ": all nodes still serve",
		advice:   advice("a majority of one version shows which data is right: start the voters that are down, or finish the upgrade %s", runbook),
		explains: explains(disputed...),
	})
}

func (v survey) failingDisks() []cause {
	causes := v.failing(problem.Storage, "check its disk, and free space if it is full (docs/operate/runbook.md); the node resumes automatically",
		func(n *adminapi.NodeStatus, s symptom) bool {
			hello := v.seen[n.ID].Reply
			switch {
			case hello.TakesEntries():
				return false
			case v.tooFewFit() && s.needsLeader():
				return true
			}
			return s.of(n, problem.MarkFailing) || v.followsStall(s, n.ID)
		})
	for i, n := range v.nodesWith(problem.Storage) {
		if v.has(n, problem.SlowDisk) {
			causes[i].advice = advice(`%s: its disk is too slow; look for throttling, other load or a defect ("A node is slow" in docs/operate/runbook.md); the node resumes automatically`, title(n))
		}
	}
	return causes
}

func (v survey) wrongClocks() []cause {
	return v.failing(problem.Clock, "repair its time service; the node resumes automatically", func(n *adminapi.NodeStatus, s symptom) bool {
		if v.tooFewFit() && s.needsLeader() {
			return true
		}
		return s.of(n, problem.Horizon, problem.ClockMoved)
	})
}

func (v survey) conflictingSettings() []cause {
	return v.failing(problem.Settings, "correct its configuration and restart it, restore a missing file, or apply compatible settings (`sluice settings apply`)", nil)
}

func (v survey) wrongFiles() []cause {
	return v.failing(problem.Configuration, "correct its configuration and reload it; do not restart it until then", nil)
}

func (v survey) stoppingNodes() []cause {
	return v.failing(problem.Stopping, "it is shutting down; unless it is being removed, start it again once it has stopped", func(n *adminapi.NodeStatus, s symptom) bool {
		return s.of(n, problem.Leaving) || v.followsStall(s, n.ID) || v.followsSilence(s, n.ID)
	})
}

func lagText(entries uint64) string { return fmt.Sprintf("is %d entries behind", entries) }

// laggingNodes leaves out a node whose lag has a known reason: its disk, or that it has no leader.
func (v survey) laggingNodes() (causes []cause) {
	for _, n := range v.nodes(v.catchesUp) {
		hello := v.seen[n.ID].Reply
		if !hello.TakesEntries() || v.leaderless() {
			continue
		}
		c := cause{
			text:     about(n, lagText(*n.Lag)),
			advice:   advice("%s: it should catch up; if its lag does not fall, check its disk, its load and its connection to the leader", title(n)),
			explains: func(s symptom) bool { return v.followsStall(s, n.ID) || v.followsSilence(s, n.ID) },
		}
		if v.needsSnapshot(n) {
			c.text = about(n, v.problems[n.ID].Text(codeSnapshot))
			c.advice = advice("%s: it should catch up once it has the leader's snapshot; if that takes long, check its free disk space and the leader's log", title(n))
		}
		causes = append(causes, c)
	}
	return causes
}

func (v survey) missingSecretKeys() (causes []cause) {
	if v.Secrets == nil {
		return nil
	}
	for _, text := range v.Secrets.Problems {
		causes = append(causes, cause{text: text})
	}
	return causes
}

// outdatedRoster returns one cause for all removed nodes that the roster still lists. Only a leader can change the roster.
func (v survey) outdatedRoster() []cause {
	gone := slices.DeleteFunc(slices.Clone(v.Roster.Nodes), func(id string) bool { return v.node(id) != nil })
	if len(gone) < 2 || v.Leader == "" {
		return nil
	}
	return []cause{{
		text:     fmt.Sprintf("%d nodes are in the roster but are not members: their shares are unused until the next roster takes effect", len(gone)),
		explains: func(s symptom) bool { return s.Is(codeNoMember) },
	}}
}

// lostShares returns one cause for all lost shares, because one command restores them.
func (v survey) lostShares() []cause {
	const mostNames = 3
	var parts, names []string
	var jump string
	for _, f := range v.Shortfalls {
		if f.Cause != adminapi.CauseLost {
			continue
		}
		jump = cmp.Or(jump, f.JumpText())
		parts = append(parts, f.LossText())
		for _, id := range f.Nodes {
			names = append(names, cmp.Or(v.names[id], id))
		}
	}
	if len(parts) == 0 {
		return nil
	}
	slices.Sort(names)
	who := web.NameSome(slices.Compact(names), mostNames)
	c := cause{
		text:     fmt.Sprintf("%s: the cluster does not know what %s spent%s", strings.Join(parts, "; "), who, jump),
		advice:   advice("give the lost shares back with `sluice limits restore --yes`; without --yes, it only says by how much limits can then be exceeded"),
		explains: func(s symptom) bool { return s.Is(codeSharesLost) },
	}
	return []cause{c}
}

// precautions returns advice about what is not wrong yet.
func (v survey) precautions() []string {
	switch {
	case v.VotersAnswering < v.majority():
	case slices.ContainsFunc(v.Nodes, func(n adminapi.NodeStatus) bool { return n.Standby }): // the number of voters will change
	case v.Voters == 2:
		return advice("two voters cannot survive the loss of either: let a third node join")
	case v.Voters > 2 && v.Voters%2 == 0:
		return advice("%d voters tolerate no more failures than %d would: add or promote one more, or demote one", v.Voters, v.Voters-1)
	}
	return nil
}

// loneLists returns a warning for each member of a cluster of several that lists only itself.
func (v survey) loneLists() (warnings []string) {
	if len(v.Nodes) < 2 {
		return nil
	}
	for _, n := range v.nodes(func(n *adminapi.NodeStatus) bool { return v.seen[n.ID].Reply.ListsOnlyItself }) {
		warnings = append(warnings, title(n)+" lists only itself, so with an empty disk it would form a second cluster: "+
			"add the other nodes' peer addresses to its initial_members, and restart it")
	}
	return warnings
}

// restored says what becomes of a dead node's shares of rates, or returns "".
func (v survey) restored(n *adminapi.NodeStatus) string {
	if len(v.unreachableShares(n.ID)) == 0 {
		return ""
	}
	return ". Its shares of rates return with it; after its removal they are lost, until restore_shares_after has passed or you run `sluice limits restore`"
}

// returned says what a dead node's return or removal gives back of long limits, or returns "".
func (v survey) returned(n *adminapi.NodeStatus) string {
	if v.seen[n.ID].awaited {
		return ". It has not reported what it spent before the upgrade, so its old share of each quota is in doubt. Its return gives back what it has not spent"
	}
	if n.Allowances > 0 {
		return ". Its allowances of " + quotasText(n.Allowances) + " are in doubt. Its return gives back what it has not spent; after its removal they count as spent"
	}
	return ""
}
