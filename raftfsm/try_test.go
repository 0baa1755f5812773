package raftfsm_test

import (
	"reflect"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// Try changes nothing, and foretells each result of a random log. It misses no change of what a backup holds.
func TestTry_AgreesWithApply(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	contents := func() [32]byte {
		m, err := f.FSM.Moment()
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		c, err := m.Contents()
		if err != nil {
			t.Fatal(err)
		}
		return c.Hash
	}
	var changed, refused, idle int
	for _, entry := range randomLog(t, 1, 400) {
		if entry.Type != raft.LogCommand {
			continue
		}
		e, err := state.Decode(entry.Data)
		if err != nil {
			t.Fatal(err)
		}
		digest, before := fsmtest.Digest(t, f.FSM), contents()
		got, changes, err := f.FSM.Try(e.ProposedAt, e.Command)
		if err != nil || fsmtest.Digest(t, f.FSM) != digest {
			t.Fatalf("%T: Try has failed or changed the state: %v", e.Command, err)
		}
		want := f.Send(state.Envelope{ProposedAt: e.ProposedAt, Command: e.Command})
		if got.Index++; !reflect.DeepEqual(got, want) {
			t.Fatalf("%T: got %+v, want %+v", e.Command, got, want)
		}
		switch {
		case changes && want.Refused != "", !changes && contents() != before:
			t.Fatalf("%T with the result %+v: changes is %t", e.Command, want, changes)
		case changes:
			changed++
		case want.Refused != "":
			refused++
		default:
			idle++
		}
	}
	if min(changed, refused, idle) == 0 {
		t.Errorf("%d commands changed the state, %d were refused, and %d did nothing; want some of each", changed, refused, idle)
	}
}

func TestTry_SeesEarlierCommands(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	first := state.CreateDefaultOrg{At: f.Now}
	if _, changes, err := f.FSM.Try(f.Now, first); err != nil || !changes {
		t.Errorf("once: changes is %t, %v; want a change", changes, err)
	}
	if _, changes, err := f.FSM.Try(f.Now, first, first); err != nil || changes {
		t.Errorf("twice: changes is %t, %v; want no change by the second", changes, err)
	}
}
