package status

import (
	"context"
	"errors"
	"strings"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/problem"
)

// soundSurvey returns what a sees of voters a, b, … that follow a and have no problem. They report no links, as in an earlier release.
func soundSurvey(voters int) survey {
	v := survey{ClusterStatus: &adminapi.ClusterStatus{Voters: voters, VotersAnswering: voters, Leader: "a", AnsweredBy: "a"}, seen: map[string]observed{}}
	v.problems = map[string]problem.List{}
	for i := range voters {
		id := string(rune('a' + i))
		v.Nodes = append(v.Nodes, adminapi.NodeStatus{ID: id, Role: "voter", Alive: true, InRoster: true, PeerAddress: id + ":7100", GossipAddress: id + ":7101"})
		v.observe(id, func(o *observed) { o.Reply.LeaderID = "a" })
	}
	return v
}

func (v survey) observe(id string, change func(*observed)) {
	o := v.seen[id]
	change(&o)
	v.seen[id] = o
}

func (v survey) silence(id string, err error, heard bool) {
	v.node(id).Alive = false
	v.problems[id] = nil
	v.report(id, codeNoAnswer, "does not answer: "+err.Error())
	v.report(id, codeUnseen, "is not seen by gossip")
	v.report(id, codeNoRoster, "is not in the roster")
	v.VotersAnswering--
	if v.VotersAnswering == v.majority()-1 {
		v.report(wholeCluster, codeNoMajority, v.noMajorityText())
	}
	v.observe(id, func(o *observed) { *o = observed{heard: heard}; o.Err = err })
}

func TestClusterStatus_Advice(t *testing.T) {
	t.Parallel()
	dead := errors.New("connection refused")
	leaderless := func(v survey, ids ...string) {
		for _, id := range ids {
			v.observe(id, func(o *observed) { o.Reply.LeaderID = "" })
			v.say(id, noLeader)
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
	reaches := func(v survey, from, to string, reached bool) {
		v.observe(from, func(o *observed) { o.Links.Reached = map[string]bool{to: reached} })
	}
	for _, test := range []struct {
		name    string
		voters  int
		trouble func(v survey)
		mayFail int
		want    []string // parts of the lines
	}{
		{"not formed", 0, func(survey) {}, 0, nil},
		{"one", 1, func(survey) {}, 0, nil},
		{"two", 2, func(survey) {}, 0, []string{"two voters"}},
		{"three", 3, func(survey) {}, 1, nil},
		{"four", 4, func(survey) {}, 1, []string{"no more failures than 3 would"}},
		{"five", 5, func(survey) {}, 2, nil},
		{"one of three is down", 3, func(v survey) { v.silence("c", dead, false) }, 0,
			[]string{"c: start it again; if it or its data is permanently lost, run `sluice cluster remove c`, if possible after a new node has joined"}},
		{"a share is lost", 3, func(v survey) { v.Level, v.Shortfalls = 5, []adminapi.Shortfall{{Cause: adminapi.CauseLost}} }, 1,
			[]string{"`sluice limits restore --yes`"}},
		{"a share is lost briefly", 3, func(v survey) { v.Level, v.Shortfalls = 5, []adminapi.Shortfall{{Cause: adminapi.CauseBrief}} }, 1, nil},
		{"down with allowances", 3, func(v survey) { v.silence("c", dead, false); v.node("c").Allowances = 12 }, 0,
			[]string{"Its allowances of 12 quotas are in doubt. Its return gives back what it has not spent; after its removal they count as spent"}},
		{"down during the upgrade of quotas", 3, func(v survey) {
			v.silence("c", dead, false)
			v.observe("c", func(o *observed) { o.awaited = true })
		}, 0, []string{"its old share of each quota is in doubt"}},
		{"two of five are down", 5, func(v survey) { v.silence("b", dead, false); v.silence("c", dead, false); v.node("c").Allowances = 1 }, 0,
			[]string{"`sluice cluster remove NODE`, if possible after a new node has joined. What they hold of quotas is in doubt"}},
		{"two of three are down", 3, func(v survey) { v.silence("b", dead, false); v.silence("c", dead, false); leaderless(v, "a") }, 0,
			[]string{"until 2 of 3 do; if they are permanently lost, `sluice cluster recover`"}},
		{"the asked node is cut off but for gossip", 3, func(v survey) { v.silence("b", dead, true); v.silence("c", dead, true); leaderless(v, "a") }, 0,
			[]string{"b: gossip still reaches it", "c: gossip still reaches it"}},
		{"only the peer port is cut", 3, func(v survey) { v.silence("c", context.DeadlineExceeded, true) }, 0, []string{"reach its peer address, c:7100"}},
		{"another node answers", 3, func(v survey) { v.silence("c", peer.ErrOtherNode, true) }, 0, []string{"start it at another address, or run `sluice cluster remove c`"}},
		{"another cluster answers", 3, func(v survey) { v.silence("c", peer.ErrOtherCluster, false) }, 0, []string{"c: the connection to c:7100 is not trusted"}},
		{"only the asked node misses it", 3, func(v survey) { v.silence("c", dead, true); reaches(v, "b", "c", true) }, 0, []string{"a and c: let them reach each other's peer"}},
		{"followers are cut apart", 3, func(v survey) { reaches(v, "c", "b", false) }, 0, []string{"b and c: let them reach each other's peer addresses, b:7100 and c:7100"}},
		{"cut from the leader", 3, func(v survey) { v.AnsweredBy = "b"; leaderless(v, "c") }, 0, []string{"a and c: let them reach each other's peer"}},
		{"gossip is cut between two", 3, func(v survey) { v.say("b", unheard("c")) }, 1, []string{"b and c: let them reach each other's gossip addresses, b:7101 and c:7101"}},
		{"waits for a snapshot", 3, func(v survey) {
			v.observe("a", func(o *observed) { o.Reply.Applied, o.Reply.Compacted = 90, 50 })
			v.observe("b", func(o *observed) { o.Reply.Applied = 50 })
			v.node("c").Lag = new(uint64(90))
			v.say("c", unconfirmed)
			v.say("b", unheard("c"))
		}, 0, []string{"c: it should catch up once it has the leader's snapshot"}},
		{"unheard until its limiter runs", 3, func(v survey) { v.say("b", unheard("c")); v.say("c", notOpen) }, 1, []string{"A check fails"}},
		{"no leader", 3, func(v survey) { leaderless(v, "a", "b", "c") }, 0, []string{"there is no leader"}},
		{"no leader since disks are full", 1, func(v survey) { leaderless(v, "a"); full(v, "a") }, 0, []string{"a: check its disk"}},
		{"a full disk", 3, func(v survey) { full(v, "c") }, 0, []string{"c: check its disk"}},
		{"a full disk among five", 5, func(v survey) { full(v, "c") }, 1, []string{"c: check its disk"}},
		{"a slow disk", 3, func(v survey) { v.say("c", diskSlow) }, 1, []string{"c: its disk is too slow"}},
		{"a stalled disk", 3, func(v survey) { v.say("c", diskStalled) }, 1, []string{"c: its disk is too slow"}},
		{"conflicting settings", 1, func(v survey) { v.say("a", settingsConflict) }, 0, []string{"a: correct its configuration and restart it"}},
		{"a low disk", 3, func(v survey) { v.observe("c", func(o *observed) { o.Reply.Storage = peer.SpaceLow }) }, 1, nil},
		{"draining", 3, func(v survey) { v.say("c", stopping) }, 0, []string{"c: it is shutting down"}},
		{"stale", 3, func(v survey) { v.say("c", stale) }, 0, []string{"A check fails"}},
		{"a wrong file", 1, func(v survey) { v.say("a", wrongFile) }, 0, []string{"a: correct its configuration and reload it; do not restart"}},
		{"not seen", 3, func(v survey) { v.node("b").GossipTried = "192.0.2.1:7101" }, 1,
			[]string{"b: let all nodes reach 192.0.2.1:7101 by UDP and TCP; if that is not its address, set gossip.advertise"}},
		{"behind", 3, func(v survey) { v.node("b").Lag = new(uint64(9999)) }, 0, []string{"b: it should catch up"}},
	} {
		v := diagnosed(t, test.name, test.voters, test.trouble)
		if v.MayFail != test.mayFail || len(v.Advice) != len(test.want) {
			t.Errorf("%s: %d may fail, advice %q; want %d, %q", test.name, v.MayFail, v.Advice, test.mayFail, test.want)
			continue
		}
		for i, want := range test.want {
			if !strings.Contains(v.Advice[i], want) {
				t.Errorf("%s: advice %q, want %q", test.name, v.Advice[i], want)
			}
		}
	}
}
