package netfault

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/node/datadir"
	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/logstore"
	"sluice/raftfsm/state"
)

// wantEqualContents stops all nodes, and compares their replicated records. It does not rely on the nodes' own comparison.
func (c *campaign) wantEqualContents() {
	dirs := map[string]string{}
	for _, m := range c.members {
		dirs[m.name] = c.disk(m.machine)
		// Only after an orderly stop does another boot ID trust the state.
		c.running[m.machine].cmd.Process.Signal(syscall.SIGTERM)
	}
	for _, m := range c.members {
		c.await(m.name+" has stopped", func() error {
			if c.runs(m) {
				return fmt.Errorf("its log ends with:\n%s", c.logTail(m))
			}
			return nil
		})
	}
	index, byDigest := digests(c.t, dirs)
	if len(byDigest) != 1 {
		c.t.Errorf("the nodes' contents differ at entry %d, want one digest: %v", index, byDigest)
		return
	}
	c.logf("equal contents at entry %d: %v", index, byDigest)
}

// digests returns the names of stopped nodes by the digest of their states, and the log index of those states. dirs has each node's
// data directory. Nodes never stop at the same entry, so it first applies the few entries that only the furthest node has applied.
func digests(t *testing.T, dirs map[string]string) (index uint64, byDigest map[string][]string) {
	names, states := slices.Sorted(maps.Keys(dirs)), map[string]*raftfsm.FSM{}
	for _, name := range names {
		states[name] = fsmtest.Open(t, filepath.Join(dirs[name], datadir.StateDir)).FSM
		if states[name].AppliedIndex() == 0 {
			t.Fatalf("%s has no state: it would be built from another node's log, which proves nothing", name)
		}
	}
	furthest := slices.MaxFunc(names, func(a, b string) int { return cmp.Compare(states[a].AppliedIndex(), states[b].AppliedIndex()) })
	log := openLog(t, dirs[furthest])
	defer log.Close()
	index, byDigest = states[furthest].AppliedIndex(), map[string][]string{}
	for _, name := range names {
		for next := states[name].AppliedIndex() + 1; next <= index; next++ {
			var entry raft.Log
			if err := log.GetLog(next, &entry); err != nil {
				t.Fatalf("entry %d of %s: %v", next, furthest, err)
			}
			if entry.Type != raft.LogCommand && entry.Type != raft.LogConfiguration {
				continue // Raft keeps such entries from the state
			}
			if err, failed := states[name].Apply(&entry).(error); failed {
				t.Fatalf("entry %d at %s: %v", next, name, err)
			}
		}
		digest := fmt.Sprintf("%.8x", fsmtest.Digest(t, states[name]))
		byDigest[digest] = append(byDigest[digest], name)
	}
	return index, byDigest
}

func openLog(t *testing.T, dir string) *logstore.Store {
	log, err := logstore.Open(logstore.Config{Path: filepath.Join(dir, datadir.RaftDir, "log.db"), Logger: fsmtest.Quiet()})
	if err != nil {
		t.Fatal(err)
	}
	return log
}

func TestDigests_TellADifferentNodeFromOneThatLags(t *testing.T) {
	dirs := map[string]string{}
	for name, users := range map[string][]string{"ahead": {"anna", "ben"}, "behind": {"anna"}, "different": {"cleo"}} {
		dirs[name] = t.TempDir()
		if err := os.Mkdir(filepath.Join(dirs[name], datadir.RaftDir), 0o700); err != nil {
			t.Fatal(err)
		}
		f, log := fsmtest.Open(t, filepath.Join(dirs[name], datadir.StateDir)), openLog(t, dirs[name])
		for i, user := range users {
			entry := fsmtest.LogOf(t, uint64(i+1), state.Envelope{RequestID: f.RequestID(), ProposedAt: f.Now, Command: fsmtest.Registration(user, f.Now)})
			if err := log.StoreLog(entry); err != nil {
				t.Fatal(err)
			}
			f.FSM.Apply(entry)
		}
		log.Close()
		f.FSM.Close()
	}
	index, byDigest := digests(t, dirs)
	groups := slices.SortedFunc(maps.Values(byDigest), slices.Compare)
	if got, want := fmt.Sprint(groups), "[[ahead behind] [different]]"; got != want || index != 2 {
		t.Errorf("the nodes with equal contents are %s at entry %d, want %s at entry 2", got, index, want)
	}
}
