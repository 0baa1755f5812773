package rules_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func numbers(from, to int) (out []int) {
	for i := from; i < to; i++ {
		out = append(out, i)
	}
	return out
}

// resetNumbers maps the buckets' numbers to their resets.
func resetNumbers(f *fsmtest.Fixture) map[int]state.Reset {
	out := map[int]state.Reset{}
	for _, r := range f.FSM.Resets() {
		out[int(binary.BigEndian.Uint64(r.Bucket))] = r
	}
	return out
}

func TestResetBucket(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	calls := 0
	f.FSM.Subscribe(func() { calls++ })
	f.Must(state.Horizon{Until: f.Now + 5000})
	if got := f.FSM.Resets(); len(got) != 0 {
		t.Fatalf("before any: %+v", got)
	}
	c := fsmtest.ResetOf(f.Now, 2, 60, 2, 1)
	c.Audit = []state.AuditEvent{fsmtest.Event("reset", "org_a", "limit.reset", f.Now)}
	f.Raises(false, func() { f.Must(c) })
	first := f.Index
	want := []state.Reset{
		{Bucket: fsmtest.BucketName(1), Generation: first, At: c.At, Policy: "api_key", Algorithm: 2, Window: 60},
		{Bucket: fsmtest.BucketName(2), Generation: first, At: c.At, Policy: "api_key", Algorithm: 2, Window: 60},
	}
	if got := f.FSM.Resets(); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if events, _ := f.Audit(state.AuditFilter{Event: "limit.reset"}, "", 10); len(events) != 1 {
		t.Errorf("audit: %+v", events)
	}
	result := f.Must(fsmtest.ResetOf(f.Now, 1, 60, 2))
	if got := resetNumbers(f)[2]; got.Generation != result.Index || result.Count != 1 || got.Algorithm != 1 {
		t.Errorf("reset again: %+v, result %+v", got, result)
	}
	if got := resetNumbers(f)[1]; got.Generation != first || calls != 3 {
		t.Errorf("another bucket: %+v; %d calls, want 3", got, calls)
	}
	f.Must(fsmtest.ResetOf(f.Now+1<<60, 1, 60, 2))
	if got := resetNumbers(f)[2]; got.At > f.Now+5000 {
		t.Errorf("a clock in the future: %+v", got)
	}
	f.Refused(state.CodeInvalid, state.ResetBucket{At: f.Now})
	f.Refused(state.CodeInvalid, fsmtest.ResetOf(f.Now, 1, 60, 3, 3))
	f.Refused(state.CodeInvalid, fsmtest.ResetOf(f.Now, 1, -1, 3))
	f.Refused(state.CodeInvalid, fsmtest.ResetOf(f.Now, 1, 2_678_401, 3))
	f.Refused(state.CodeInvalid, fsmtest.ResetOf(f.Now, 1, 60, numbers(10, 75)...))
	f.Refused(state.CodeInvalid, state.ResetBucket{At: f.Now, Buckets: []state.ResetTarget{{Bucket: []byte("short")}}})
	if len(resetNumbers(f)) != 2 {
		t.Errorf("a refusal changed something: %+v", resetNumbers(f))
	}
}

// Many resets: the oldest whose time has passed are handed back at the horizon, then dropped; what is too young stays, and
// beyond the bound nothing is taken any more.
func TestResetBucket_HandsBackAndForgets(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	const day = int64(24 * 60 * 60 * 1000)
	at := f.Now
	f.Must(state.Horizon{Until: at})
	fill := func(from, to int, algorithm uint8, window int64) {
		for i := from; i < to; i += 64 {
			f.Must(fsmtest.ResetOf(at, algorithm, window, numbers(i, min(i+64, to))...))
		}
	}
	fill(0, 100, 2, 60)             // a minute
	fill(100, 200, 2, 30*24*3600)   // a month
	fill(200, 300, 3, 60)           // has no windows to hand back at
	fill(300, 400, 0, 0)            // not known what it is
	fill(400, 2048, 1, 24*60*60)    // a day
	fill(2048, 4096, 1, 31*24*3600) // beyond half, but all are young
	for i, r := range resetNumbers(f) {
		if r.Until != 0 {
			t.Fatalf("bucket %d was handed back at once: %+v", i, r)
		}
	}
	f.Refused(state.CodeTooManyResets, fsmtest.ResetOf(at, 1, 60, 5000))
	f.Must(fsmtest.ResetOf(at, 2, 60, 0)) // one that is kept anyway

	at += day + 200_000
	f.Must(state.Horizon{Until: at})
	// The time of minutes has passed: 99 of them can be handed back, and not the first, which was reset again.
	f.Must(fsmtest.ResetOf(at, 2, 60, 0))
	for i, r := range resetNumbers(f) {
		if want := i > 0 && i < 100; (r.Until == at) != want || r.Until != 0 && !want {
			t.Fatalf("bucket %d: %+v, handed back %v", i, r, want)
		}
	}
	f.Refused(state.CodeTooManyResets, fsmtest.ResetOf(at, 1, 60, 5000))
	// A proposer with a clock in the future moves nothing.
	f.Refused(state.CodeTooManyResets, fsmtest.ResetOf(at+1000*day, 1, 60, 5000))

	// Reset again, a bucket keeps the time at which its earlier generation ended.
	f.Must(fsmtest.ResetOf(at, 2, 60, 1))
	if r := resetNumbers(f)[1]; r.Until != 0 || r.Earlier != at {
		t.Errorf("reset after it was handed back: %+v", r)
	}
	handed := at
	at += day + 120_000
	f.Must(state.Horizon{Until: at})
	f.Refused(state.CodeTooManyResets, fsmtest.ResetOf(at, 1, 60, 5000)) // one millisecond is lacking
	at++
	f.Must(state.Horizon{Until: at})
	f.Must(fsmtest.ResetOf(at, 1, 60, 5000))
	all := resetNumbers(f)
	if _, ok := all[2]; ok || len(all) != 4096-98+1 {
		t.Errorf("what was handed back at %d is kept at %d; %d resets", handed, at, len(all))
	}
	at += 2 * day
	f.Must(state.Horizon{Until: at})
	f.Must(fsmtest.ResetOf(at, 1, 60, 5001))
	var back []int
	for i, r := range resetNumbers(f) {
		if r.Until == at {
			back = append(back, i)
		}
	}
	slices.Sort(back)
	// Those of a day, and 5000.
	if len(back) != 1649 || back[0] != 400 || back[1647] != 2047 || back[1648] != 5000 {
		t.Errorf("%d handed back, %v", len(back), back[:min(3, len(back))])
	}
}

// If all resets were young when the table filled up, only a command that finds no room can hand them back.
func TestResetBucket_FullTableEmptiesFromLevel5On(t *testing.T) {
	t.Parallel()
	for _, level := range []uint64{4, 5} {
		f := fsmtest.Fresh(t)
		at := f.Now
		f.Must(state.RaiseLevel{Level: level})
		f.Must(state.Horizon{Until: at})
		for i := 0; i < 4096; i += 64 {
			f.Must(fsmtest.ResetOf(at, 1, 60, numbers(i, i+64)...))
		}
		for day, want := range []state.Result{{Outcome: state.OutcomeNoRoom}, {Count: 1}} {
			if level < 5 {
				want = state.Result{Refused: state.CodeTooManyResets}
			}
			at += 25 * 60 * 60 * 1000
			f.Must(state.Horizon{Until: at})
			if got := f.Do(fsmtest.ResetOf(at, 1, 60, 5000)); got.Refused != want.Refused || got.Outcome != want.Outcome || got.Count != want.Count {
				t.Errorf("level %d, day %d: got %+v, want %+v", level, day, got, want)
			}
			if oldest := resetNumbers(f)[0]; day == 0 && (oldest.Until == at) != (level == 5) {
				t.Errorf("level %d: the oldest reset is %+v", level, oldest)
			}
		}
	}
}

// owned is a reset of some buckets for a customer.
func owned(customer string, at int64, algorithm uint8, window, fill int64, buckets ...int) state.ResetBucket {
	c := fsmtest.ResetOf(at, algorithm, window, buckets...)
	c.Owner = customer
	for i := range c.Buckets {
		c.Buckets[i].Fill = fill
	}
	return c
}

// greedy resets buckets for a customer until there is no room, four at a time.
func greedy(f *fsmtest.Fixture, customer string, at int64, algorithm uint8, fill int64, next *int) (got int) {
	for ; f.Must(owned(customer, at, algorithm, 60, fill, numbers(*next, *next+4)...)).Count == 4; *next += 4 {
		got += 4
	}
	return got
}

// Customers share the room for their resets: one that takes all it gets keeps nobody else out, nor the operators.
func TestResetBucket_CustomersShareTheRoom(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 3})
	f.Must(state.Horizon{Until: f.Now})
	next := 0
	if got := greedy(f, "org_first", f.Now, 3, 60, &next); got < 64 || got > 1024/8 {
		t.Errorf("the first customer has %d resets", got)
	}
	if f.Must(owned("org_first", f.Now, 3, 60, 60, 0)).Count != 1 {
		t.Error("a bucket that is remembered as reset was not reset again")
	}
	for i := range 20 {
		if got := greedy(f, fmt.Sprint("org_", i), f.Now, 3, 60, &next); got < 4 {
			t.Fatalf("customer %d has %d resets", i+2, got)
		}
	}
	f.Must(fsmtest.ResetOf(f.Now, 1, 60, numbers(100_000, 100_064)...)) // an operator's
}

// Customers' resets end once the buckets would be as they are without them. That makes room, even if the only customer is refused.
func TestResetBucket_CustomersResetsEnd(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name      string
		algorithm uint8
		fill      int64
	}{{"fixed window", 1, 0}, {"token bucket", 3, 120}, {"slow token bucket", 3, 24 * 3600}} {
		f := fsmtest.Fresh(t)
		at, next := f.Now, 0
		f.Must(state.RaiseLevel{Level: 3})
		f.Must(state.Horizon{Until: at})
		first := greedy(f, "org_first", at, tt.algorithm, tt.fill, &next)
		for range 2 {
			at += (2*60+tt.fill)*1000 + 11*60*1000
			f.Must(state.Horizon{Until: at})
			greedy(f, "org_first", at, tt.algorithm, tt.fill, &next)
		}
		if got := len(resetNumbers(f)); next < 2*first || got > first+4 {
			t.Errorf("%s: %d buckets were reset in all, %d at first; %d are remembered", tt.name, next, first, got)
		}
	}
}

// A token bucket's reset that an operator made ends too, if there are many.
func TestResetBucket_TokenBucketsEndFromLevel3On(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint64]bool{2: false, 3: true} {
		f := fsmtest.Fresh(t)
		at := f.Now
		f.Must(state.RaiseLevel{Level: level})
		f.Must(state.Horizon{Until: at})
		for i := 0; i < 2048; i += 64 { // beyond as many the oldest are handed back
			f.Must(fsmtest.ResetOf(at, 3, 60, numbers(i, i+64)...))
		}
		at += 25 * 60 * 60 * 1000
		f.Must(state.Horizon{Until: at})
		f.Must(fsmtest.ResetOf(at, 3, 60, 5000))
		if got := resetNumbers(f)[0].Until != 0; got != want {
			t.Errorf("at level %d the oldest was handed back: %v, want %v", level, got, want)
		}
	}
}

func TestResetBucket_EmptiesQuotas(t *testing.T) {
	t.Parallel()
	f, id := fsmtest.Fresh(t), fsmtest.Month(1)
	f.Must(state.RaiseLevel{Level: 5})
	f.SpendQuota(7, id, 150)
	target := state.ResetTarget{Bucket: fsmtest.BucketName(9999), Quota: id[:]}
	with := func(c state.ResetBucket) state.ResetBucket {
		c.Buckets = append(c.Buckets, target)
		return c
	}

	// A customer without room for a rate resets nothing.
	f.Must(owned("org_a", f.Now, 1, 60, 0, numbers(0, 64)...))
	if r := f.Must(with(owned("org_a", f.Now, 1, 60, 0, numbers(64, 127)...))); r.Outcome != state.OutcomeNoRoom || f.Quota(id).Owed != 50 {
		t.Errorf("without room: %+v, %+v", r, f.Quota(id))
	}
	f.Refused(state.CodeInvalid, with(fsmtest.ResetOf(f.Now, 1, -1, 200)))
	for _, bad := range [][]byte{id[:23], make([]byte, 24)} {
		f.Refused(state.CodeInvalid, state.ResetBucket{Buckets: []state.ResetTarget{target, {Quota: bad}}})
	}

	// A quota needs no room, even if the cluster has none left.
	for first := 64; first < 4096; first += 64 {
		f.Must(fsmtest.ResetOf(f.Now, 1, 60, numbers(first, first+64)...))
	}
	f.Refused(state.CodeTooManyResets, with(fsmtest.ResetOf(f.Now, 1, 60, 5000)))
	c := with(state.ResetBucket{At: f.Now, Owner: "org_a", Audit: []state.AuditEvent{fsmtest.Event("reset", "org_a", "limit.reset", f.Now)}})
	result := f.Must(c)
	if r := f.Quota(id); result.Count != 1 || len(r.Spent) != 0 || r.Owed != 0 || len(f.FSM.Resets()) != 4096 {
		t.Errorf("result %+v, record %+v, %d generations", result, r, len(f.FSM.Resets()))
	}
	if events, _ := f.Audit(state.AuditFilter{Event: "limit.reset"}, "", 10); len(events) != 1 || !slices.Equal(f.Served(id), []int64{150}) {
		t.Errorf("audit %+v, served %v", events, f.Served(id))
	}

	f.SpendQuota(7, id, 10)
	if result := f.Must(with(fsmtest.ResetOf(f.Now, 1, 60, 0))); result.Count != 2 || len(f.Quota(id).Spent) != 0 || resetNumbers(f)[0].Generation != f.Index {
		t.Errorf("with a rate: result %+v, record %+v", result, f.Quota(id))
	}
}
