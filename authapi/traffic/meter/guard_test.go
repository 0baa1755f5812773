package meter

import (
	"bytes"
	"maps"
	"testing"

	"sluice/raftfsm/state"
)

// Whichever bit is wrong, each entry is either sent with its true counts, or a gap covers it.
func TestMeter_NeverSendsADamagedCount(t *testing.T) {
	t.Parallel()
	m, _ := Open("", "", noon)
	m.Configure(Zone{})
	for i := range 37 {
		r := sold()
		r.Outcome = i % 3
		m.Record(&r, noon)
	}
	page := bytes.Clone(m.journal.page(0))
	read := func() map[string]state.UsageCounts {
		m.journal.free, m.status.saved = batch{}, savedStatus{}
		counts, batches := map[string]state.UsageCounts{}, m.journal.batches()
		m.dropDamagedPages(noon)
		for _, b := range batches {
			m.dropDamaged(b, noon, false)
			m.journal.eachEntry(b, func(_ uint32, e entry) { counts[string(e.name())] = e.counts() })
		}
		return counts
	}
	want := read()
	if len(want) < 3 || m.Damaged() != 0 {
		t.Fatalf("the undamaged journal has %d entries, and %d alarms", len(want), m.Damaged())
	}
	for bit := range 8 * len(bytes.TrimRight(page, "\x00")) {
		copy(m.journal.page(0), page)
		m.journal.page(0)[bit/8] ^= 1 << (bit % 8)
		got := read()
		for name, counts := range got {
			if counts != want[name] {
				t.Fatalf("bit %d: %q has %v, want %v", bit, name, counts, want[name])
			}
		}
		gap := m.status.saved.Lost
		if covered := gap.From <= noon.UnixMilli() && noon.UnixMilli() < gap.Until; covered == maps.Equal(got, want) {
			t.Fatalf("bit %d: %d of %d entries are left, with the gap %+v", bit, len(got), len(want), gap)
		}
	}
}

func TestMeter_ReportsDamageAsAGap(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		c, m := newCluster(t), reopen(t, nil)
		m.Count(sender(1), state.UsageAdmitted, noon, Use{})
		for i := range m.shards {
			m.journal.eachEntry(m.shards[i].batch, func(_ uint32, e entry) { e.word(1).Or(1 << 20) })
		}
		m.Count(sender(1), state.UsageAdmitted, noon, Use{})
		m.Count(sender(2), state.UsageAdmitted, noon, Use{})
		if restart {
			m = reopen(t, onDisk(t, m))
		}
		got := c.after(m)
		if !maps.Equal(got, map[Who]state.UsageCounts{sender(2): {1}}) || m.Damaged() != 1 || m.status.saved.Lost.From != noon.UnixMilli() {
			t.Errorf("restart %t: sent %v, with %d alarms and the gap %+v", restart, got, m.Damaged(), m.status.saved.Lost)
		}
	}
}
