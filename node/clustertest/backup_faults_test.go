package clustertest_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/authapi/web"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/backup/recovery"
	"sluice/node/base/tomlfile"
	"sluice/node/cluster/consensus"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// restorable is a cluster with a backup. The user bert is newer than that.
type restorable struct {
	*hookedCluster
	backup []byte
	query  string
}

func withBackup(c *hookedCluster, users int) restorable {
	m := c.Members[c.Leader()]
	nodetest.MustRegister(c.t, m.Node, "anna")
	if words := send("POST", nodetest.AdminURL(m)+"/import", "", usersToImport(users)); !strings.HasPrefix(words, "200") {
		c.t.Fatal(words)
	}
	r := restorable{c, nodetest.TakeBackup(c.t, m, ""), "?replace=" + m.Node.Health()[0].Detail}
	nodetest.MustRegister(c.t, m.Node, "bert")
	return r
}

func (r restorable) restore(m *nodetest.Member) string {
	return send("POST", nodetest.AdminURL(m)+"/restore"+r.query, "", r.backup)
}

// wantRestored checks that all running members have the backup and its audit event, or neither.
func (r restorable) wantRestored(want bool) {
	r.t.Helper()
	for i, m := range r.Members {
		if m.Node == nil {
			continue
		}
		replaced, audited := !shows(r.t, m, "/users/bert", "usr_bert"), shows(r.t, m, "/audit?event=cluster.restored", "cluster.restored")
		if replaced != want || audited != want {
			r.t.Errorf("member %d has the backup: %t, and its event: %t, want %t", i, replaced, audited, want)
		}
	}
}

// hasParts reports whether a member's log has a part of a backup after its first entry.
func (r restorable) hasParts(member int) bool {
	stored, _ := r.logs.Load(member)
	log := stored.(consensus.LogStore)
	first, _ := log.FirstIndex()
	last, _ := log.LastIndex()
	for entry := new(raft.Log); last > first && log.GetLog(last, entry) == nil; last-- {
		if hasCommand([]*raft.Log{entry}, state.TypeStatePart) {
			return true
		}
	}
	return false
}

func (r restorable) waitPartsFreed() {
	r.t.Helper()
	nodetest.WaitFor(r.t, "logs without parts", func() error {
		for i, m := range r.Members {
			if m.Node != nil && r.hasParts(i) {
				return fmt.Errorf("member %d has some", i)
			}
		}
		return nil
	})
}

func wantWords(t *testing.T, words string, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(words, text) {
			t.Errorf("got %s, want %q in it", words, text)
		}
	}
}

func TestRestore_LosesItsLeader_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for name, test := range map[string]struct {
		command           uint16
		stored, recovered bool
		words             string
		restored          bool
	}{
		"a part is lost":                 {state.TypeStatePart, false, false, web.NothingChanged, false},
		"a part is committed":            {state.TypeStatePart, true, false, web.NothingChanged, false},
		"the switch is lost":             {state.TypeSwitchState, false, false, web.OutcomeUnknown, false},
		"the switch is committed":        {state.TypeSwitchState, true, false, web.OutcomeUnknown, true},
		"a recovery that finds a part":   {state.TypeStatePart, true, true, web.NothingChanged, false},
		"a recovery that finds a switch": {state.TypeSwitchState, true, true, web.OutcomeUnknown, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := withBackup(startHooked(t, 3, state.Level), 600)
			leader, words := r.loseLeader(test.command, test.stored, r.restore)
			wantWords(t, words, test.words)
			if survivor := (leader + 1) % 3; test.recovered {
				if _, err := recovery.Recover(t.Context(), r.Members[survivor].Config, recovery.Options{Apply: true, Logger: slog.New(slog.DiscardHandler)}); err != nil {
					t.Fatal(err)
				}
				r.Start(survivor)
			} else {
				r.startLast(leader)
			}
			r.WaitReady()
			r.wantRestored(test.restored)
			r.waitPartsFreed()
		})
	}
}

// A leader that is cut off has more parts than the others. They free theirs, and it must still follow them without a restart.
func TestRestore_FormerLeaderFollows_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	r := withBackup(startHooked(t, 3, state.Level), 600)
	leader, _ := r.loseLeader(state.TypeStatePart, true, r.restore)
	appendUncommitted(t, r.Members[leader], 1000)
	r.Start((leader + 1) % 3)
	r.Start((leader + 2) % 3)
	r.Leader()
	r.waitPartsFreed()
	r.Start(leader)
	r.WaitReady()
	r.wantRestored(false)
}

func TestRestore_TellsOfARaisedLevel_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for name, test := range map[string]struct {
		command uint16
		words   []string
	}{
		"during the rise": {state.TypeRaiseLevel, []string{web.OutcomeUnknown}},
		"after the rise":  {state.TypeStatePart, []string{fmt.Sprint("level=", state.Level), "only the cluster's level was raised"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := withBackup(startHooked(t, 3, state.Floor), 1)
			r.backup = withBackup(startHooked(t, 1, state.Level), 1).backup
			r.level.Store(state.Level)
			for i := range r.Members {
				r.Stop(i)
			}
			r.startLast(0)
			r.WaitReady()
			leader, words := r.loseLeader(test.command, true, r.restore)
			wantWords(t, words, test.words...)
			r.startLast(leader)
			r.wantRestored(false)
			if level := r.Members[leader].Node.State().Level(); level != state.Level || strings.Contains(words, web.NothingChanged) {
				t.Errorf("the level is %d after %s, want %d, and no denial", level, words, state.Level)
			}
		})
	}
}

func TestRestore_FailsIfTheMembersChange_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	r := withBackup(startHooked(t, 3, state.Level), 6000) // more parts than may be uncommitted
	leader, gone := r.Leader(), r.Followers()[0]
	removal := adminapi.RemoveNode{Node: r.Members[gone].Node.ID(), Force: true}
	r.Stop(gone)
	sending, changed := make(chan struct{}), make(chan struct{})
	noteSending, noteChanged := sync.OnceFunc(func() { close(sending) }), sync.OnceFunc(func() { close(changed) })
	defer noteChanged()
	r.setHook(func(member int, entries []*raft.Log, store func() error) error {
		if member == leader && entries[0].Type == raft.LogConfiguration {
			noteChanged()
		}
		if member != leader && hasCommand(entries, state.TypeStatePart) {
			noteSending()
			<-changed
		}
		return store()
	})
	answer := make(chan string, 1)
	go func() { answer <- r.restore(r.Members[leader]) }()
	await(t, "the first part", sending)
	if err := nodetest.AdminPost(r.Members[leader], "/v1/cluster/remove", removal, new(adminapi.RemovedNode)); err != nil {
		t.Fatal(err)
	}
	wantWords(t, await(t, "the answer", answer), web.NothingChanged, "members have changed")
	r.wantRestored(false)
}

func TestRestore_AtANodeThatCannotLead_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	r := withBackup(startHooked(t, 3, state.Level), 1)
	fourth := r.Add()
	r.Members[fourth].Config.Membership.Voter = false
	r.Start(fourth)
	r.WaitReady()
	wantWords(t, r.restore(r.Members[fourth]), web.NothingChanged, "has not become the leader", "does not vote")
	r.wantRestored(false)
}

func TestRestore_TellsOtherNodesThatItRuns_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	r := withBackup(startHooked(t, 3, state.Level), 600)
	leader, followers := r.Leader(), r.Followers()
	sending, asked := make(chan struct{}), make(chan struct{})
	noteSending, noteAsked := sync.OnceFunc(func() { close(sending) }), sync.OnceFunc(func() { close(asked) })
	defer noteAsked()
	r.setHook(func(member int, entries []*raft.Log, store func() error) error {
		if member != leader && hasCommand(entries, state.TypeStatePart) {
			noteSending()
			<-asked
		}
		return store()
	})
	answer := make(chan string, 1)
	go func() { answer <- r.restore(r.Members[leader]) }()
	await(t, "the first part", sending)
	wantWords(t, r.restore(r.Members[followers[0]]), "is being restored")
	noteAsked()
	wantWords(t, await(t, "the answer", answer), "200 ")
}

// While no snapshot can be written, the parts stay in the logs, and a new node builds the restored state from them.
func TestRestore_IsReplayedByANodeThatJoins_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	r := withBackup(startHooked(t, 2, state.Level, func(cfg *config.Config) {
		cfg.OnFailure, cfg.Raft.SnapshotInterval = "serve", tomlfile.Duration(nodetest.Stall)
	}), 600)
	var folders []string
	for _, m := range r.Members {
		folder := filepath.Join(m.Dir, "raft", "snapshots")
		if err := errors.Join(os.Remove(folder), os.WriteFile(folder, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		folders = append(folders, folder)
	}
	wantWords(t, r.restore(r.Members[0]), "200 ")
	r.Start(r.Add())
	r.WaitReady()
	r.wantRestored(true)
	if !r.hasParts(0) || !r.hasParts(1) {
		t.Error("the parts are gone without a snapshot")
	}
	for _, folder := range folders {
		if err := errors.Join(os.Remove(folder), os.Mkdir(folder, 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	r.waitPartsFreed()
}

func TestRestore_NeedsRoomOnAMajority_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const critical = 256 << 20
	r := withBackup(startHooked(t, 3, state.Level, func(cfg *config.Config) { cfg.Storage.LowFreeBytes = critical }), 600)
	leader, followers := r.Leader(), r.Followers()
	leave := func(backups int64, members ...int) {
		for _, i := range members {
			free := critical + backups*int64(len(r.backup))
			r.spaces[i].Store(free)
			nodetest.WaitFor(t, "the node to measure its disk", func() error {
				if got := nodetest.Metric(t, r.Members[i].Node, `sluice_storage_free_bytes{volume="state"}`); got != float64(free) {
					return fmt.Errorf("it has %v", got)
				}
				return nil
			})
		}
	}
	leave(2, followers...)
	wantWords(t, r.restore(r.Members[leader]), web.NothingChanged, "of disk space", "docs/operate/backup.md")
	leave(4, followers...)
	leave(2, leader)
	wantWords(t, r.restore(r.Members[leader]), web.NothingChanged, r.Members[leader].Node.ID())
	r.wantRestored(false)
	if r.hasParts(leader) {
		t.Error("a refused restore has written to the log")
	}
	leave(4, leader)
	leave(2, followers[0])
	wantWords(t, r.restore(r.Members[leader]), "200 ")
	r.wantRestored(true)
	r.waitPartsFreed()

	// A single member needs less, and the others can join again.
	nodetest.MustRegister(t, r.Members[leader].Node, "bert")
	for _, i := range followers {
		if err := nodetest.AdminPost(r.Members[leader], "/v1/cluster/remove", adminapi.RemoveNode{Node: r.Members[i].Node.ID()}, new(adminapi.RemovedNode)); err != nil {
			t.Fatal(err)
		}
		r.Stop(i)
	}
	for _, backups := range []int64{0, 1} { // too little for the upload, and for the new database
		leave(backups, leader)
		wantWords(t, r.restore(r.Members[leader]), web.NothingChanged, "of disk space on this node")
	}
	leave(3, leader)
	wantWords(t, r.restore(r.Members[leader]), "200 ")
	r.Start(r.Add())
	r.WaitReady()
	r.wantRestored(true)
}

func TestRestore_ReportsItsStepsOnRequest_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	r := withBackup(startHooked(t, 2, state.Level), 600)
	var steps []string
	trace := &httptrace.ClientTrace{Got1xxResponse: func(_ int, header textproto.MIMEHeader) error {
		steps = append(steps, header.Get(adminapi.ProgressHeader))
		return nil
	}}
	url := nodetest.AdminURL(r.Members[0]) + "/restore" + r.query
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(nodetest.Context(t), trace), "POST", url, bytes.NewReader(r.backup))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/octet-stream")
	req.Header.Set(adminapi.ProgressHeader, "1")
	res, err := nodetest.Operator.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	end := []string{"sending the backup to the nodes, 100%", "switching to the backup"}
	if res.StatusCode != http.StatusOK || len(steps) < 5 || !slices.Equal(steps[len(steps)-2:], end) {
		t.Errorf("got %d after %q, want 200 after several steps and %q", res.StatusCode, steps, end)
	}
}
