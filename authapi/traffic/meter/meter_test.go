package meter

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest"
	"sluice/raftfsm/state"
)

var noon = time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)

var client = netip.MustParseAddr("192.0.2.1")

func sender(i int) Who {
	return Who{fmt.Sprintf("org_%d", i%3), strings.Repeat("ö", i%5*50), fmt.Sprintf("key_%x", uint64(i)*0x9e3779b97f4a7c15)}
}

// reopen opens a meter on a journal with these bytes.
func reopen(t *testing.T, journal []byte) *Meter {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, journalFile), journal, 0o600); err != nil {
		t.Fatal(err)
	}
	m, err := Open(dir, "boot", noon)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	return m
}

// onDisk returns what a process that is killed now leaves behind.
func onDisk(t *testing.T, m *Meter) []byte {
	t.Helper()
	data, err := os.ReadFile(m.journal.file.Name())
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// cluster applies the real rules in memory.
type cluster struct {
	*authtest.Cluster
	t *testing.T
}

func newCluster(t *testing.T) cluster { return cluster{authtest.NewCluster(), t} }

func (c cluster) propose(cmd state.Command) (state.Result, error) {
	return c.Propose(c.t.Context(), [16]byte{}, cmd)
}

// after sends what m has, and returns the sums of the day of noon and the next.
func (c cluster) after(m *Meter) map[Who]state.UsageCounts {
	c.t.Helper()
	if err := m.Send(c.propose); err != nil || m.Bytes() != 0 {
		c.t.Fatalf("Send: %v, and %d bytes stay", err, m.Bytes())
	}
	sums := map[Who]state.UsageCounts{}
	for day := range uint16(2) {
		c.EachUsageIn(state.UsageDay(uint16(noon.Unix()/86400)+day), nil, func(name state.UsageName, cells state.UsageCells, _ string) {
			organization, owner, subject := name.Parts()
			who, sum := Who{string(organization), string(owner), string(subject)}, cells.Total()
			sum.Add(sums[who])
			sums[who] = sum
		})
	}
	return sums
}

// wantUses checks that the cluster and m together have one use for each of the requests.
func (c cluster) wantUses(m *Meter, requests map[Who]state.UsageCounts) {
	c.t.Helper()
	var ids []string
	want := map[string]uint64{}
	for who, counts := range requests {
		ids, want[who.Subject] = append(ids, who.Subject), counts[0]+counts[1]+counts[2]
	}
	slices.Sort(ids)
	got, _, err := c.KeyUsageWith(m.Unsent(ids), math.MaxInt64, ids)
	for i, id := range ids {
		if err != nil || uint64(got[i].Count) != want[id] || got[i].LastIP != client.String() {
			c.t.Fatalf("%s has %+v, %v; want %d uses", id, got[i], err, want[id])
		}
	}
}

// Sends break off before or after any command, and the process is killed or not.
func TestMeter_ExactThroughFailuresAndKills(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	c, m, want := newCluster(t), reopen(t, nil), map[Who]state.UsageCounts{}
	for round := range 12 {
		for range 6000 {
			who, outcome := sender(random.IntN(8000)), random.IntN(3)
			at := noon.Add(time.Duration(random.IntN(3)) * 7 * time.Hour)
			m.Count(who, outcome, at, Use{at, client})
			sum := want[who]
			sum[outcome]++
			want[who] = sum
		}
		left := random.IntN(14)
		m.Send(func(cmd state.Command) (state.Result, error) {
			if left--; left >= 0 {
				return c.propose(cmd)
			}
			if round%2 == 0 {
				c.propose(cmd)
			}
			return state.Result{}, state.ErrUnknown
		})
		if round%3 == 0 {
			m = reopen(t, onDisk(t, m))
		}
		c.wantUses(m, want)
	}
	if got := c.after(m); !maps.Equal(got, want) {
		t.Errorf("the cluster has %d senders, want %d, or their counts differ", len(got), len(want))
	}
	c.wantUses(m, want)
}

// A slow cluster takes only one command before each Send runs out of time.
func TestMeter_GoesOnWhereItBrokeOff(t *testing.T) {
	t.Parallel()
	c, m := newCluster(t), reopen(t, nil)
	const senders = 10_000
	for i := range senders {
		m.Count(sender(i), state.UsageAdmitted, noon, Use{noon, client})
	}
	sends := 0
	for ; m.Bytes() > 0 && sends < 100; sends++ {
		before := c.Index()
		m.Send(func(cmd state.Command) (state.Result, error) {
			if c.Index() > before {
				return state.Result{}, state.ErrUnknown
			}
			return c.propose(cmd)
		})
	}
	if sends < 2 || m.Bytes() > 0 || len(c.after(m)) != senders {
		t.Errorf("%d bytes are left after %d sends, or rows are missing", m.Bytes(), sends)
	}
}

// A batch is sent in parts while requests go on. Then it is finished, or the process is killed.
func TestMeter_SendsInParts(t *testing.T) {
	t.Parallel()
	for _, killed := range []bool{false, true} {
		c, m, want := newCluster(t), reopen(t, nil), map[Who]state.UsageCounts{}
		count := func(senders int) {
			for i := range senders {
				m.Count(sender(i), state.UsageAdmitted, noon, Use{noon, client})
				want[sender(i)] = state.UsageCounts{want[sender(i)][0] + 1}
			}
		}
		const senders, commandRows = 10_000, 3000
		count(senders)
		if !m.CloseBatch() || m.CloseBatch() {
			t.Fatal("want exactly one closed batch")
		}
		rows := 0
		for _, fraction := range []float64{0.25, 0.25, 0.5, 0.75} {
			count(100)
			done, err := m.SendClosed(fraction, func(cmd state.Command) (state.Result, error) {
				result, err := c.propose(cmd)
				rows += result.Count
				return result, err
			})
			if least := int(2 * senders * fraction); done || err != nil || rows < least || rows > least+commandRows {
				t.Fatalf("%v of the batch: %d rows, done %v, %v; want %d rows, and at most one more command", fraction, rows, done, err, least)
			}
			c.wantUses(m, want)
		}
		if killed {
			m = reopen(t, onDisk(t, m))
		} else if done, err := m.SendClosed(1.1, c.propose); !done || err != nil || m.Backlog().Entries != 100 {
			t.Fatalf("the rest: done %v, %v; %d entries stay, want the 100 of the open batch", done, err, m.Backlog().Entries)
		}
		if !maps.Equal(c.after(m), want) {
			t.Errorf("killed %v: the cluster's counts differ", killed)
		}
		c.wantUses(m, want)
	}
}

// After a power cut, each sector is either the one that was synced or the latest.
func TestMeter_PowerCutCountsNothingTwice(t *testing.T) {
	t.Parallel()
	c, m := newCluster(t), reopen(t, nil)
	count := func(outcome int) []byte {
		for i := range 1000 {
			m.Count(sender(i), outcome, noon, Use{noon, client})
		}
		return onDisk(t, m)
	}
	synced := count(state.UsageAdmitted)
	c.after(m)
	torn, random := count(state.UsageRefused), rand.New(rand.NewPCG(3, 4))
	for at := 0; at < len(synced); at += 512 {
		if random.IntN(3) == 0 {
			copy(torn[at:at+512], synced[at:])
		}
	}
	saved := uint64(0)
	for who, got := range c.after(reopen(t, torn)) {
		if saved += got[1]; got[0] != 1 || got[1] > 1 || got[2] != 0 {
			t.Fatalf("%v has %v", who, got)
		}
	}
	for i := range 1000 {
		if got, _ := c.KeyUsage(sender(i).Subject); got[0].Count < 1 || got[0].Count > 2 || got[0].LastIP != client.String() && got[0].LastIP != "" {
			t.Fatalf("sender %d has the uses %+v", i, got[0])
		}
	}
	if saved == 0 || saved == 1000 {
		t.Errorf("%d of 1000 unsynced requests were saved, want some", saved)
	}
}

func TestMeter_CountsWhileItSends(t *testing.T) {
	t.Parallel()
	c, m := newCluster(t), reopen(t, nil)
	for i := range 50 {
		c.PutKey(state.APIKey{ID: sender(i).Subject, Hash: []byte{byte(i)}})
	}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for i := range 5000 {
				if m.Count(sender(i%50), state.UsageAdmitted, noon, Use{noon, client}); i%700 == 0 {
					m.Reserve()
					m.Send(c.propose)
					m.Unsent([]string{sender(0).Subject})
				}
			}
		})
	}
	wg.Wait()
	got := c.after(m)
	for i := range 50 {
		if got[sender(i)] != (state.UsageCounts{400}) {
			t.Errorf("sender %d has %v, want 400", i, got[sender(i)])
		}
	}
	c.wantUses(m, got)
}

// However often keys are used, a batch has one entry for each, and the log gets some bytes for each in a few commands.
func TestMeter_CostsByKeysAndNotByRequests(t *testing.T) {
	t.Parallel()
	c, m := newCluster(t), reopen(t, nil)
	const keys = 150_000
	whos := make([]Who, keys)
	for i := range whos {
		whos[i] = Who{Organization: "org_1", Subject: fmt.Sprintf("key_%026x", uint64(i)*0x9e3779b97f4a7c15)}
	}
	for minute := range 2 {
		at := noon.Add(time.Duration(minute) * time.Minute)
		for _, who := range whos {
			m.Count(who, state.UsageAdmitted, at, Use{at, client})
		}
	}
	if got := m.Backlog().Entries; got != keys {
		t.Errorf("%d entries for %d keys", got, keys)
	}
	size := 0
	err := m.Send(func(cmd state.Command) (state.Result, error) {
		data, _ := state.Encode(state.Envelope{Command: cmd})
		size += len(data)
		return c.propose(cmd)
	})
	if err != nil || c.Index() > keys/1000 || size > 64*keys {
		t.Errorf("%d keys took %d commands with %d bytes: %v", keys, c.Index(), size, err)
	}
}

func TestMeter_CountAllocatesNothing(t *testing.T) {
	m, who := reopen(t, nil), sender(1)
	if n := testing.AllocsPerRun(100, func() { m.Count(who, state.UsageAdmitted, noon, Use{noon, client}) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// A request that began earlier and ends later is not the last use.
func TestMeter_KeepsTheLatestUse(t *testing.T) {
	t.Parallel()
	m, who, other := reopen(t, nil), sender(1), netip.MustParseAddr("2001:db8::1")
	for _, step := range []struct {
		what string
		now  time.Duration
		use  Use
		want state.UseTally
	}{
		{"it began in the previous hour", 0, Use{noon.Add(-time.Second), client}, state.UseTally{Count: 1, LastAt: -1000, Address: client}},
		{"a later use", 2 * time.Minute, Use{noon.Add(2 * time.Minute), other}, state.UseTally{Count: 2, LastAt: 120_000, Address: other}},
		{"a slow request", 3 * time.Minute, Use{noon, client}, state.UseTally{Count: 3, LastAt: 120_000, Address: other}},
		{"one that counts at its beginning", 110 * time.Second, Use{noon.Add(110 * time.Second), client}, state.UseTally{Count: 4, LastAt: 120_000, Address: other}},
		{"not a use", 3 * time.Minute, Use{}, state.UseTally{Count: 4, LastAt: 120_000, Address: other}},
		{"the clock is set back", time.Second, Use{At: noon.Add(time.Second)}, state.UseTally{Count: 5, LastAt: 1000}},
	} {
		m.Count(who, state.UsageAdmitted, noon.Add(step.now), step.use)
		rows := state.UsageReader{Rest: reopen(t, onDisk(t, m)).Unsent([]string{who.Subject})[0].Rows}
		if step.want.LastAt += noon.UnixMilli(); !rows.Next() || rows.Cells.Tally() != step.want {
			t.Errorf("%s: %+v, want %+v", step.what, rows.Cells.Tally(), step.want)
		}
	}
}

// The journal in testdata is from release 6fac684, which has counted one admitted request of each of 40 senders.
func TestMeter_SendsTheJournalOfTheRelease(t *testing.T) {
	t.Parallel()
	journal, err := os.ReadFile("testdata/journal-6fac684")
	if err != nil {
		t.Fatal(err)
	}
	c, m := newCluster(t), reopen(t, journal)
	m.Count(sender(0), state.UsageRefused, noon, Use{noon, client})
	want := map[Who]state.UsageCounts{sender(0): {1, 1}}
	for i := 1; i < 40; i++ {
		want[sender(i)] = state.UsageCounts{1}
	}
	if got := c.after(m); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	c.wantUses(m, map[Who]state.UsageCounts{sender(0): {1}})
}

func TestMeter_ReportsWhatFindsNoRoom(t *testing.T) {
	t.Parallel()
	c, m := newCluster(t), reopen(t, nil)
	m.journal.file.Close() // the file cannot grow, as on a full disk
	for i := range 6000 {
		m.Count(sender(i), state.UsageAdmitted, noon, Use{noon, client})
	}
	if err, kept := m.Reserve(), len(c.after(m)); err == nil || m.Lost() == 0 || kept+int(m.Lost()) != 6000 {
		t.Errorf("kept %d and lost %d of 6000; Reserve: %v", kept, m.Lost(), err)
	}
	if m.Count(sender(7000), state.UsageAdmitted, noon, Use{noon, client}); c.after(m)[sender(7000)][0] != 1 {
		t.Error("the freed pages are not used again")
	}
}

func TestRecent_KeepsTheBusyInACrowd(t *testing.T) {
	t.Parallel()
	m, _ := Open("", "", noon)
	busy := sender(1)
	for i := range 40_000 {
		at := noon.Add(time.Duration(i) * 3 * time.Millisecond)
		if m.Count(sender(5*i), state.UsageAdmitted, at, Use{at, client}); i%4 == 0 {
			m.Count(busy, state.UsageRefused, at, Use{at, client})
		}
	}
	for minutes, want := range map[time.Duration]uint64{1: 10_000, 2: 5000, 3: 0} {
		var got state.UsageCounts
		m.Recent(noon.Add(minutes*time.Minute), func(who Who, counts state.UsageCounts) {
			if who == busy {
				got.Add(counts)
			}
		})
		if got != (state.UsageCounts{0, want}) {
			t.Errorf("in minute %d: %v, want %d refused", minutes, got, want)
		}
	}
}

// Whatever the file holds, the state accepts what is sent of it. Otherwise the node could never send again.
func FuzzJournal(f *testing.F) {
	m, _ := Open("", "", noon)
	m.Count(sender(1), state.UsageAdmitted, noon, Use{noon, client})
	m.Count(sender(1), state.UsageFailed, noon.Add(time.Hour), Use{noon.Add(time.Hour), client})
	m.Configure(Zone{})
	m.Record(new(sold()), noon)
	f.Add(bytes.TrimRight(m.journal.page(0), "\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		j := new(journal)
		j.mapSegment()
		copy(j.segments[0], data)
		newCluster(t).after(newMeter(j, noon))
	})
}
