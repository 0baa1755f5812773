package status

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/problem"
)

func TestClusterStatus_OneLineForEachCause(t *testing.T) {
	t.Parallel()
	shortfall := func(v survey, cause, limit string, ids ...string) {
		f := adminapi.Shortfall{RatePart: adminapi.RatePart{Limits: []string{limit}, Percent: 34}, Cause: cause, Nodes: ids, Detail: cause + " " + limit}
		v.Shortfalls = append(v.Shortfalls, f)
		code := codeSharesSilent
		if cause == adminapi.CauseLost {
			code = codeSharesLost
		}
		v.report(wholeCluster, code, f.Detail, ids...)
	}
	kill := func(v survey, ids ...string) {
		for _, id := range ids {
			v.silence(id, errors.New("refused"), false)
		}
		for _, n := range v.nodes(func(n *adminapi.NodeStatus) bool { return n.Alive }) {
			v.say(n.ID, unheard(ids...))
		}
		shortfall(v, adminapi.CauseSilent, "limits.user", ids...)
	}
	stall := func(v survey, ids ...string) {
		for _, id := range ids {
			v.observe(id, func(o *observed) { o.Reply.LeaderID = "" })
			v.say(id, noLeader, stale, horizonPassed)
			if id == v.AnsweredBy {
				v.Leader = ""
				v.report(wholeCluster, codeNoLeader, "no leader is known")
			}
		}
	}
	full := func(v survey, id string) {
		v.observe(id, func(o *observed) { o.Reply.Storage = peer.SpaceCritical })
		v.say(id, diskFull)
	}
	cut := func(v survey, a string, others ...string) {
		reached := map[string]bool{}
		for _, id := range others {
			reached[id] = false
			v.report(a, codeUnreached, "gets no answer from "+id, id)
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
		{"not formed", 0, func(v survey) {
			v.report(wholeCluster, codeNotFormed, "not formed yet")
			v.report(wholeCluster, codeNoMember, "x is in the roster but is not a member")
		}, []string{"not formed yet"}},
		{"a dead node", 3, func(v survey) { kill(v, "c") }, []string{"c (-): does not answer: refused; up to 34 % of limits.user is unreachable"}},
		{"two dead nodes", 5, func(v survey) { kill(v, "c", "d") }, []string{"2 nodes do not answer: c, d"}},
		{"a lost majority", 5, func(v survey) { kill(v, "c", "d", "e"); stall(v, "a", "b") }, []string{"2 of 5 voters answer: no majority; no answer from c, d, e"}},
		{"a lost majority, and a wrong clock", 3, func(v survey) { v.say("a", clockOff); kill(v, "b", "c"); stall(v, "a") }, []string{"no majority", "a (-): clock: "}},
		{"a dead node, and more", 5, func(v survey) {
			v.say("a", wrongFile)
			v.say("a", tableFull)
			v.Webhooks = []adminapi.Webhook{{Name: "w", Problem: "EOF"}}
			shortfall(v, adminapi.CauseLost, "plans.pro", "x")
			shortfall(v, adminapi.CauseLost, "plans.free", "y")
			full(v, "b")
			kill(v, "c")
		}, []string{"c (-): does not answer", "b (-): storage", "plans.free is lost until the open windows end: the cluster does not know what x, y spent", "webhook w", "a (-): configuration: ", "no capacity"}},
		{"a dead node, and a node that is stale", 5, func(v survey) { kill(v, "c"); v.say("b", stale); v.say("b", horizonPassed) }, []string{"c (-): does not", "b (-): fresh"}},
		{"a dead node, and cut gossip", 5, func(v survey) { kill(v, "c"); v.problems["b"] = problem.List{unheard("c", "d")} }, []string{"c (-): does not", "b (-): exchanges no gossip with d"}},
		{"a node's data differs, and another is dead", 5, func(v survey) {
			kill(v, "c")
			v.observe("b", func(o *observed) { o.Reply.Diverged = true })
			v.say("b", differs)
		}, []string{"b (-): contents: its data differs", "c (-): does not"}},
		{"all data differs", 2, func(v survey) { v.say("a", differs); v.say("b", differs) }, []string{"no majority agrees with a, b"}},
		{"an election", 3, func(v survey) { stall(v, "a", "b", "c") }, []string{"no leader is known"}},
		{"full disks prevent an election", 3, func(v survey) { stall(v, "a", "b", "c"); full(v, "b"); full(v, "c") }, []string{"b (-): storage", "c (-): storage"}},
		{"a full disk does not", 3, func(v survey) { stall(v, "a", "b", "c"); full(v, "c") }, []string{"no leader is known", "c (-): storage"}},
		{"a node reaches no peer", 5, func(v survey) { cut(v, "e", "a", "b", "c", "d"); stall(v, "e") }, []string{"e (-): has no peer connection with a, b, c, d"}},
		{"two cut links", 5, func(v survey) { cut(v, "b", "c"); cut(v, "d", "e") }, []string{"b (-): has no peer connection with c", "d (-): has no peer connection with e"}},
		{"the asked node hears no gossip", 3, func(v survey) {
			v.say("a", unheard("b", "c"))
			for _, id := range []string{"b", "c"} {
				v.report(id, codeUnseen, "is not seen by gossip")
				v.say(id, unheard("a"))
				v.node(id).GossipTried = id + ":7101"
			}
		}, []string{"a (-): exchanges no gossip with b, c"}},
		{"a node starts", 3, func(v survey) {
			v.say("c", unconfirmed)
			v.say("c", notOpen)
			v.say("b", unheard("c"))
			shortfall(v, adminapi.CauseSilent, "limits.user", "c")
		}, []string{"c (-): fresh"}},
		{"a node joins", 3, func(v survey) { v.say("c", catchingUp, notInRoster) }, []string{"c (-): cluster"}},
		{"a node waits for its stand-in", 3, func(v survey) {
			v.say("c", standIn)
			v.say("b", unheard("c"))
			v.report(wholeCluster, codeSharesStandIn, "a stand-in still has the shares of c", "c")
		}, []string{"c (-): limiter: a stand-in"}},
		{"a full disk stops the limiter", 3, func(v survey) { full(v, "c"); v.say("c", markFailing) }, []string{"c (-): storage"}},
		{"a full disk does not fill a table", 3, func(v survey) { full(v, "c"); v.say("c", tableFull) }, []string{"c (-): storage", "no capacity"}},
		{"a clock has jumped", 3, func(v survey) { v.say("c", clockOff, clockJumped, horizonPassed) }, []string{"c (-): clock"}},
		{"a clock was ahead", 3, func(v survey) { v.say("c", clockOff, clockWasAhead) }, []string{"c (-): clock"}},
		{"a node leaves", 3, func(v survey) { v.say("c", leaving, stopping); v.say("b", unheard("c")) }, []string{"c (-): draining"}},
		{"a check of a later release", 3, func(v survey) { kill(v, "b", "c"); stall(v, "a"); v.say("a", novel) }, []string{"no majority", "a (-): novel: trouble"}},
	} {
		v := diagnosed(t, test.name, test.voters, test.trouble)
		if !slices.EqualFunc(v.Causes, test.want, strings.Contains) {
			t.Errorf("%s: got the causes %q, want %q", test.name, v.Causes, test.want)
		}
	}
}
