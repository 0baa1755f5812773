package gossip

import (
	"encoding/binary"
	mathrand "math/rand/v2"
	"testing"
	"time"
)

func numbered(incarnation, sequence uint64) []byte {
	p := make([]byte, 34)
	p[0] = 1
	binary.LittleEndian.PutUint64(p[10:], incarnation)
	binary.LittleEndian.PutUint64(p[18:], sequence)
	return p
}

// Against a model that remembers everything: a packet comes again if it came before, or if it is older than the window.
func TestNumbers_AgainstModel(t *testing.T) {
	t.Parallel()
	seed := uint64(time.Now().UnixNano())
	random := mathrand.New(mathrand.NewPCG(seed, 0))
	n := make(numbers)
	type number struct{ incarnation, sequence uint64 }
	seen, newest := map[number]bool{}, number{1, 1 << 20}
	first := true
	for step := range 200_000 {
		at := number{newest.incarnation, newest.sequence + uint64(random.IntN(8)) - 4}
		switch random.IntN(1000) {
		case 0:
			at.sequence += uint64(random.IntN(3 * numberWindow))
		case 1:
			at.sequence -= min(at.sequence, uint64(random.IntN(3*numberWindow)))
		case 2:
			at = number{newest.incarnation + 1, uint64(8 + random.IntN(1000))}
		case 3:
			at.incarnation--
		}
		want := seen[at]
		switch {
		case first:
			first, newest = false, at
		case at.incarnation < newest.incarnation, at.incarnation == newest.incarnation && at.sequence+numberWindow <= newest.sequence:
			want = true
		case at.incarnation > newest.incarnation || at.sequence > newest.sequence:
			newest = at
		}
		seen[at] = true
		if got := n.again("a", numbered(at.incarnation, at.sequence)); got != want {
			t.Fatalf("seed %d, step %d: %+v after %+v: %t, want %t", seed, step, at, newest, got, want)
		}
	}
	if n.again("b", numbered(newest.incarnation, newest.sequence)) {
		t.Error("another sender's number is taken for the first one's")
	}
	for range 2 {
		if n.again("a", []byte("no packet")) {
			t.Error("what has no number came again")
		}
	}
}

// A stand-in sends its own packets and those of a stopped node, whose numbers are far apart.
func TestNumbers_StandIn(t *testing.T) {
	t.Parallel()
	n := make(numbers)
	inName := func(name, incarnation, sequence uint64) []byte {
		p := numbered(incarnation, sequence)
		binary.LittleEndian.PutUint64(p[2:], name)
		return p
	}
	packets := [][]byte{inName(1, 2, 100), inName(2, 2, 1<<24), inName(1, 2, 101), inName(3, 7, 5), inName(1, 2, 102), inName(2, 2, 1<<24+1)}
	for _, replayed := range []bool{false, true} {
		for i, p := range packets {
			if got := n.again("a", p); got != replayed {
				t.Errorf("packet %d counts as a replay: %t, want %t", i, got, replayed)
			}
		}
	}
	for name := range uint64(3 * maxSenders) {
		n.again("a", inName(name, 1, 1))
	}
	if len(n) > maxSenders {
		t.Errorf("%d senders are remembered, want at most %d", len(n), maxSenders)
	}
}
