package raftfsm_test

import (
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/limiter/base/longtest"
	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// testLog is a log from entry 1 on.
type testLog []*raft.Log

func (l testLog) GetLog(index uint64, entry *raft.Log) error {
	if index == 0 || index > uint64(len(l)) {
		return raft.ErrLogNotFound
	}
	*entry = *l[index-1]
	return nil
}

func (l *testLog) add(t *testing.T, c state.Command) uint64 {
	index := uint64(len(*l)) + 1
	*l = append(*l, fsmtest.LogOf(t, index, state.Envelope{ProposedAt: 1_700_000_000_000, Command: c}))
	return index
}

// restoreLog returns a log that registers bob, restores a backup that has only ada, and registers cy. A command in between comes
// after the first part. at is the index of the switch.
func restoreLog(t *testing.T, between ...state.Command) (log testLog, at uint64) {
	source, leader := fsmtest.Fresh(t), fsmtest.Fresh(t)
	source.Must(fsmtest.InitCluster("other"))
	source.Register("ada")
	log.add(t, fsmtest.InitCluster("own"))
	log.add(t, state.RaiseLevel{Level: state.Level15})
	last := state.SwitchState{After: log.add(t, fsmtest.Registration("bob", 1))}
	leader.FSM.ApplyBatch(log)
	for part := range slices.Chunk(replaced(t, leader, fsmtest.TakeSnapshot(t, source.FSM), raftfsm.Replacement{}), 300) {
		log.add(t, state.StatePart{Data: part})
		if last.Parts++; last.Parts == 1 && len(between) > 0 {
			log.add(t, between[0])
		}
	}
	at = log.add(t, last)
	log.add(t, fsmtest.Registration("cy", 2))
	return log, at
}

func usersOf(t *testing.T, f *fsmtest.Fixture) (names []string) {
	t.Helper()
	for _, name := range []string{"ada", "bob", "cy"} {
		if fsmtest.Get[*state.User](t)(f.View.UserByName(name)) != nil {
			names = append(names, name)
		}
	}
	return names
}

func wantUsers(t *testing.T, f *fsmtest.Fixture, want ...string) {
	t.Helper()
	if got := usersOf(t, f); !slices.Equal(got, want) {
		t.Errorf("the state has %q at entry %d, want %q", got, f.FSM.AppliedIndex(), want)
	}
}

func TestSwitch_TakesEffectAtItsEntryInAnyBatches(t *testing.T) {
	t.Parallel()
	log, at := restoreLog(t)
	single := fsmtest.Fresh(t)
	single.FSM.UseLog(log)
	for _, entry := range log[:at-1] {
		single.FSM.Apply(entry)
		snapshot, err := single.FSM.Snapshot()
		if err == nil {
			snapshot.Release()
		}
		if (err != nil) != raftfsm.IsPart(entry) {
			t.Errorf("a snapshot at entry %d: %v, want a refusal exactly after a part", entry.Index, err)
		}
	}
	wantUsers(t, single, "bob")
	single.Raises(true, func() { single.FSM.Apply(log[at-1]) })
	wantUsers(t, single, "ada")
	single.FSM.Apply(log[at])

	batched := fsmtest.Fresh(t)
	batched.FSM.UseLog(log)
	cut := 1 + rand.N(len(log)-1)
	batched.FSM.ApplyBatch(log[:cut])
	for range 2 { // after a start, Raft hands the entries over again
		for i, answer := range batched.FSM.ApplyBatch(log) {
			if result, ok := answer.(state.Result); !ok || result.Refused != "" {
				t.Errorf("cut at %d: entry %d has the answer %v", cut, i+1, answer)
			}
		}
	}
	wantUsers(t, batched, "ada", "cy")
	if fsmtest.Digest(t, batched.FSM) != fsmtest.Digest(t, single.FSM) {
		t.Errorf("cut at %d: the replicas differ", cut)
	}
}

func TestSwitch_IsRefusedAfterAnotherEntry(t *testing.T) {
	t.Parallel()
	log, at := restoreLog(t, state.Barrier{})
	f := fsmtest.Fresh(t)
	f.FSM.UseLog(log)
	if result, _ := f.FSM.ApplyBatch(log)[at-1].(state.Result); result.Refused != state.CodeConflict {
		t.Errorf("the switch has the result %+v, want a conflict", result)
	}
	wantUsers(t, f, "bob", "cy")
}

// closingLog is closed from an entry on.
type closingLog struct {
	testLog
	from uint64
}

func (l closingLog) GetLog(index uint64, entry *raft.Log) error {
	if index >= l.from {
		return raftfsm.ErrClosed
	}
	return l.testLog.GetLog(index, entry)
}

func TestSwitch_ContinuesAfterAStopOrACrash_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	log, at := restoreLog(t)
	whole := fsmtest.Fresh(t)
	whole.FSM.UseLog(log)
	whole.FSM.ApplyBatch(log)
	crash := errors.New("crash")
	for _, step := range append([]string{"stop"}, raftfsm.Steps...) {
		t.Run(step, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "state")
			f := fsmtest.Open(t, dir, func(c raftfsm.Config) raftfsm.Config {
				return raftfsm.WithStep(c, func(now string) error { return map[string]error{step: crash}[now] })
			})
			f.FSM.UseLog(log)
			if step == "stop" {
				f.FSM.UseLog(closingLog{log, at - 1})
			}
			f.FSM.ApplyBatch(log[:at])
			if answer, failed := f.FSM.Apply(log[at]).(error); !failed {
				t.Errorf("the entry after the unfinished switch has the answer %v, want an error", answer)
			}
			if fatal := f.Fatal(); (fatal == nil) != (step == "stop") {
				t.Errorf("the process ends with %v, want that only after a crash", fatal)
			}
			f.FSM.Close()

			again := fsmtest.Open(t, dir)
			wantUsers(t, again, map[uint64]string{at - 1: "bob", at: "ada"}[again.FSM.AppliedIndex()])
			again.FSM.UseLog(log)
			again.FSM.ApplyBatch(log)
			if fsmtest.Digest(t, again.FSM) != fsmtest.Digest(t, whole.FSM) {
				t.Error("the state differs from that of a replica that has not stopped")
			}
		})
	}
}
