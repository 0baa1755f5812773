package peer

import (
	"testing"

	"github.com/fxamacker/cbor/v2"

	"sluice/node/cluster/problem"
)

func TestHello_DecidesByCodes(t *testing.T) {
	t.Parallel()
	type decisions struct{ Stopping, Starting, Confirmed bool }
	for code, want := range map[problem.Code]decisions{
		problem.Stopping:    {Stopping: true, Confirmed: true},
		problem.Starting:    {Starting: true, Confirmed: true},
		problem.Leaving:     {Confirmed: true},
		problem.Unconfirmed: {},
		problem.Fresh:       {Confirmed: true},
	} {
		data, err := cbor.Marshal(Hello{Problems: problem.List{{Code: code, Text: "other words"}}})
		var h Hello
		if err == nil {
			err = rpcDecoding.Unmarshal(data, &h)
		}
		if got := (decisions{h.Stopping(), h.Starting(), h.Confirmed()}); err != nil || got != want {
			t.Errorf("%s: got %+v and %v, want %+v", code, got, err, want)
		}
	}
}
