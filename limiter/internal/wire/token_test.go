package wire_test

import (
	"encoding/hex"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/wire"
)

// The bytes of the packets of token buckets, there and back.
func TestTokenWire_Golden(t *testing.T) {
	t.Parallel()
	name := wire.TokenName{ID: rule.BucketID{1, 2, 3, 15: 9}, Rule: rule.Rule{Limit: 100, Window: 60, Algorithm: rule.TokenBucket, Burst: 20}}
	const bucket = "01020300000000000000000000000009" + "3c" + "64" + "14"
	head := func(kind string) string {
		return "01" + kind + "0500000000000000" + "0200000000000000" + "8403000000000000" + "0201000000000000"
	}
	h := func(kind uint8) wire.Header { return wire.Header{kind, 5, 2, 900, 258} }
	check := func(got []byte, want string) *wire.Reader {
		t.Helper()
		if text := hex.EncodeToString(got); text != want {
			t.Fatalf("type %d:\n got %s\nwant %s", got[1], text, want)
		}
		r := &wire.Reader{B: got}
		if decoded := r.Header(); decoded != h(got[1]) {
			t.Fatalf("header %+v", decoded)
		}
		return r
	}
	ask := wire.LeaseAsk{Receiver: 77, TokenName: name, Ask: 9, Want: 1200, More: 5, Content: 300}
	r := check(wire.AppendLeaseAsk(nil, h(wire.TypeLeaseAsk), &ask), head("05")+"4d00000000000000"+bucket+"09"+"b009"+"05"+"ac02")
	if got := r.LeaseAsk(); got != ask || !r.Done() {
		t.Fatalf("got %+v, want %+v", got, ask)
	}
	answer := wire.LeaseAnswer{Receiver: 77, TokenName: name, ReceiverInc: 3, Ask: 9, Lent: 1200, Content: 300}
	r = check(wire.AppendLeaseAnswer(nil, h(wire.TypeLeaseAnswer), &answer), head("06")+"4d00000000000000"+bucket+"03"+"09"+"00"+"b009"+"ac02")
	if got := r.LeaseAnswer(); got != answer || !r.Done() {
		t.Fatalf("got %+v, want %+v", got, answer)
	}
	over := wire.LeaseEnd{Receiver: 77, TokenName: name, Ask: 9, Back: 7, Flags: wire.FlagInexact}
	r = check(wire.AppendLeaseEnd(nil, h(wire.TypeLeaseEnd), &over), head("07")+"4d00000000000000"+bucket+"09"+"07"+"02")
	if got := r.LeaseEnd(); got != over || !r.Done() {
		t.Fatalf("got %+v, want %+v", got, over)
	}
	clock := wire.ClockMessage{Receiver: 77, ReceiverInc: 3, Echo: 8, Mono: 258}
	r = check(wire.AppendClock(nil, h(wire.TypeClock), &clock), head("09")+"4d00000000000000"+"03"+"0800000000000000"+"0201000000000000")
	if got := r.Clock(); got != clock || !r.Done() {
		t.Fatalf("got %+v, want %+v", got, clock)
	}
	refill := wire.RefillMessage{Receiver: 77, ReceiverInc: 3, Entries: []wire.RefillEntry{{name, 9, 1200, 5, 700, 300}}}
	r = check(wire.AppendRefill(nil, h(wire.TypeRefill), &refill), head("18")+"4d00000000000000"+"03"+"01"+bucket+"09"+"b009"+"05"+"bc05"+"ac02")
	if got := r.Refill(new([wire.MaxRefillEntries]wire.RefillEntry)); !reflect.DeepEqual(got, refill) || !r.Done() {
		t.Fatalf("got %+v, want %+v", got, refill)
	}
	report := wire.PeerTokens{TokenName: name, Content: 300, Counted: 5, Age: 700}
	r = check(sim.AppendTokenUpdates(nil, h(wire.TypeTokenUpdates), 258, &report), head("08")+"00"+"01"+
		"0500000000000000"+"02"+"8407"+"8404"+"0201000000000000"+"01"+bucket+"ac02"+"05"+"bc05")
	if r.Byte() != 0 || r.Byte() != 1 {
		t.Fatal("not one group that goes no further")
	}
	g := r.TokenGroup(func(g wire.Header, mono int64, e wire.PeerTokens) {
		if e != report || mono != 258 || g != h(wire.TypeTokenUpdates) {
			t.Fatalf("got %+v at %d of %+v, want %+v", e, mono, g, report)
		}
	})
	if g != h(wire.TypeTokenUpdates) || !r.Done() {
		t.Fatalf("a group of %+v", g)
	}
}

// What cannot be is refused: a lease of nothing that is not denied, one that is, an ask without a name, a bucket that holds
// nothing.
func TestTokenWire_RefusesNonsense(t *testing.T) {
	t.Parallel()
	a, b := rule.NodeHash("a"), rule.NodeHash("b")
	name := wire.TokenName{ID: rule.BucketID{15: 9}, Rule: rule.Rule{Limit: 100, Window: 60, Algorithm: rule.TokenBucket, Burst: 20}}
	empty := name
	empty.Rule.Burst = 0
	answer := func(flags uint8, lent int64) []byte {
		return wire.AppendLeaseAnswer(nil, wire.Header{wire.TypeLeaseAnswer, a, 1, 1, 0}, &wire.LeaseAnswer{Receiver: b, TokenName: name, ReceiverInc: 1, Ask: 3, Flags: flags, Lent: lent})
	}
	for what, packet := range map[string][]byte{
		"nothing lent":               answer(0, 0),
		"denied and lent":            answer(wire.FlagDenied, 1),
		"an unknown flag":            answer(4, 1),
		"more than there is":         answer(0, 20_001),
		"an ask without one":         wire.AppendLeaseAsk(nil, wire.Header{wire.TypeLeaseAsk, a, 1, 1, 0}, &wire.LeaseAsk{Receiver: b, TokenName: name, Want: 1}),
		"no burst":                   wire.AppendLeaseEnd(nil, wire.Header{wire.TypeLeaseEnd, a, 1, 1, 0}, &wire.LeaseEnd{Receiver: b, TokenName: empty, Ask: 3}),
		"an unknown flag of an over": wire.AppendLeaseEnd(nil, wire.Header{wire.TypeLeaseEnd, a, 1, 1, 0}, &wire.LeaseEnd{Receiver: b, TokenName: name, Ask: 3, Flags: 1}),
		"a question that answers":    wire.AppendClock(nil, wire.Header{wire.TypeClock, a, 1, 1, 0}, &wire.ClockMessage{Receiver: b, Echo: 1, Mono: 1}),
		"a clock before its start":   wire.AppendClock(nil, wire.Header{wire.TypeClock, a, 1, 1, 0}, &wire.ClockMessage{Receiver: b, Mono: -1}),
		"a claim for no bucket":      wire.AppendRefill(nil, wire.Header{wire.TypeRefill, a, 1, 1, 0}, &wire.RefillMessage{Receiver: b}),
		"reports cut short":          sim.AppendTokenUpdates(nil, wire.Header{wire.TypeTokenUpdates, a, 1, 1, 0}, 5, &wire.PeerTokens{TokenName: name})[:100],
		"an unknown type":            wire.AppendHeader(nil, wire.Header{wire.TypeClock + 1, a, 1, 1, 0}),
	} {
		l := sim.NewTestLedger("b", 1)
		var out wire.Outbox
		l.Receive(rule.Instant{Millis: sim.TestStart}, "a", packet, &out)
		if l.Malformed.Load() != 1 || len(out.To) > 0 {
			t.Errorf("%s: refused %d times, %d packets answered", what, l.Malformed.Load(), len(out.To))
		}
	}
}

// A name says whose the bucket is, that it is nobody's, or nothing.
func TestWire_Tenants(t *testing.T) {
	t.Parallel()
	const id = "01000000000000000000000000000000"
	rl := rule.Rule{Limit: 100, Window: 60, Algorithm: rule.TokenBucket, Burst: 20}
	for want, name := range map[string]wire.TokenName{
		id + "3c6414":           {},
		id + "00040302013c6414": {Tenant: 0x01020304},
		id + "00000000003c6414": {NoTenant: true},
	} {
		name.ID, name.Rule = rule.BucketID{1}, rl
		packet := wire.AppendLeaseEnd(nil, wire.Header{}, &wire.LeaseEnd{TokenName: name, Ask: 1})[wire.HeaderLen:]
		r := wire.Reader{B: packet}
		if got := hex.EncodeToString(packet[8:]); !strings.HasPrefix(got, want) || r.LeaseEnd().TokenName != name || !r.Done() {
			t.Errorf("%+v is written as %s, want %s…, or is read differently", name, got, want)
		}
	}
	name := wire.BucketName{ID: rule.BucketID{1}, Rule: rule.Rule{Window: 60, Algorithm: rule.FixedWindow}, N: 1, Tenant: 0x01020304}
	r := wire.Reader{B: wire.AppendBucket(nil, &name)}
	if got := hex.EncodeToString(r.B); got != id+"00040302013c0102" || r.Bucket() != name || !r.Done() {
		t.Errorf("%+v is written as %s, or is read differently", name, got)
	}
}

func TestTokenWire_LargestRefillFits(t *testing.T) {
	t.Parallel()
	name := wire.TokenName{Rule: rule.Rule{Limit: rule.MaxLimit, Window: rule.MaxWindow, Burst: rule.MaxLimit}, Tenant: 1}
	e := wire.RefillEntry{name, wire.MaxRefillNumber, wire.MaxRefillNumber, rule.MaxWireUnit, rule.MaxRefill, rule.MaxWireUnit}
	m := wire.RefillMessage{ReceiverInc: math.MaxUint64, Entries: slices.Repeat([]wire.RefillEntry{e}, wire.MaxRefillEntries)}
	if n := len(wire.AppendRefill(nil, wire.Header{}, &m)); n > rule.MaxPacket {
		t.Errorf("the packet has %d bytes, want %d at most", n, rule.MaxPacket)
	}
}
