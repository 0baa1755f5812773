package refusal

import (
	"fmt"
	"net/netip"
	"testing"

	"sluice/authapi/credential"
	"sluice/limiter"
)

func noteOf(client byte, at int64) *Note {
	n := &Note{At: at, Status: 429, Policy: "p", Bucket: limiter.BucketID{client}, Principal: *credential.Anonymous, Address: netip.AddrFrom16([16]byte{0x20, client, 15: 1})}
	n.IDLen = copy(n.ID[:], fmt.Sprint("request", at))
	return n
}

func TestMemory_BurstAndFlood(t *testing.T) {
	m := NewMemory()
	for at := range int64(100) {
		m.Add(noteOf(1, at))
	}
	for _, id := range []string{"request0", "request99"} {
		if found := m.Find(Filter{Request: id}); len(found) != 1 {
			t.Errorf("%s: %+v, want it once", id, found)
		}
	}
	quiet := Filter{Address: "2001::/64"}
	if found := m.Find(quiet); len(found) != MaxFound || found[0].Millis != 99 || found[MaxFound-1].Millis != 100-MaxFound {
		t.Errorf("want the newest first: %+v", found)
	}
	flood := noteOf(2, 100)
	if n := testing.AllocsPerRun(50_000, func() { m.Add(flood) }); n != 0 {
		t.Errorf("%v allocations for a refusal", n)
	}
	if found := m.Find(quiet); len(found) != clientNotes || found[0].RequestID != "request99" {
		t.Errorf("after another client's flood: %+v", found)
	}
}

func BenchmarkMemory_Add(b *testing.B) {
	m, n := NewMemory(), noteOf(1, 1)
	for b.Loop() {
		m.Add(n)
	}
}

func TestMemory_ChecksPushOutNoRequests(t *testing.T) {
	m := NewMemory()
	m.Add(noteOf(1, 1))
	check, key := noteOf(1, 2), []byte("customer")
	if n := testing.AllocsPerRun(10_000, func() { m.AddCheck(check, [MaxKeys]Key{m.KeyOfBytes(key)}) }); n != 0 {
		t.Errorf("%v allocations for a check", n)
	}
	for f, want := range map[Filter]int{{}: 1, {Request: "request1"}: 1, {Checked: "customer"}: clientNotes, {Checked: "other"}: 0} {
		if found := m.Find(f); len(found) != want {
			t.Errorf("%+v: %+v, want %d", f, found, want)
		}
	}
}
