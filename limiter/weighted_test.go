package limiter

import (
	"encoding/hex"
	"math"
	"os"
	"path/filepath"
	"testing"
)

// The records of whole sliding windows count on, over further restarts, until they have left the window.
func TestWeighted_RecordsCountOn(t *testing.T) {
	t.Parallel()
	for _, how := range []int{startKeep, startResized} {
		s := clockSim(1, Rule{Limit: 10, Window: 3600, Algorithm: SlidingWindow})
		n, b := s.nodes[0], newBucket(s.buckets[0].id, s.buckets[0].rule)
		for age, used := range []int64{2500, 5000} {
			w := b.open(b.span.at(s.now) - int64(age))
			w.used = used
			w.slot = n.led.records.claim(b, w)
		}
		for _, step := range []struct{ minutes, want int }{{0, 2}, {40, 0}, {2, 5}, {17, 0}, {2, 5}} {
			s.kill(n)
			s.start(n, how)
			s.advance(int64(step.minutes) * 60_000)
			s.live(1)
			if got, _ := s.ask(n, 10); got != step.want {
				t.Errorf("start %d, step %+v: %d admitted", how, step, got)
			}
		}
	}
}

// An ask as version 0.1.0 writes it gets an answer in its format. The cell is cumulative over the window.
func TestWeighted_Ask(t *testing.T) {
	t.Parallel()
	body, err := hex.DecodeString("01020300000000000000000000000009" + "3c" + "02" + "acd4821b" + "64" + "0c" + "04" + "03" + "64211422091502")
	if err != nil {
		t.Fatal(err)
	}
	l := newTestLedger("b", 1)
	ask := append(appendWeightedAsk(nil, header{0, nodeHash("a"), 1, 9, testStart}, &askMessage{receiver: l.selfHash})[:headerLen+8], body...)
	for _, ms := range []int64{testStart, testStart + 4000} {
		var out outbox
		l.receive(instant{ms: ms}, "a", ask, &out)
		r := reader{b: out.data}
		h, _, name, _, _, flags, cell := r.header(), r.fixed64(), r.bucket(), r.uvarint(), r.uvarint(), r.byte(), r.uvarint()
		if h.kind != typeWeightedAnswer || name.n != 28_333_334 || flags != 0 || cell != grains {
			t.Errorf("at %d: type %d, window %d, flags %d, cell %d", ms, h.kind, name.n, flags, cell)
		}
	}
}

// Loans in the earlier format move the whole limit, and no window admits more, however packets are repeated.
func TestWeighted_Loans(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		rule := Rule{Limit: 30, Window: 60, Algorithm: Algorithm(1 + seed%2)}
		s := restingSim(seed, 3, rule)
		for _, n := range s.nodes {
			for _, p := range *n.led.peers.list.Load() {
				p.weightedInc.Store(math.MaxUint64)
			}
		}
		s.advance(60_000 - s.now%60_000)
		for i := range uint64(55) {
			s.attempt(s.nodes[0], s.one(0))
			s.do(step{op: opReplay, a: 4, seed: seed<<8 | i})
			s.runUntil(s.now + 1000)
		}
		if s.admitted != 30 || s.failure != "" {
			t.Errorf("seed %d: %d of 30 admitted %s", seed, s.admitted, s.failure)
		}
	}
}

// While a node may go back, it leaves whole windows. Its own next start goes on with the parts.
func TestWeighted_WayBack(t *testing.T) {
	t.Parallel()
	rule, dir := Rule{Limit: 10, Window: 60, Algorithm: SlidingWindow}, t.TempDir()
	open := func(_ int, c *Config) { c.Dir, c.BootID, c.Incarnation = dir, "boot", 0 }
	c := openCluster(t, 1, open)
	_, first := take(c.node(0), rule, "s", 4)
	c.move(t, testStart+20_000)
	take(c.node(0), rule, "s", 3)
	c.node(0).downgradable.Store(true)
	c.kill(t, 0)
	words, unmap, err := mapFile(filepath.Join(dir, recordsName), -1)
	if err != nil {
		t.Fatal(err)
	}
	_, left, _, ok := openRecords(words, "boot")
	if err := unmap(); err != nil || !ok || len(left) != 1 || left[0].parts || left[0].lost || left[0].n != testStart/60_000 || left[0].ceiling != 7*grains {
		t.Fatalf("left %+v: %v", left, err)
	}
	stale := filepath.Join(dir, asidePrefix+"99")
	if err := os.WriteFile(stale, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if o, v := take(c.open(t, 0, open), rule, "s", 7); o != Refused || v.Remaining != 3 || v.ResetAt != first.ResetAt {
		t.Errorf("after the restart: %+v, want 3 left and more at %d", v, first.ResetAt)
	}
	if _, err := os.Stat(stale); err == nil {
		t.Error("the file of another incarnation is still there")
	}
}
