package raftfsm_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func applyAll(t testing.TB, f *raftfsm.FSM, logs []*raft.Log, size func() int) (answers []any) {
	t.Helper()
	for len(logs) > 0 {
		n := min(size(), len(logs))
		for _, answer := range f.ApplyBatch(logs[:n]) {
			if err, failed := answer.(error); failed {
				t.Fatal(err)
			}
			answers = append(answers, answer)
		}
		logs = logs[n:]
	}
	return answers
}

// The same log gives the same bytes: one by one, in batches of any size, with restarts, and across a snapshot.
func TestApply_IsDeterministic(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		logs := randomLog(t, seed, 1500)
		single, batched, restarted, restored := fsmtest.Fresh(t), fsmtest.Fresh(t), t.TempDir(), fsmtest.Fresh(t)
		random := rand.New(rand.NewPCG(seed, 2))
		one := applyAll(t, single.FSM, logs, func() int { return 1 })
		many := applyAll(t, batched.FSM, logs, func() int { return 1 + random.IntN(90) })
		done := 0
		for i := range one {
			a, b := one[i].(state.Result), many[i].(state.Result)
			a.Replay, b.Replay = nil, nil
			if a != b {
				t.Fatalf("seed %d, entry %d: %+v alone, %+v in a batch", seed, i+1, a, b)
			}
			if a.Refused == "" {
				done++
			}
		}
		if done < len(one)/4 {
			t.Errorf("seed %d: only %d of %d done: the log tests refusals only", seed, done, len(one))
		}
		want := fsmtest.Digest(t, single.FSM)
		if got := fsmtest.Digest(t, batched.FSM); got != want {
			t.Errorf("seed %d: batches give another state", seed)
		}
		// After each restart the log is replayed from further back, as Raft does.
		for from := 0; from < len(logs); from += 400 {
			f := fsmtest.Open(t, restarted)
			begin := max(0, from-150)
			applyAll(t, f.FSM, logs[begin:min(from+400, len(logs))], func() int { return 33 })
			if err := f.FSM.Close(); err != nil {
				t.Fatal(err)
			}
		}
		f := fsmtest.Open(t, restarted)
		if got := fsmtest.Digest(t, f.FSM); got != want {
			t.Errorf("seed %d: restarts give another state", seed)
		}
		half := fsmtest.Fresh(t)
		applyAll(t, half.FSM, logs[:700], func() int { return 64 })
		if err := restored.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, half.FSM))); err != nil {
			t.Fatal(err)
		}
		if restored.FSM.AppliedIndex() != 700 {
			t.Errorf("applied index after restore: %d", restored.FSM.AppliedIndex())
		}
		applyAll(t, restored.FSM, logs[650:], func() int { return 7 })
		if got := fsmtest.Digest(t, restored.FSM); got != want {
			t.Errorf("seed %d: a snapshot between gives another state", seed)
		}
	}
}

// A batch too large for one Badger transaction is cut between commands.
func TestApplyBatch_LargerThanATransaction(t *testing.T) {
	t.Parallel()
	f, single := fsmtest.Fresh(t), fsmtest.Fresh(t)
	var logs []*raft.Log
	for i := range 120 {
		e := fsmtest.Event(string(rune('a'+i/26))+string(rune('a'+i%26)), "org_a", "x", int64(i))
		e.Detail = []state.Pair{{Name: "large", Value: strings.Repeat("x", 60_000)}}
		logs = append(logs, fsmtest.LogOf(t, uint64(i+1), state.Envelope{RequestID: [16]byte{1, byte(i)}, ProposedAt: int64(i), Command: state.AppendAudit{Events: []state.AuditEvent{e}}}))
	}
	for i, answer := range f.FSM.ApplyBatch(logs) {
		if r, ok := answer.(state.Result); !ok || r.Index != uint64(i+1) {
			t.Fatalf("entry %d: %v", i+1, answer)
		}
	}
	applyAll(t, single.FSM, logs, func() int { return 1 })
	if fsmtest.Digest(t, f.FSM) != fsmtest.Digest(t, single.FSM) {
		t.Error("a batch that was cut gives another state")
	}
	if f.FSM.AppliedIndex() != 120 || f.Fatal() != nil {
		t.Errorf("applied %d, fatal %v", f.FSM.AppliedIndex(), f.Fatal())
	}
}

func TestApply_UnknownCommandIsFatal(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func([]byte){
		"version": func(data []byte) { data[0] = 99 },
		"type":    func(data []byte) { data[1] = 99 },
		"payload": func(data []byte) { data[len(data)-1] ^= 0xFF },
	} {
		f := fsmtest.Fresh(t)
		good := fsmtest.LogOf(t, 1, state.Envelope{Command: state.Horizon{Until: 5}})
		bad := fsmtest.LogOf(t, 2, state.Envelope{Command: state.Horizon{Until: 9, Leader: "\x7f"}})
		change(bad.Data)
		answers := f.FSM.ApplyBatch([]*raft.Log{good, bad})
		for _, answer := range answers {
			if err, ok := answer.(error); !ok || !errors.Is(err, raftfsm.ErrFailed) {
				t.Errorf("%s: answer %v", name, answer)
			}
		}
		want := state.ErrUnknownCommand
		if name == "payload" {
			want = state.ErrMalformed
		}
		if err := f.Fatal(); !errors.Is(err, want) {
			t.Errorf("%s: fatal %v, want %v", name, err, want)
		}
		// What came before it is kept, nothing after it is applied.
		if f.FSM.AppliedIndex() != 1 {
			t.Errorf("%s: applied %d", name, f.FSM.AppliedIndex())
		}
		if answer := f.FSM.Apply(fsmtest.LogOf(t, 3, state.Envelope{Command: state.Barrier{}})); !errors.Is(answer.(error), raftfsm.ErrFailed) {
			t.Errorf("%s: applied on: %v", name, answer)
		}
		if _, err := f.FSM.Snapshot(); !errors.Is(err, raftfsm.ErrFailed) {
			t.Errorf("%s: snapshot of a failed state: %v", name, err)
		}
	}
}

func TestApply_EntryIsAppliedOnce(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	entry := fsmtest.LogOf(t, 2, state.Envelope{ProposedAt: f.Now, Command: state.CreateOrg{Organization: state.Organization{ID: "org_x", Name: "x"}, OwnerID: "usr_ada"}})
	if r := f.FSM.Apply(entry).(state.Result); r.Refused != "" {
		t.Fatal(r)
	}
	before := fsmtest.Digest(t, f.FSM)
	for range 3 {
		if r := f.FSM.Apply(entry).(state.Result); r.Refused != "" || r.Index != 2 {
			t.Errorf("again: %+v", r)
		}
	}
	if fsmtest.Digest(t, f.FSM) != before {
		t.Error("an entry was applied twice")
	}
}

func TestStoreConfiguration_RaisesTheIndex(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.FSM.StoreConfiguration(7, raft.Configuration{})
	if f.FSM.AppliedIndex() != 7 {
		t.Errorf("applied %d, want 7", f.FSM.AppliedIndex())
	}
}

func TestWaitApplied(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	done := make(chan error, 3)
	for index := range uint64(3) {
		go func() { done <- f.FSM.WaitApplied(ctx, index+1) }()
	}
	for range 3 {
		f.Must(state.Barrier{})
	}
	for range 3 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	ended, end := context.WithCancelCause(ctx)
	cause := errors.New("enough")
	end(cause)
	if err := f.FSM.WaitApplied(ended, 100); !errors.Is(err, cause) {
		t.Errorf("got %v, want the cause", err)
	}
	go func() { done <- f.FSM.WaitApplied(ctx, 100) }()
	if err := f.FSM.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-done; !errors.Is(err, raftfsm.ErrClosed) {
		t.Errorf("got %v, want ErrClosed", err)
	}
	if _, err := f.View.User("x"); !errors.Is(err, raftfsm.ErrClosed) || !errors.Is(err, state.ErrUnknown) {
		t.Errorf("view of a closed state: %v", err)
	}
	if answer := f.FSM.Apply(fsmtest.LogOf(t, 4, state.Envelope{Command: state.Barrier{}})); !errors.Is(answer.(error), raftfsm.ErrClosed) {
		t.Errorf("apply to a closed state: %v", answer)
	}
}

func TestOpen_SecondOneIsRefused(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	f := fsmtest.Open(t, dir)
	f.Register("ada")
	if _, err := raftfsm.Open(raftfsm.Config{Dir: dir, Logger: fsmtest.Quiet()}); err == nil {
		t.Error("opened twice")
	}
	if user := fsmtest.Get[*state.User](t)(f.View.User("usr_ada")); user == nil {
		t.Error("the second open did harm")
	}
}

// If the boot is not known, at this start or the one before, a crash of the process cannot be told from one of the machine.
func TestOpen_AfterACrashInAnUnknownBoot(t *testing.T) {
	t.Parallel()
	for _, boots := range [][2]string{{"", ""}, {"one", ""}, {"", "two"}} {
		for _, closed := range []bool{false, true} {
			dir := t.TempDir()
			start := func(boot string) *raftfsm.FSM {
				t.Helper()
				f, err := raftfsm.Open(raftfsm.WithBoot(raftfsm.Config{Dir: dir, Logger: fsmtest.Quiet()}, func() string { return boot }))
				if err != nil {
					t.Fatal(err)
				}
				return f
			}
			f, want := start(boots[0]), uint64(0)
			f.Apply(fsmtest.LogOf(t, 1, state.Envelope{Command: fsmtest.Registration("ada", 5)}))
			if closed {
				want = 1
				if err := f.Close(); err != nil {
					t.Fatal(err)
				}
			} else {
				f.Abandon()
			}
			f = start(boots[1])
			if got := f.AppliedIndex(); got != want {
				t.Errorf("boots %q, closed %t: the state is at index %d, want %d", boots, closed, got, want)
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// After the machine went down, writes that were never synced may be missing, and nothing shows which.
func TestOpen_AfterAReboot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	boot := "one"
	withBoot := func(c raftfsm.Config) raftfsm.Config { return raftfsm.WithBoot(c, func() string { return boot }) }
	start := func() *raftfsm.FSM {
		t.Helper()
		f, err := raftfsm.Open(withBoot(raftfsm.Config{Dir: dir, Logger: fsmtest.Quiet()}))
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	f := start()
	f.Apply(fsmtest.LogOf(t, 1, state.Envelope{Command: fsmtest.Registration("ada", 5)}))
	f.Abandon()
	f = start()
	if f.AppliedIndex() != 1 {
		t.Error("a crash of the process lost the state")
	}
	f.Abandon()
	boot = "two"
	f = start()
	if f.AppliedIndex() != 0 {
		t.Error("unsynced state was trusted after a reboot")
	}
	f.Apply(fsmtest.LogOf(t, 1, state.Envelope{Command: fsmtest.Registration("ada", 5)}))
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	boot = "three"
	f = start()
	if f.AppliedIndex() != 1 {
		t.Error("a state that was closed was lost by a reboot")
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

// Nobody signs in to an account that has ended by way of a provider; other users' identities stay.
func TestDeleteUser_IdentitiesGo(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Register("bob")
	for _, i := range []state.Identity{
		{Provider: "google", Subject: "1", UserID: "usr_ada"}, {Provider: "github", Subject: "1\x002", UserID: "usr_ada"},
		{Provider: "google", Subject: "2", UserID: "usr_bob"},
	} {
		f.Must(state.LinkIdentity{Identity: i, SessionID: strings.Replace(i.UserID, "usr_", "ses_", 1), At: f.Now})
	}
	f.Must(state.DeleteUser{UserID: "usr_ada", PasswordHash: "hash of ada", At: f.Now})
	if identities, listed, err := f.FSM.Identities(); identities != 1 || listed != 1 || err != nil {
		t.Errorf("%d identities, %d listed, %v; want bob's", identities, listed, err)
	}
}
