package status

import (
	"cmp"
	"slices"

	"sluice/authapi/base/distinct"
	"sluice/node/adminapi"
	"sluice/node/cluster/problem"
)

// finders lists everything that the status looks for, the worst first. To add a cause, write a function that returns it, and put
// that function at its rank.
var finders = []func(survey) []cause{
	survey.notFormed,
	survey.otherClusters,
	survey.separateNodes,
	survey.noMajority,
	survey.noLeader,
	survey.differingContents,
	survey.silentNodes,
	survey.failingDisks,
	survey.wrongClocks,
	survey.cutLinks,
	survey.silentUpstreams,
	survey.overdueCertificates,
	survey.lostShares,
	survey.conflictingSettings,
	survey.laggingNodes,
	survey.missingSecretKeys,
	survey.stoppingNodes,
	survey.crowdingCustomers,
	survey.failingWebhooks,
	survey.wrongFiles,
	survey.outdatedRoster,
}

// cause is one thing that is wrong.
type cause struct {
	text   string   // one line
	advice []string // what to do, a line each
	// explains reports whether a symptom is this cause or follows from it. Such a symptom gets no line of its own. If explains is nil,
	// the cause has no symptom yet, and its text is added to the cluster's problems.
	explains func(symptom) bool
}

// symptom is a problem of a node, or of the whole cluster.
type symptom struct {
	node string // an id, or wholeCluster
	problem.Problem
}

// wholeCluster takes the place of a node's id for the problems that belong to no node.
const wholeCluster = ""

// The codes of the problems that the status finds itself. They never leave this node. Package problem has the codes of what a
// node reports about itself.
const (
	// Problems of the whole cluster.
	codeNotFormed     problem.Code = "not_formed"
	codeNoLeader      problem.Code = "no_leader"
	codeNoMajority    problem.Code = "no_majority"
	codeNoMember      problem.Code = "no_member"     // the roster lists a node that is not a member
	codeOtherCluster  problem.Code = "other_cluster" // two clusters serve
	codeSharesLost    problem.Code = "shares_lost"
	codeSharesSilent  problem.Code = "shares_silent"          // the shares of Problem.Nodes are out of reach
	codeSharesStandIn problem.Code = "shares_silent.stand_in" // a stand-in still has some of those shares

	// Problems of a node.
	codeNoAnswer    problem.Code = "no_answer"
	codeBehind      problem.Code = "behind"
	codeSnapshot    problem.Code = "behind.snapshot" // it waits for a snapshot
	codeUnreached   problem.Code = "unreached"       // it gets no answer from Problem.Nodes
	codeOtherLeader problem.Code = "other_leader"
	codeUnseen      problem.Code = "unseen" // gossip does not see it
	codeNoRoster    problem.Code = "no_roster"
	codeNoShare     problem.Code = "no_share"
)

// needsLeader reports whether the symptom appears whenever a node does not follow a leader, whatever the reason.
func (s symptom) needsLeader() bool {
	return s.Is(codeNoLeader, codeNoMajority, codeNoMember, codeSharesStandIn, codeBehind, codeOtherLeader, codeNoRoster, codeNoShare,
		problem.Cluster, problem.Leader, problem.Fresh, problem.Horizon, problem.Roster, problem.Starting, problem.StandIn, problem.Issuers)
}

// of reports whether the symptom is a problem of the node, and has one of the codes.
func (s symptom) of(n *adminapi.NodeStatus, codes ...problem.Code) bool {
	return s.node == n.ID && s.Is(codes...)
}

// followsStall reports whether a symptom is to be expected if the node does not follow the leader. The answering node then also
// misjudges the cluster.
func (v survey) followsStall(s symptom, id string) bool {
	return cmp.Or(s.node, v.AnsweredBy) == id && s.needsLeader()
}

// followsSilence reports whether a symptom is to be expected if the node sends no gossip.
func (v survey) followsSilence(s symptom, id string) bool {
	switch {
	case s.node == id:
		return s.Is(codeUnseen)
	case s.node != wholeCluster:
		return s.IsAbout(problem.Gossip, id)
	}
	return s.IsAbout(codeSharesSilent, id)
}

// diagnose sets Problems, Causes and Advice. Every problem is either explained by a cause or becomes one, so none is hidden.
func (v survey) diagnose() {
	var causes []cause
	for _, find := range finders {
		causes = append(causes, find(v)...)
	}
	causes = append(causes, v.unsettledNodes(causes)...)
	for _, s := range v.unexplained(causes) {
		causes = append(causes, v.causeOf(s))
	}
	v.Problems = append(v.Problems, v.problems[wholeCluster].Texts()...)
	for i := range v.Nodes {
		n := &v.Nodes[i]
		n.Problems = append(n.Problems, v.problems[n.ID].Texts()...)
	}
	v.Causes, v.Advice = []string{}, []string{}
	for _, c := range causes {
		v.Causes = append(v.Causes, c.text)
		if c.explains == nil {
			v.Problems = append(v.Problems, c.text)
		}
		v.Advice = distinct.Append(v.Advice, c.advice...)
	}
	v.Advice = append(v.Advice, v.precautions()...)
}

// unexplained returns the symptoms that none of the causes explains.
func (v survey) unexplained(causes []cause) (list []symptom) {
	for _, p := range v.problems[wholeCluster] {
		list = append(list, symptom{wholeCluster, p})
	}
	for _, n := range v.Nodes {
		for _, p := range v.problems[n.ID] {
			list = append(list, symptom{n.ID, p})
		}
	}
	return slices.DeleteFunc(list, func(s symptom) bool {
		return slices.ContainsFunc(causes, func(c cause) bool { return c.explains != nil && c.explains(s) })
	})
}

// causeOf makes a symptom a cause, because no other cause is known for it.
func (v survey) causeOf(s symptom) cause {
	c := cause{text: s.Text, explains: func(other symptom) bool { return other.node == s.node && other.Code == s.Code }}
	if n := v.node(s.node); n != nil {
		c.text = about(n, s.Text)
		c.advice = []string{`after a start or an election, such problems end within seconds; if they stay, see "A check fails" in docs/operate/runbook.md`}
	}
	return c
}

// unsettledNodes returns one cause for each node that does not follow the leader yet, if the known causes give no reason. That is
// normal for some seconds after its start.
func (v survey) unsettledNodes(known []cause) (causes []cause) {
	var listed []string
	for _, first := range v.unexplained(known) {
		id := first.node
		if id == wholeCluster || !first.needsLeader() || slices.Contains(listed, id) {
			continue
		}
		listed = append(listed, id)
		c, starts := v.causeOf(first), v.starting(v.node(id))
		c.explains = func(s symptom) bool {
			if starts && v.followsSilence(s, id) {
				return true
			}
			return v.followsStall(s, id)
		}
		causes = append(causes, c)
	}
	return causes
}

// about returns a line of the status about one node.
func about(n *adminapi.NodeStatus, text string) string {
	return n.ID + " (" + cmp.Or(n.Name, "-") + "): " + text
}
