package meter

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi/authtest"
	"sluice/raftfsm/state"
)

var noon = time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)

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
	m, err := Open(dir, noon)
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
		c.EachUsage(state.UsageDay(uint16(noon.Unix()/86400)+day), func(name state.UsageName, cells state.UsageCells) {
			organization, owner, subject := name.Parts()
			who, sum := Who{string(organization), string(owner), string(subject)}, cells.Total()
			sum.Add(sums[who])
			sums[who] = sum
		})
	}
	return sums
}

// Sends break off before or after any command, and the process is killed or not.
func TestMeter_ExactThroughFailuresAndKills(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	c, m, want := newCluster(t), reopen(t, nil), map[Who]state.UsageCounts{}
	for round := range 12 {
		for range 6000 {
			who, outcome := sender(random.IntN(8000)), random.IntN(3)
			m.Count(who, outcome, noon.Add(time.Duration(random.IntN(3))*7*time.Hour))
			sum := want[who]
			sum[outcome]++
			want[who] = sum
		}
		left := random.IntN(8)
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
	}
	if got := c.after(m); !maps.Equal(got, want) {
		t.Errorf("the cluster has %d senders, want %d, or their counts differ", len(got), len(want))
	}
}

// A slow cluster takes only one command before each Send runs out of time.
func TestMeter_GoesOnWhereItBrokeOff(t *testing.T) {
	t.Parallel()
	c, m := newCluster(t), reopen(t, nil)
	const senders = 10_000
	for i := range senders {
		m.Count(sender(i), state.UsageAdmitted, noon)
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

// After a power cut, each sector is either the one that was synced or the latest.
func TestMeter_PowerCutCountsNothingTwice(t *testing.T) {
	t.Parallel()
	c, m := newCluster(t), reopen(t, nil)
	count := func(outcome int) []byte {
		for i := range 1000 {
			m.Count(sender(i), outcome, noon)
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
	if saved == 0 || saved == 1000 {
		t.Errorf("%d of 1000 unsynced requests were saved, want some", saved)
	}
}

func TestMeter_CountsWhileItSends(t *testing.T) {
	t.Parallel()
	c, m := newCluster(t), reopen(t, nil)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for i := range 5000 {
				if m.Count(sender(i%50), state.UsageAdmitted, noon); i%700 == 0 {
					m.Reserve()
					m.Send(c.propose)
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
}

func TestMeter_ReportsWhatFindsNoRoom(t *testing.T) {
	t.Parallel()
	c, m := newCluster(t), reopen(t, nil)
	m.journal.file.Close() // the file cannot grow, as on a full disk
	for i := range 6000 {
		m.Count(sender(i), state.UsageAdmitted, noon)
	}
	if err, kept := m.Reserve(), len(c.after(m)); err == nil || m.Lost() == 0 || kept+int(m.Lost()) != 6000 {
		t.Errorf("kept %d and lost %d of 6000; Reserve: %v", kept, m.Lost(), err)
	}
	if m.Count(sender(7000), state.UsageAdmitted, noon); c.after(m)[sender(7000)][0] != 1 {
		t.Error("the freed pages are not used again")
	}
}

func TestRecent_KeepsTheBusyInACrowd(t *testing.T) {
	t.Parallel()
	m, _ := Open("", noon)
	busy := sender(1)
	for i := range 40_000 {
		at := noon.Add(time.Duration(i) * 3 * time.Millisecond)
		if m.Count(sender(5*i), state.UsageAdmitted, at); i%4 == 0 {
			m.Count(busy, state.UsageRefused, at)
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
	m, _ := Open("", noon)
	m.Count(sender(1), state.UsageAdmitted, noon)
	m.Count(sender(1), state.UsageFailed, noon.Add(time.Hour))
	f.Add(bytes.TrimRight(m.journal.page(0), "\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		m, _ := Open("", noon)
		m.journal.mapSegment()
		copy(m.journal.segments[0], data)
		m.closed = m.journal.batches()
		newCluster(t).after(m)
	})
}
