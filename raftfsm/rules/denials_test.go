package rules_test

import (
	"bytes"
	"io"
	"strconv"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestDenyToken(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 3})
	want := func(denied bool, issuer, subject, id string, at int64) {
		t.Helper()
		if d := fsmtest.Get[*state.Denial](t)(f.View.Denied(issuer, subject, id, at)); (d != nil) != denied {
			t.Errorf("%s %s %s at %d: %+v", issuer, subject, id, at, d)
		}
	}
	ada := func(until int64) state.Denial { return state.Denial{Issuer: "a", Subject: "ada", ExpiresAt: until} }
	for _, d := range []state.Denial{{Issuer: "a"}, {Subject: "s"}, {Issuer: "a", Subject: "s", TokenID: "t"}, {Issuer: "a", Subject: "\x00"}, ada(-1)} {
		f.Refused(state.CodeInvalid, state.DenyToken{Denial: d})
	}
	want(false, "a", "ada", "t", 1)
	for _, until := range []int64{5, 1000, 6} { // the latest counts
		f.Raises(true, func() { f.Must(state.DenyToken{Denial: ada(until)}) })
	}
	want(true, "a", "ada", "t", 999)
	want(false, "a", "ada", "t", 1000)
	want(false, "b", "ada", "t", 1)
	want(false, "a", "bob", "ada", 1)
	for n := range 80 { // more than a View keeps in memory
		f.Must(state.DenyToken{Denial: state.Denial{Issuer: "a", TokenID: strconv.Itoa(n), ExpiresAt: int64(10 + n)}})
	}
	for n := range 81 {
		want(n < 80, "a", "bob", strconv.Itoa(n), 1)
	}
	f.Must(state.DenyToken{Denial: state.Denial{Issuer: "a", Subject: "eve"}, PruneBefore: 20})
	if n := len(fsmtest.Get[[]state.Denial](t)(f.View.Denials("", 100))); n != 72 {
		t.Errorf("%d denials after pruning, want 72", n)
	}
	f.Raises(true, func() { f.Must(state.DenyToken{Denial: ada(0), Lift: true}) })
	f.Refused(state.CodeNotFound, state.DenyToken{Denial: ada(0), Lift: true})

	moment, err := f.FSM.Moment()
	if err != nil {
		t.Fatal(err)
	}
	defer moment.Close()
	var snapshot bytes.Buffer
	if err := moment.WriteSnapshot(&snapshot); err != nil {
		t.Fatal(err)
	}
	f = fsmtest.Fresh(t)
	want(false, "a", "eve", "t", 1)
	if err := f.FSM.Restore(io.NopCloser(&snapshot)); err != nil {
		t.Fatal(err)
	}
	want(true, "a", "eve", "t", 1<<50)
	want(false, "a", "ada", "t", 1)
}
