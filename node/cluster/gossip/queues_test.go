package gossip

import (
	"runtime"
	"testing"
)

// heapAfter is what the heap holds after a collection.
func heapAfter() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// Not parallel: it measures the heap. Under a flood the queue takes what it may and no more, counts the rest, and holds memory for what it took.
func TestInbox_Flood(t *testing.T) {
	const flood = 50_000
	check := func(name string, length, most int, rejected uint64, taken uint64) {
		t.Helper()
		if length != most || rejected != flood-taken {
			t.Errorf("%s: %d of %d in it and %d turned away out of %d, want %d and %d", name, length, most, rejected, flood, most, flood-taken)
		}
	}

	g := &Gossip{inbox: make(chan []byte, packetQueue)}
	before := heapAfter()
	packet := make([]byte, packetHeader+maxPacket)
	for range flood {
		(*gossipDelegate)(g).NotifyMsg(packet)
	}
	check("gossip", len(g.inbox), cap(g.inbox), uint64(g.dropped.Load()), uint64(cap(g.inbox)))
	if held, most := int64(heapAfter())-int64(before), int64(2*cap(g.inbox)*len(packet)); held > most+1<<20 {
		t.Errorf("gossip holds %d bytes after %d packets, want at most %d", held, flood, most)
	}
	runtime.KeepAlive(g)
}
