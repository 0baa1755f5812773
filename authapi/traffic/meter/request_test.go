package meter

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/raftfsm/state"
)

func inKolkata(t *testing.T) *Meter {
	m := reopen(t, nil)
	zone, _ := NewZone("Asia/Kolkata")
	m.Configure(zone)
	return m
}

// crash returns the meter of the process that follows if m's is killed now.
func crash(t *testing.T, m *Meter, boot string) *Meter {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Dir(m.journal.file.Name()))); err != nil {
		t.Fatal(err)
	}
	next, err := Open(dir, boot, noon.Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { next.Close() })
	return next
}

// wantRows sends what m has, and checks the first count of each row by route, tag, measure and policy.
func (c cluster) wantRows(m *Meter, want map[string]uint64) {
	c.t.Helper()
	c.after(m)
	got := map[string]uint64{}
	c.EachUsageIn(state.UsageDay(uint16(noon.Unix()/86400)), nil, func(name state.UsageName, cells state.UsageCells, _ string) {
		l := name.Labels()
		got[fmt.Sprintf("%s,%s,%d,%s", l.Route, l.Tag, l.Measure, l.Policy)] += cells.Total()[0]
	})
	if !maps.Equal(got, want) {
		c.t.Errorf("got %v, want %v", got, want)
	}
}

func sold() Request {
	return Request{Who: sender(1), Use: Use{noon, client}, Route: "chat", Tag: "large", Units: 5, Charges: []Charge{{Policy: "tokens", Units: 1e12}}}
}

func TestCellOf_FollowsTheOwner(t *testing.T) {
	at := noon.Truncate(time.Hour).Unix() + 10*60 // the meter's own hours begin at half past
	m, r := inKolkata(t), sold()
	r.TimeZone = "Asia/Tokyo"
	start, day := m.cellOf(at, r.TimeZone)
	got, want := [3]int64{(start - at) / 60, (m.cellEnd(at, r.TimeZone) - at) / 60, int64(day.Minute())}, [3]int64{-10, 20, 15 * 60}
	if got != want {
		t.Errorf("start, end and midnight are at the minutes %v, want %v", got, want)
	}
	if n := testing.AllocsPerRun(9, func() { m.Record(&r, noon) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestRecord_UnitsOutliveAKill(t *testing.T) {
	m, r := inKolkata(t), sold()
	if n := testing.AllocsPerRun(9, func() { m.Record(&r, noon) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
	c, m := newCluster(t), crash(t, m, "boot")
	c.wantUses(m, map[Who]state.UsageCounts{r.Who: {10}})
	c.wantRows(m, map[string]uint64{"chat,large,1,": 10, "chat,large,2,": 50, "chat,large,2,tokens": 1e13})
	c.wantUses(m, map[Who]state.UsageCounts{r.Who: {10}})
}

func TestRecord_UnstatedOutlivesAKill(t *testing.T) {
	m, r := inKolkata(t), sold()
	r.Outcome = state.UsageFailed
	r.Charges[0].Unstated = true
	r.Charges = append(r.Charges, Charge{Policy: "waived", Unstated: true}, Charge{Policy: "fixed", Units: 3})
	if n := testing.AllocsPerRun(9, func() { m.Record(&r, noon) }); n != 0 {
		t.Errorf("%v allocations, want none", n)
	}
	c, got := newCluster(t), map[string]state.UsageCounts{}
	c.after(crash(t, m, "boot"))
	c.EachUsageIn(state.UsageDay(uint16(noon.Unix()/86400)), nil, func(name state.UsageName, cells state.UsageCells, _ string) {
		if l := name.Labels(); l.Measure == state.MeasureUnstated {
			got[string(l.Policy)] = cells.Total()
		}
	})
	if want := (map[string]state.UsageCounts{"": {10, 50}, "tokens": {10, 1e13}, "waived": {10, 0}}); !maps.Equal(got, want) {
		t.Errorf("the unstated requests and units are %v, want %v", got, want)
	}
}

func TestRecord_LongestNames(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("ö", 256)
	r := Request{Who: Who{long, long, long}, Route: long, Tag: "\x00" + long, Units: 1, Charges: []Charge{{Policy: long, Units: 3}}}
	m := inKolkata(t)
	m.Record(&r, noon)
	cut := long[:maxRoute] + ",\uFFFD" + long[:96]
	newCluster(t).wantRows(m, map[string]uint64{cut + ",0,": 1, cut + ",2," + long[:maxPolicy]: 3})
}

func TestDraft_CountsOnce(t *testing.T) {
	t.Parallel()
	m, r := inKolkata(t), Request{Who: sender(1), Units: 1}
	d := m.NewDraft(noon)
	d.Write(&r)
	r.Charges = []Charge{{Policy: "tokens", Units: 2000}}
	d.Write(&r)
	newCluster(t).wantRows(crash(t, m, "boot"), map[string]uint64{",,0,": 1, ",,2,tokens": 2000})
	newCluster(t).wantRows(crash(t, m, "another boot"), nil)
	r.Tag, r.Charges[0].Units = "large", 150
	d.Commit(&r, noon)
	for _, m := range []*Meter{crash(t, m, "boot"), m} {
		newCluster(t).wantRows(m, map[string]uint64{",large,0,": 1, ",large,2,tokens": 150})
	}
}

func TestRecord_OneOrganizationCannotFillTheJournal(t *testing.T) {
	t.Parallel()
	m, flood, quiet := inKolkata(t), Who{"org_flood", strings.Repeat("x", 800), "key_a"}, sender(1)
	for m.share(0, quiet.Organization) == m.share(0, flood.Organization) {
		quiet.Organization += "x"
	}
	send := func(from int) {
		for i := range 2000 {
			m.Record(&Request{Who: flood, Tag: fmt.Sprint(from + i), Units: 1}, noon)
		}
	}
	send(0)
	m.journal.inUse.Add(CrowdedJournal / pageSize)
	send(2000)
	m.Count(quiet, state.UsageAdmitted, noon, Use{})
	m.journal.inUse.Add(-CrowdedJournal / pageSize)
	want := map[Who]state.UsageCounts{flood: {2000}, {"org_flood", state.UsageOther, state.UsageOther}: {2000}, quiet: {1}}
	if entries, got := m.Backlog().Entries, newCluster(t).after(m); entries != 2002 || !maps.Equal(got, want) {
		t.Errorf("%d entries with %v", entries, got)
	}
}

func TestSendGaps(t *testing.T) {
	t.Parallel()
	want := func(what string, m *Meter, gaps ...state.UsageGap) {
		t.Helper()
		c := newCluster(t)
		m.SendGaps(func(state.Command) (state.Result, error) { return state.Result{}, state.ErrUnknown })
		err := m.SendGaps(c.propose)
		if got, _ := c.UsageCoverage(); err != nil || !slices.Equal(got.Gaps, gaps) {
			t.Errorf("%s: %+v, %v; want %+v", what, got.Gaps, err, gaps)
		}
	}
	m, at := inKolkata(t), noon.UnixMilli()
	m.Sync(noon.Add(time.Minute))
	want("a kill", crash(t, m, "boot"))
	cut := crash(t, crash(t, m, "second boot"), "second boot")
	want("a power cut and then a kill", cut, state.UsageGap{From: at + 60_000, Until: at + 3_600_000, Reason: state.GapPowerLoss})
	want("after it was sent", cut)

	dir := filepath.Dir(cut.journal.file.Name())
	cut.Close()
	rebooted, err := Open(dir, "third boot", noon)
	if err != nil {
		t.Fatal(err)
	}
	defer rebooted.Close()
	want("a stop and a reboot", rebooted)

	m.journal.file.Close() // the file cannot grow, as on a full disk
	for i := range 6000 {
		m.Count(sender(i), state.UsageAdmitted, noon, Use{})
	}
	want("a full disk and then a kill", crash(t, m, "boot"), state.UsageGap{From: at, Until: at + 1000, Reason: state.GapCountsLost})
}

func BenchmarkRecord(b *testing.B) {
	for name, r := range map[string]Request{"plain": {Who: sender(0), Use: Use{noon, client}, Units: 1}, "tag_cost_and_policy": sold()} {
		b.Run(name, func(b *testing.B) {
			m, _ := Open("", "", noon)
			m.Configure(Zone{})
			b.ReportAllocs()
			for b.Loop() {
				m.Record(&r, noon)
			}
		})
	}
}
