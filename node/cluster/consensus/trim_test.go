package consensus

import "testing"

func TestTrimLog_KeepsTheLogFromThePreviousSnapshot(t *testing.T) {
	t.Parallel()
	f, log := startFollower(t), newLeaderLog()
	for _, step := range []struct {
		name            string
		last            uint64
		bound           int64
		snapshot, first uint64
	}{
		{name: "below the bound", last: 10, bound: 1 << 20, snapshot: 0, first: 1},
		{name: "the first snapshot", last: 20, bound: 1, snapshot: 20, first: 1},
		{name: "fewer bytes than the snapshot has", last: 21, bound: 1, snapshot: 20, first: 1},
		{name: "the second snapshot", last: 200, bound: 1, snapshot: 200, first: 20},
	} {
		previous := uint64(len(log))
		log = log.with(t, 2, step.last)
		f.append(t, 2, log, previous, step.last)
		f.waitApplied(t, step.last)
		if err := f.trimLog(step.bound); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		if got := f.SnapshotIndex(); got != step.snapshot {
			t.Errorf("%s: the newest snapshot is at entry %d, want %d", step.name, got, step.snapshot)
		}
		if got := f.Compacted() + 1; got != step.first {
			t.Errorf("%s: the log begins at entry %d, want %d", step.name, got, step.first)
		}
	}
}
