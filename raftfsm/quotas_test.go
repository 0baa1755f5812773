package raftfsm_test

import (
	"bytes"
	"slices"
	"testing"

	"sluice/limiter/quota"
	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// withQuotas returns a cluster in which the first quota has a closed period, and the second only a record.
func withQuotas(t *testing.T, cluster string, file uint64, first, second quota.ID) *fsmtest.Fixture {
	t.Helper()
	f := fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster(cluster))
	f.Must(state.RaiseLevel{Level: 5})
	f.SpendQuota(file, first, 30)
	f.Now += 31 * 86_400_000
	f.SpendQuota(file, first, 20)
	f.SpendQuota(file, second, 10)
	return f
}

func TestSnapshot_GoldenBytesOfQuotas(t *testing.T) {
	t.Parallel()
	f, other := withQuotas(t, "cluster_golden", 7, fsmtest.Month(1), fsmtest.Month(2)), fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(golden(t, f, "v1-quotas.snap"))); err != nil {
		t.Fatal(err)
	}
	if fsmtest.Digest(t, other.FSM) != fsmtest.Digest(t, f.FSM) {
		t.Error("the golden snapshot restores to another state")
	}
}

func TestWriteReplaced_MergesQuotas(t *testing.T) {
	t.Parallel()
	there, both, here := fsmtest.Month(1), fsmtest.Month(2), fsmtest.Month(3)
	source, target := withQuotas(t, "cluster_a", 7, there, both), withQuotas(t, "cluster_b", 8, here, both)
	backup, hash := fsmtest.TakeSnapshot(t, source.FSM), contents(t, source).Hash
	own := fsmtest.TakeSnapshot(t, target.FSM)
	for _, from := range [][]byte{backup, own, backup} {
		merged := replaced(t, target, from, raftfsm.Replacement{})
		if err := raftfsm.CheckSnapshot(bytes.NewReader(merged)); err != nil {
			t.Fatal(err)
		}
		if err := target.FSM.Restore(fsmtest.Reader(merged)); err != nil {
			t.Fatal(err)
		}
		for id, want := range map[quota.ID][]int64{there: {30, 20}, both: {20}, here: {30, 20}} {
			if got := target.Served(id); !slices.Equal(got, want) {
				t.Errorf("quota %x has served %v, want %v", id, got, want)
			}
		}
	}
	c := contents(t, target)
	if i := slices.IndexFunc(c.Sections, func(s raftfsm.Section) bool { return s.Name == "quotas" }); c.Sections[i].Records != 3 || c.Hash != hash {
		t.Errorf("%d quotas, content hash %x; want 3 and %x", c.Sections[i].Records, c.Hash, hash)
	}
}
