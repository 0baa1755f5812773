package batch_test

import (
	"strings"
	"testing"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/state"
)

func TestRun_RefusesARuleThatPanics(t *testing.T) {
	t.Parallel()
	store := recordtest.New()
	store.Edit(func(b *batch.Batch) {
		result := b.Run(state.Envelope{Command: state.Barrier{}}, func(b *batch.Batch, _ state.Command) state.Result {
			b.Put(record.Gone.Key("node"), nil)
			return state.Result{Outcome: batch.Load[state.User](b, record.User.Key("missing")).ID}
		})
		if result.Refused != batch.CodePanicked {
			t.Errorf("the refusal is %q, want %q", result.Refused, batch.CodePanicked)
		}
		if err := b.Panicked(); err == nil || !strings.Contains(err.Error(), "run_test.go") {
			t.Errorf("the cause is %v, want the rule's stack", err)
		}
	})
	if keys := store.Keys(record.Gone); len(keys) != 0 {
		t.Errorf("the refused command has left %q, want nothing", keys)
	}
}

// The store's faults differ between nodes, so a refusal would make the replicas differ.
func TestRun_PassesOnAPanicOfTheStore(t *testing.T) {
	t.Parallel()
	defer func() {
		if recover() == nil {
			t.Error("Run returned, want a panic")
		}
	}()
	batch.NewBatch(nil, new(batch.Requests)).Run(state.Envelope{Command: state.Barrier{}}, func(b *batch.Batch, _ state.Command) state.Result {
		b.Has(record.AtLevel)
		return state.Result{}
	})
}
