package raftfsm_test

import (
	"fmt"
	"testing"

	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// TestWriteReplaced_KeepsTheLaterCertificate crosses no record (-1), a record without a certificate (0), and two expiries.
func TestWriteReplaced_KeepsTheLaterCertificate(t *testing.T) {
	t.Parallel()
	source, target := fsmtest.Fresh(t), fsmtest.Fresh(t)
	for i, f := range []*fsmtest.Fixture{source, target} {
		f.Must(fsmtest.InitCluster(fmt.Sprint("cluster_", i)))
		f.Must(state.RaiseLevel{Level: state.Level10})
	}
	want := map[string]string{}
	put := func(f *fsmtest.Fixture, side, name string, expiry int64, wins bool) {
		if expiry < 0 {
			return
		}
		put := state.PutCertificate{Certificate: state.Certificate{Directory: "https://ca.example", Name: name, NotAfter: expiry, SealedKey: []byte(side)}}
		f.Must(put)
		f.Refused(state.CodeConflict, put)
		if wins {
			want[name] = side
		}
	}
	for ours := int64(-1); ours <= 2; ours++ {
		for theirs := int64(-1); theirs <= 2; theirs++ {
			put(target, "cluster", fmt.Sprint(ours, theirs), ours, ours >= theirs)
			put(source, "backup", fmt.Sprint(ours, theirs), theirs, ours < theirs)
		}
	}
	if err := target.FSM.Restore(fsmtest.Reader(replaced(t, target, fsmtest.TakeSnapshot(t, source.FSM), raftfsm.Replacement{}))); err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, c := range fsmtest.Get[[]state.Certificate](t)(target.View.Certificates()) {
		got[c.Name] = string(c.SealedKey)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("after the restore, got\n%v, want\n%v", got, want)
	}
}
