// Package fsmtest applies commands to a real FSM without Raft, for the tests of raftfsm and of the packages below it.
//
// Start with [Fresh] and [Fixture.Must], and read through the fixture's View. Commands pass the real codec, rules and database.
// The fixture's time is a counter, so a test gives the same state on every run. The functions in commands.go build commands and
// entities with predictable ids.
//
// Package recordtest keeps the same state in memory, for tests that must not depend on Badger.
package fsmtest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// Fixture is an FSM with its own log. [Fixture.Do] appends a command and applies it.
type Fixture struct {
	T     testing.TB
	FSM   *raftfsm.FSM
	View  *raftfsm.View
	Index uint64 // of the last entry
	Now   int64  // when the last command was proposed, in Unix milliseconds
	Seq   uint64 // how many request ids were used

	mu     sync.Mutex
	fatals []error
}

// Quiet returns a logger that discards everything.
func Quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

// Open opens the state in dir, and closes it when the test ends. Each change edits the FSM's configuration.
func Open(t testing.TB, dir string, change ...func(raftfsm.Config) raftfsm.Config) *Fixture {
	t.Helper()
	f := &Fixture{T: t, Now: 1_700_000_000_000}
	config := raftfsm.Config{Dir: dir, Logger: Quiet(), Fatal: func(err error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.fatals = append(f.fatals, err)
	}}
	for _, fn := range change {
		config = fn(config)
	}
	fsm, err := raftfsm.Open(config)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	f.FSM, f.View, f.Index = fsm, fsm.View(), fsm.AppliedIndex()
	t.Cleanup(func() {
		if err := fsm.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return f
}

// Fresh opens an empty state in a temporary directory.
func Fresh(t testing.TB) *Fixture { return Open(t, filepath.Join(t.TempDir(), "state")) }

// Fatal returns the errors that would have ended the process, or nil.
func (f *Fixture) Fatal() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return errors.Join(f.fatals...)
}

// RequestID returns a request id that this fixture has not used yet.
func (f *Fixture) RequestID() (id [16]byte) {
	f.Seq++
	binary.BigEndian.PutUint64(id[8:], f.Seq)
	id[0] = 1
	return id
}

// LogOf encodes e as the log entry with this index.
func LogOf(t testing.TB, index uint64, e state.Envelope) *raft.Log {
	t.Helper()
	data, err := state.Encode(e)
	if err != nil {
		t.Fatalf("encode %T: %v", e.Command, err)
	}
	return &raft.Log{Index: index, Term: 1 + index/1000, Type: raft.LogCommand, Data: data}
}

// Send applies e as the next log entry.
func (f *Fixture) Send(e state.Envelope) state.Result {
	f.T.Helper()
	f.Index++
	answer := f.FSM.Apply(LogOf(f.T, f.Index, e))
	result, ok := answer.(state.Result)
	if !ok {
		f.T.Fatalf("apply %T: %v", e.Command, answer)
	}
	return result
}

// Do advances the time by a millisecond, and applies c with a new request id.
func (f *Fixture) Do(c state.Command) state.Result {
	f.T.Helper()
	f.Now++
	return f.Send(state.Envelope{RequestID: f.RequestID(), ProposedAt: f.Now, Command: c})
}

// Must is like Do, but ends the test if the command is refused.
func (f *Fixture) Must(c state.Command) state.Result {
	f.T.Helper()
	result := f.Do(c)
	if result.Refused != "" {
		f.T.Fatalf("%T was refused: %s", c, result.Refused)
	}
	return result
}

// Refused checks that c is refused with code, and that the epoch stays the same.
func (f *Fixture) Refused(code string, c state.Command) {
	f.T.Helper()
	epoch := f.FSM.Epoch()
	if result := f.Do(c); result.Refused != code {
		f.T.Errorf("%T: got refusal %q, want %q", c, result.Refused, code)
	}
	if f.FSM.Epoch() != epoch {
		f.T.Errorf("refused %T raised the epoch", c)
	}
}

// Raises checks whether fn raises the epoch.
func (f *Fixture) Raises(want bool, fn func()) {
	f.T.Helper()
	before := f.FSM.Epoch()
	fn()
	if got := f.FSM.Epoch() > before; got != want {
		f.T.Errorf("epoch raised: %v, want %v", got, want)
	}
}

// Digest returns the hash of the whole state.
func Digest(t testing.TB, f *raftfsm.FSM) [32]byte {
	t.Helper()
	sum, err := f.Digest()
	if err != nil {
		t.Fatalf("digest: %v", err)
	}
	return sum
}

// Get returns a function that takes the results of a read, and ends the test if the read failed.
func Get[T any](t testing.TB) func(value T, err error) T {
	return func(value T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatalf("view: %v", err)
		}
		return value
	}
}

// Audit returns one page of the audit log.
func (f *Fixture) Audit(filter state.AuditFilter, before string, limit int) (events []state.AuditEvent, next string) {
	f.T.Helper()
	events, next, err := f.View.Audit(filter, before, limit)
	if err != nil {
		f.T.Fatalf("view: %v", err)
	}
	return events, next
}

// Sink is a raft.SnapshotSink in memory.
type Sink struct {
	bytes.Buffer
	Closed, Cancelled bool
}

// ID implements raft.SnapshotSink.
func (s *Sink) ID() string { return "memory" }

// Close implements raft.SnapshotSink.
func (s *Sink) Close() error { s.Closed = true; return nil }

// Cancel implements raft.SnapshotSink.
func (s *Sink) Cancel() error { s.Cancelled = true; return nil }

// TakeSnapshot returns the bytes of a snapshot of f.
func TakeSnapshot(t testing.TB, f *raftfsm.FSM) []byte {
	t.Helper()
	snapshot, err := f.Snapshot()
	if err != nil {
		t.Fatalf("snapshot: %v", err)
	}
	defer snapshot.Release()
	var s Sink
	if err := snapshot.Persist(&s); err != nil || !s.Closed || s.Cancelled {
		t.Fatalf("persist: %v, closed %v, cancelled %v", err, s.Closed, s.Cancelled)
	}
	return s.Bytes()
}

// Reader returns data in the form that Restore takes.
func Reader(data []byte) io.ReadCloser { return io.NopCloser(bytes.NewReader(data)) }

// Register applies the Registration of name.
func (f *Fixture) Register(name string) {
	f.T.Helper()
	f.Must(Registration(name, f.Now))
}

// CreateKey creates a key in the organization org_<name>.
func (f *Fixture) CreateKey(id, name string, scopes ...string) {
	f.T.Helper()
	f.Must(state.CreateKey{Key: NewKey(id, "org_"+name, f.Now, scopes...), Actor: Owner(name)})
}

// CreateOrg applies a command that creates an organization of usr_<owner>.
func (f *Fixture) CreateOrg(id, owner string) state.Result {
	f.T.Helper()
	return f.Do(state.CreateOrg{Organization: state.Organization{ID: id, Name: id, CreatedAt: f.Now, CreatedBy: "usr_" + owner}, OwnerID: "usr_" + owner})
}

// Identities returns the providers at which usr_<name> has an identity.
func (f *Fixture) Identities(name string) (providers []string) {
	f.T.Helper()
	for _, i := range Get[[]state.Identity](f.T)(f.View.IdentitiesOf("usr_" + name)) {
		providers = append(providers, i.Provider)
	}
	return providers
}

// WantUsage checks the admitted requests of a day, by hour.
func (f *Fixture) WantUsage(day uint16, want string) {
	f.T.Helper()
	got := map[uint8]uint64{}
	err := f.View.EachUsageIn(state.UsageDay(day), nil, func(_ state.UsageName, cells state.UsageCells, _ string) {
		for len(cells) > 0 {
			hour, counts := cells.Next()
			got[hour] += counts[state.UsageAdmitted]
		}
	})
	if err != nil || fmt.Sprint(got) != want {
		f.T.Errorf("day %d has %v, %v; want %s", day, got, err, want)
	}
}

// GoldenState returns the state of testdata/snapshots/v1.snap in package raftfsm: one record of each kind that the first
// release stored.
func GoldenState(t testing.TB) *Fixture {
	t.Helper()
	f := Fresh(t)
	f.Must(InitCluster("cluster_golden"))
	f.Register("ada")
	f.Must(state.CreateSession{Session: Session("ses_2", "usr_ada", f.Now), MaxSessions: 1})
	f.Must(state.CreateKey{Key: NewKey("key_1", "org_ada", f.Now, "events:*"), Actor: Owner("ada"), Idempotency: Idempotency("one", "body", f.Now)})
	f.Must(state.RotateKey{KeyID: "key_1", Actor: Owner("ada"), OldHash: Hash("secret key_1"), NewHash: Hash("two"), At: f.Now, PreviousUntil: f.Now + 5})
	f.Must(state.TouchKeys{Keys: []state.KeyUse{{KeyID: "key_1", At: f.Now}}})
	f.CreateKey("key_2", "ada", "*")
	f.Must(state.RevokeKey{KeyID: "key_2", Actor: Owner("ada"), At: f.Now})
	f.Must(state.Horizon{Until: f.Now + 5000})
	f.Must(state.SetRoster{Nodes: []string{"node_a", "node_b"}})
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "node_a", PeerAddress: "127.0.0.1:1", JoinedAt: f.Now}})
	return f
}
