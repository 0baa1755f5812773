package admin

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/peer"
)

func TestClusterStatus_OneLineForEachCause(t *testing.T) {
	t.Parallel()
	shortfall := func(v survey, cause, limit string, ids ...string) {
		f := adminapi.Shortfall{RatePart: adminapi.RatePart{Limits: []string{limit}, Percent: 34}, Cause: cause, Nodes: ids, Detail: cause + " " + limit}
		v.Shortfalls = append(v.Shortfalls, f)
		v.Problems = append(v.Problems, f.Detail)
	}
	kill := func(v survey, ids ...string) {
		for _, id := range ids {
			v.silence(id, errors.New("refused"), false)
		}
		for _, n := range v.nodes(func(n *adminapi.NodeStatus) bool { return n.Alive }) {
			v.say(n.ID, "gossip: "+strings.Join(ids, ", "))
		}
		shortfall(v, adminapi.CauseSilent, "limits.user", ids...)
	}
	stall := func(v survey, ids ...string) {
		for _, id := range ids {
			v.observe(id, func(o *observed) { o.Reply.LeaderID = "" })
			v.node(id).Problems = append(v.node(id).Problems, "leader: no leader known", "fresh: state may be older than 5s", "horizon: the horizon has passed")
			if id == v.AnsweredBy {
				v.Leader = ""
				v.Problems = append(v.Problems, textNoLeader)
			}
		}
	}
	full := func(v survey, id string) {
		v.observe(id, func(o *observed) { o.Reply.Storage = peer.SpaceCritical })
		v.say(id, "storage: full")
	}
	cut := func(v survey, a string, others ...string) {
		reached := map[string]bool{}
		for _, id := range others {
			reached[id] = false
			v.say(a, textUnreached+" "+id)
		}
		v.observe(a, func(o *observed) { o.Links.Reached = reached })
	}
	for _, test := range []struct {
		name    string
		voters  int
		trouble func(v survey)
		want    []string // parts of the lines
	}{
		{"sound", 3, func(survey) {}, nil},
		{"not formed", 0, func(v survey) { v.Problems = []string{textNotFormed, "x " + textNoMember} }, []string{textNotFormed}},
		{"a dead node", 3, func(v survey) { kill(v, "c") }, []string{"c (-): does not answer: refused; up to 34 % of limits.user is out of reach"}},
		{"two dead nodes", 5, func(v survey) { kill(v, "c", "d") }, []string{"2 nodes do not answer: c, d"}},
		{"a lost majority", 5, func(v survey) { kill(v, "c", "d", "e"); stall(v, "a", "b") }, []string{"2 of 5 voters answer: no majority; no answer from c, d, e"}},
		{"a lost majority, and a wrong clock", 3, func(v survey) { v.say("a", "clock: off"); kill(v, "b", "c"); stall(v, "a") }, []string{"no majority", "a (-): clock: off"}},
		{"a dead node, and more", 5, func(v survey) {
			v.say("a", "configuration: wrong")
			v.say("a", "limiter: no room for some buckets")
			v.Webhooks = []adminapi.Webhook{{Name: "w", Problem: "EOF"}}
			shortfall(v, adminapi.CauseLost, "plans.pro", "x")
			shortfall(v, adminapi.CauseLost, "plans.free", "y")
			full(v, "b")
			kill(v, "c")
		}, []string{"c (-): does not answer", "b (-): storage", "plans.free is lost until the open windows end: the cluster does not know what x, y spent", "webhook w", "configuration: wrong", "no room"}},
		{"a dead node, and a node that is stale", 5, func(v survey) { kill(v, "c"); v.say("b", "fresh: old"); v.say("b", "horizon: passed") }, []string{"c (-): does not", "b (-): fresh"}},
		{"a dead node, and cut gossip", 5, func(v survey) { kill(v, "c"); v.node("b").Problems = []string{"gossip: c, d"} }, []string{"c (-): does not", "b (-): exchanges no gossip with d"}},
		{"a node's data differs, and another is dead", 5, func(v survey) {
			kill(v, "c")
			v.observe("b", func(o *observed) { o.Reply.Diverged = true })
			v.say("b", "contents: differs")
		}, []string{"b (-): contents: differs", "c (-): does not"}},
		{"all data differs", 2, func(v survey) { v.say("a", "contents: differs"); v.say("b", "contents: differs") }, []string{"no majority agrees with a, b"}},
		{"an election", 3, func(v survey) { stall(v, "a", "b", "c") }, []string{textNoLeader}},
		{"full disks prevent an election", 3, func(v survey) { stall(v, "a", "b", "c"); full(v, "b"); full(v, "c") }, []string{"b (-): storage", "c (-): storage"}},
		{"a full disk does not", 3, func(v survey) { stall(v, "a", "b", "c"); full(v, "c") }, []string{textNoLeader, "c (-): storage"}},
		{"a node reaches no peer", 5, func(v survey) { cut(v, "e", "a", "b", "c", "d"); stall(v, "e") }, []string{"e (-): has no peer connection with a, b, c, d"}},
		{"two cut links", 5, func(v survey) { cut(v, "b", "c"); cut(v, "d", "e") }, []string{"b (-): has no peer connection with c", "d (-): has no peer connection with e"}},
		{"the asked node hears no gossip", 3, func(v survey) {
			v.say("a", "gossip: b, c")
			for _, id := range []string{"b", "c"} {
				v.say(id, textUnseen)
				v.say(id, "gossip: a")
				v.node(id).GossipTried = id + ":7101"
			}
		}, []string{"a (-): exchanges no gossip with b, c"}},
		{"a node starts", 3, func(v survey) {
			v.say("c", "fresh: never confirmed")
			v.say("c", "limiter: "+peer.ProblemNotOpen)
			v.say("b", "gossip: c")
			shortfall(v, adminapi.CauseSilent, "limits.user", "c")
		}, []string{"c (-): fresh"}},
		{"a check of a later release", 3, func(v survey) { kill(v, "b", "c"); stall(v, "a"); v.say("a", "novel: trouble") }, []string{"no majority", "a (-): novel: trouble"}},
	} {
		v := soundSurvey(test.voters)
		test.trouble(v)
		v.diagnose()
		if !slices.EqualFunc(v.Causes, test.want, strings.Contains) {
			t.Errorf("%s: got the causes %q, want %q", test.name, v.Causes, test.want)
		}
	}
}
