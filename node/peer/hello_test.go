package peer

import (
	"slices"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"sluice/node/problem"
)

func TestHello_DecidesByCodesOrByOlderTexts(t *testing.T) {
	t.Parallel()
	type decisions struct{ Stopping, Starting, Confirmed bool }
	// olderHello is the part of a hello that release 0.7.0 knows about problems.
	type olderHello struct {
		Problems []string `cbor:"13,keyasint"`
	}
	send := func(from, to any) {
		data, err := cbor.Marshal(from)
		if err == nil {
			err = rpcDecoding.Unmarshal(data, to)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, test := range []struct {
		code      problem.Code
		olderText string
		want      decisions
	}{
		{problem.Stopping, "draining: going down", decisions{Stopping: true, Confirmed: true}},
		{problem.Starting, "limiter: not open yet", decisions{Starting: true, Confirmed: true}},
		{problem.Leaving, "limiter: this node leaves the cluster", decisions{Confirmed: true}},
		{problem.Unconfirmed, "fresh: state never confirmed by a leader", decisions{}},
		{problem.Unconfirmed, "fresh: state never confirmed by a leader: EOF", decisions{}},
		{problem.Fresh, "fresh: state may be older than 5s", decisions{Confirmed: true}},
	} {
		var sent Hello
		sent.SetProblems(problem.List{{Code: test.code, Text: "other words"}})
		for _, from := range []any{sent, olderHello{[]string{test.olderText}}} {
			var h Hello
			send(from, &h)
			if got := (decisions{h.Stopping(), h.Starting(), h.Confirmed()}); got != test.want {
				t.Errorf("%s from a %T: got %+v, want %+v", test.code, from, got, test.want)
			}
		}
		var older olderHello
		send(sent, &older)
		if want := []string{"other words"}; !slices.Equal(older.Problems, want) {
			t.Errorf("%s: an older node reads %q, want %q", test.code, older.Problems, want)
		}
	}
}
