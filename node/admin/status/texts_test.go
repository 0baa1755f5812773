package status

import (
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"sluice/node/cluster/problem"
)

// What nodes report about themselves. The texts are those of release 0.7.0, so they stay even if today's texts change.
var (
	catchingUp       = own(problem.Cluster, "cluster: catching up, and waiting for its vote if it is due one")
	diskFull         = own(problem.Storage, "storage: not ready for writes: 12 MiB free on the volume of raft, less than storage.critical_free_bytes and _percent (256 MiB): this node takes no entries")
	diskSlow         = own(problem.SlowDisk, "storage: the raft log's disk is slow: many writes take 400ms, and no majority is much faster: writes and draws from quotas can fail")
	diskStalled      = own(problem.SlowDisk, "storage: not ready for writes: the state's disk has not answered for 10.3s")
	differs          = own(problem.Contents, "contents: its data differs from another voter's, and no majority shows which is right: it still serves")
	noLeader         = own(problem.Leader, "leader: no leader known")
	stale            = own(problem.Fresh, "fresh: state may be older than 5s")
	unconfirmed      = own(problem.Unconfirmed, "fresh: state never confirmed by a leader: context deadline exceeded")
	horizonPassed    = own(problem.Horizon, "horizon: the horizon has passed")
	notInRoster      = own(problem.Roster, "roster: this node is not in the roster")
	notOpen          = own(problem.Starting, "limiter: not open yet")
	markFailing      = own(problem.MarkFailing, "limiter: its mark cannot be written")
	leaving          = own(problem.Leaving, "limiter: this node leaves the cluster")
	standIn          = own(problem.StandIn, "limiter: a stand-in has this node's shares")
	clockJumped      = own(problem.ClockMoved, "limiter: the clock has moved on or jumped, and its mark is being written")
	clockWasAhead    = own(problem.ClockMoved, "limiter: this node's clock was ahead, and limits were counted there: it decides again at 2026-01-02T03:04:05Z")
	tableFull        = own("limiter", "limiter: no capacity for some buckets (1000 live, limits.max_buckets is 1000): they share 3 cells")
	clockOff         = own(problem.Clock, "clock: clock is 3s off the cluster's")
	settingsConflict = own(problem.Settings, "settings: version 1 runs, because version 2 conflicts with this node's configuration: unknown key")
	wrongFile        = own(problem.Configuration, "configuration: the last reload failed: the node's log says why")
	stopping         = own(problem.Stopping, "draining: going down")
	novel            = own("novel", "novel: trouble")
)

func own(code problem.Code, text string) problem.Problem {
	return problem.Problem{Code: code, Text: text}
}

// idPrefix begins the ids in a real text. These tests leave it out everywhere else.
const idPrefix = "nod_"

func unheard(ids ...string) problem.Problem {
	text := "gossip: nothing heard from " + idPrefix + strings.Join(ids, " for 3s, "+idPrefix) + " for 3s"
	return problem.Problem{Code: problem.Gossip, Text: text, Nodes: ids}
}

// say adds problems that a node reports about itself.
func (v survey) say(id string, problems ...problem.Problem) {
	v.problems[id] = append(v.problems[id], problems...)
	v.observe(id, func(o *observed) { o.Reply.Problems = append(o.Reply.Problems, problems...) })
}

// scramble makes every problem's text unreadable. The result restores the texts in a line.
func (v survey) scramble() *strings.Replacer {
	var pairs []string
	for _, list := range v.problems {
		for i, p := range list {
			list[i].Text = "<" + hex.EncodeToString([]byte(p.Text)) + ">"
			pairs = append(pairs, list[i].Text, p.Text)
		}
	}
	return strings.NewReplacer(pairs...)
}

// diagnosed returns the status of a cluster in trouble. It checks that the codes alone give the same.
func diagnosed(t *testing.T, name string, voters int, trouble func(survey)) survey {
	t.Helper()
	want, scrambled := soundSurvey(voters), soundSurvey(voters)
	trouble(want)
	trouble(scrambled)
	restore := scrambled.scramble()
	lines := func(v survey) string {
		v.countSpare()
		v.diagnose()
		return restore.Replace(strings.Join(slices.Concat(v.Causes, v.Advice), "\n"))
	}
	if got, wantLines := lines(scrambled), lines(want); got != wantLines {
		t.Errorf("%s, with other texts: the causes and the advice are\n%s\nwant\n%s", name, got, wantLines)
	}
	if scrambled.MayFail != want.MayFail {
		t.Errorf("%s, with other texts: %d voters may fail, want %d", name, scrambled.MayFail, want.MayFail)
	}
	return want
}
