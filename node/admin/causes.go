package admin

import (
	"cmp"
	"slices"
	"strings"

	"sluice/node/adminapi"
	"sluice/node/limits/rates"
	"sluice/node/peer"
)

// finders lists everything that the status looks for, the worst first. To add a cause, write a function that returns it, and put
// that function at its rank.
var finders = []func(survey) []cause{
	survey.notFormed,
	survey.otherClusters,
	survey.noMajority,
	survey.noLeader,
	survey.differingContents,
	survey.silentNodes,
	survey.failingDisks,
	survey.wrongClocks,
	survey.cutLinks,
	survey.silentUpstreams,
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

// symptom is an element of the problems of a node, or of the cluster's problems if node is "".
type symptom struct{ node, text string }

// The beginnings of some problems. Those that a node reports about itself begin with the name of a health check.
const (
	textNotFormed   = "not formed yet"
	textNoLeader    = "no leader is known"
	textSnapshot    = "waits for a snapshot"
	textUnreached   = "gets no answer from"
	textOtherLeader = "believes that"
	textUnseen      = "is not seen by gossip"
	textNoRoster    = "is not in the roster"
	textAway        = "limiter: a stand-in has"
	textNoShare     = "has no base share"
)

// The ends of other such problems.
const (
	textBehind     = "entries behind"
	textNoMajority = "voters answer: no majority"
	textNoMember   = "is in the roster but is not a member: its share is unused until the next roster takes effect"
)

func (s symptom) begins(prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(s.text, prefix) })
}

// needsLeader reports whether the symptom appears whenever a node does not follow a leader, whatever the reason.
func (s symptom) needsLeader() bool {
	return s.begins(textNoLeader, textSnapshot, textOtherLeader, textNoRoster, textNoShare, "cluster: ", "leader: ", "fresh: ", "horizon: ",
		"roster: ", "limiter: "+peer.ProblemNotOpen, textAway) || strings.Contains(s.text, rates.StandInText) ||
		strings.HasSuffix(s.text, textBehind) || strings.HasSuffix(s.text, textNoMajority) || strings.HasSuffix(s.text, textNoMember)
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
		return s.begins(textUnseen)
	case s.node != "":
		return s.begins("gossip: ") && strings.Contains(s.text, id)
	}
	return slices.ContainsFunc(v.unreachableShares(id), func(f adminapi.Shortfall) bool { return f.Detail == s.text })
}

// diagnose sets Causes and Advice. Every problem is either explained by a cause or becomes one, so none is hidden.
func (v survey) diagnose() {
	var causes []cause
	for _, find := range finders {
		causes = append(causes, find(v)...)
	}
	causes = append(causes, v.unsettledNodes(causes)...)
	for _, s := range v.unexplained(causes) {
		causes = append(causes, v.causeOf(s))
	}
	v.Causes, v.Advice = []string{}, []string{}
	for _, c := range causes {
		v.Causes = append(v.Causes, c.text)
		if c.explains == nil {
			v.Problems = append(v.Problems, c.text)
		}
		for _, line := range c.advice {
			if !slices.Contains(v.Advice, line) {
				v.Advice = append(v.Advice, line)
			}
		}
	}
	v.Advice = append(v.Advice, v.precautions()...)
}

// unexplained returns the symptoms that none of the causes explains.
func (v survey) unexplained(causes []cause) (list []symptom) {
	for _, text := range v.Problems {
		list = append(list, symptom{text: text})
	}
	for _, n := range v.Nodes {
		for _, text := range n.Problems {
			list = append(list, symptom{n.ID, text})
		}
	}
	return slices.DeleteFunc(list, func(s symptom) bool {
		return slices.ContainsFunc(causes, func(c cause) bool { return c.explains != nil && c.explains(s) })
	})
}

// causeOf makes a symptom a cause, because no other cause is known for it.
func (v survey) causeOf(s symptom) cause {
	c := cause{text: s.text, explains: func(other symptom) bool { return other == s }}
	if n := v.node(s.node); n != nil {
		c.text = about(n, s.text)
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
		if id == "" || !first.needsLeader() || slices.Contains(listed, id) {
			continue
		}
		listed = append(listed, id)
		c, starts := v.causeOf(first), starting(v.node(id))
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
