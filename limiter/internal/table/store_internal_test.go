package table

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"sluice/limiter/internal/wire"
)

func TestArena_ReusesBlocks(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(6, 6))
	var a arena
	lengths := map[block]int{}
	var blocks []block
	most := 0
	for step := range 60_000 {
		grow := step/10_000%2 == 0
		if len(blocks) == 0 || grow == (rng.IntN(4) > 0) {
			n := 1 + rng.IntN(1<<(3+rng.IntN(9)))
			at := a.Alloc(n)
			if at == 0 || len(a.Bytes(at)) < n {
				t.Fatalf("step %d: no room for %d bytes", step, n)
			}
			if _, twice := lengths[at]; twice {
				t.Fatalf("step %d: block %x is given twice", step, at)
			}
			p := a.Bytes(at)
			for i := range p {
				p[i] = byte(at) ^ byte(at>>8)
			}
			lengths[at] = n
			blocks = append(blocks, at)
			if rng.IntN(3) == 0 {
				a.Mark(at, rng.IntN(2))
			}
		} else {
			i := rng.IntN(len(blocks))
			at := blocks[i]
			for _, c := range a.Bytes(at)[:lengths[at]] {
				if c != byte(at)^byte(at>>8) {
					t.Fatalf("step %d: block %x was overwritten", step, at)
				}
			}
			a.Release(at)
			delete(lengths, at)
			blocks[i] = blocks[len(blocks)-1]
			blocks = blocks[:len(blocks)-1]
		}
		pages := 0
		for _, p := range a.Pages {
			if p != nil {
				pages++
			}
		}
		if most = max(most, pages); step == 59_999 && pages >= most {
			t.Errorf("%d pages in use at the end, %d at most: none was given back", pages, most)
		}
	}
	seen := 0
	for at := a.Next(0); at != 0; at = a.Next(at + 1) {
		if _, known := lengths[at]; !known {
			t.Fatalf("block %x is visited though it is free", at)
		}
		seen++
	}
	if seen != len(blocks) {
		t.Fatalf("%d blocks visited of %d", seen, len(blocks))
	}
	if a.Alloc(maxBlock+1) != 0 {
		t.Error("a block longer than a page was given")
	}
}

// Whoever adds a field to what a bucket is made of has to say what becomes of it when the bucket is packed: kept by
// AppendPacked and unpack, a reason for packable to say no, or reckoned anew.
func TestPacked_KnowsEveryField(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		of   any
		want string
	}{
		{Bucket{}, "id span alg cell live dirty recent index kind listAt limit wins headroom slots rank know cells ask tok spare first"},
		{Window{}, "n used given received cells slot lost vague audited refused"},
		{wire.Cell{}, "value inc peer out kind after"},
		{wire.Counters{}, "n limit base wait lost vague ages parts"},
		{Known{}, "peer denied owing inc seq askSeq askPart askWant askSent quietTo counters"},
		{ask{}, "quietTo waiting byPart queued overdueAt waiters missed vain searchedAt searchFrom repeatFrom"},
		{Tokens{}, "content frac at limit burst spent spentAt spentLimit highest due room filled birth generation counted countFrom trade"},
		{TokenTrade{}, "in out levels listed lost yieldTo"},
		{Lease{}, "units end inc seq peer"},
		{Level{}, "content heard inc seq askSeq askMono askSent askWant askSilent replaced servedInc servedSeq quietTo counted countFrom denied peer"},
	} {
		var fields []string
		kind := reflect.TypeOf(c.of)
		for i := range kind.NumField() {
			fields = append(fields, kind.Field(i).Name)
		}
		if got := strings.Join(fields, " "); !strings.EqualFold(got, c.want) {
			t.Errorf("%s has the fields %q, its packed form knows of %q", kind, got, c.want)
		}
	}
}
