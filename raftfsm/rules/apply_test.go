package rules_test

import (
	"encoding/binary"
	"testing"

	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/state"
)

// A command without a rule would stop every node.
func TestApply_HasARuleForEveryCommand(t *testing.T) {
	t.Parallel()
	empty, err := state.Encode(state.Envelope{Command: state.Barrier{}}) // its payload decodes as the zero value of any command
	if err != nil {
		t.Fatal(err)
	}
	for _, number := range state.CommandTypes() {
		binary.BigEndian.PutUint16(empty[1:], number)
		if _, err := recordtest.New().Apply(1, empty); err != nil {
			t.Errorf("command %d: %v", number, err)
		}
	}
}
