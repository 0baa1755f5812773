package wire_test

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/wire"
)

func TestWire_RoundTrip(t *testing.T) {
	t.Parallel()
	h := wire.Header{Kind: wire.TypeAsk, Sender: 5, Inc: 2, Seq: 900, Clock: -3}
	ask := wire.AskMessage{Receiver: 77, BucketName: sim.SampleName(), Limit: 100, Want: 12, KnownInc: 4, Known: 3, Counters: sim.SampleCounters()}
	p := wire.AppendAsk(nil, h, &ask)
	r := wire.Reader{B: p}
	if got := r.Header(); got != h {
		t.Fatalf("header: got %+v, want %+v", got, h)
	}
	if got := r.Ask(); got != ask || !r.Done() {
		t.Fatalf("ask: got %+v (done %v), want %+v", got, r.Done(), ask)
	}
	h.Kind = wire.TypeAnswer
	answer := wire.AnswerMessage{Receiver: 77, BucketName: sim.SampleName(), ReceiverInc: 8, AskSeq: 900, Flags: wire.FlagDenied, Total: 40, Counters: sim.SampleCounters()}
	q := wire.AppendAnswer(nil, h, &answer)
	r = wire.Reader{B: q}
	r.Header()
	if got := r.Answer(); got != answer || !r.Done() {
		t.Fatalf("answer: got %+v (done %v), want %+v", got, r.Done(), answer)
	}
	if len(p) > rule.MaxPacket || len(q) > rule.MaxPacket {
		t.Fatalf("packets of %d and %d bytes, at most %d are allowed", len(p), len(q), rule.MaxPacket)
	}
}

// The bytes of version 1, so that a change of the format does not go unnoticed.
func TestWire_Golden(t *testing.T) {
	t.Parallel()
	ask := wire.AskMessage{Receiver: 77, BucketName: sim.SampleName(), Limit: 100, Want: 12, KnownInc: 4, Known: 3, Counters: sim.SampleCounters()}
	got := hex.EncodeToString(wire.AppendAsk(nil, wire.Header{wire.TypeAsk, 5, 2, 900, 258}, &ask))
	want := "010e050000000000000002000000000000008403000000000000" + "0201000000000000" + "4d00000000000000" +
		"01020300000000000000000000000009" + "3c" + "02" + "c0c5aab003" + "64" + "0c" + "0000" + "04" + "03" + "640d220302052114014b"
	if got != want {
		t.Fatalf("ask:\n got %s\nwant %s", got, want)
	}
	name, c := sim.SampleName(), sim.SampleCounters()
	relay := append(wire.AppendGroup(append(wire.AppendHeader(nil, wire.Header{wire.TypeRelay, 5, 2, 900, 258}), 1, 1), wire.Header{wire.TypeUpdates, 6, 3, 300, -129}), 1)
	got = hex.EncodeToString(wire.AppendCounters(wire.AppendBucket(relay, &name), &c))
	want = "0111050000000000000002000000000000008403000000000000" + "0201000000000000" + "01" + "01" + "0600000000000000" + "03" + "ac02" + "8102" +
		"01" + "01020300000000000000000000000009" + "3c" + "02" + "c0c5aab003" + "640d220302052114014b"
	if got != want {
		t.Fatalf("relay:\n got %s\nwant %s", got, want)
	}
}

// strictPackets returns an ask and transfers from node "a" to node "b", with all that level 16 has added.
func strictPackets() (ask wire.AskMessage, transfers wire.TransferMessage, packets [][]byte) {
	ask = wire.AskMessage{Receiver: rule.NodeHash("b"), BucketName: sim.SampleName(), Search: true, Counters: sim.SampleCounters(), Released: 2000}
	ask.Counters.Oldest, ask.Counters.Newest = 5, 300
	transfers = wire.TransferMessage{Receiver: ask.Receiver, BucketName: ask.BucketName, Transfers: []wire.Transfer{
		{N: ask.N, TransferCounter: wire.TransferCounter{Kind: wire.TransferRelease, Inc: 1, Value: 1000}},
		{N: ask.N + 16, TransferCounter: wire.TransferCounter{Kind: wire.TransferGrant, After: 16, Inc: 1, Value: 1000}},
	}}
	header := func(kind uint8) wire.Header {
		return wire.Header{Kind: kind, Sender: rule.NodeHash("a"), Inc: 1, Seq: 1}
	}
	return ask, transfers, [][]byte{
		wire.AppendAsk(nil, header(wire.TypeAsk), &ask), wire.AppendTransfers(nil, header(wire.TypeTransfers), &transfers),
	}
}

func TestWire_StrictWindows(t *testing.T) {
	t.Parallel()
	ask, transfers, packets := strictPackets()
	for i, want := range []string{"03" + "0000" + "644d220302052114014b" + "05a802" + "d00f", "02" + "001101e807" + "101001e807"} {
		if got := hex.EncodeToString(packets[i]); !strings.HasSuffix(got, want) {
			t.Errorf("packet %d is %s, want the end %s", i, got, want)
		}
	}
	r := wire.Reader{B: packets[0][wire.HeaderLen:]}
	if got := r.Ask(); got != ask || !r.Done() {
		t.Errorf("got %+v (done %v), want %+v", got, r.Done(), ask)
	}
	r = wire.Reader{B: packets[1][wire.HeaderLen:]}
	if got := r.Transfers(); !slices.Equal(got.Transfers, transfers.Transfers) || !r.Done() {
		t.Errorf("got %+v (done %v), want %+v", got, r.Done(), transfers)
	}
}

func TestWire_RefusesEveryCut(t *testing.T) {
	t.Parallel()
	_, _, strict := strictPackets()
	for _, packet := range append(sim.SamplePackets(), strict...) {
		l := sim.NewTestLedger("b", 1)
		for n := range len(packet) {
			before := l.Malformed.Load() + l.Foreign.Load()
			var out wire.Outbox
			l.Receive(rule.Instant{Millis: 1_700_000_040_000}, "a", packet[:n], &out)
			if l.Malformed.Load()+l.Foreign.Load() != before+1 {
				t.Fatalf("type %d cut to %d of %d bytes was not refused", packet[1], n, len(packet))
			}
		}
		var out wire.Outbox
		before := l.Malformed.Load()
		l.Receive(rule.Instant{Millis: 1_700_000_040_000}, "a", append(bytes.Clone(packet), 0), &out)
		if l.Malformed.Load() != before+1 {
			t.Fatalf("type %d with a byte too many was not refused", packet[1])
		}
		bad := bytes.Clone(packet)
		bad[0]++
		l.Receive(rule.Instant{Millis: 1_700_000_040_000}, "a", bad, &out)
		if l.Malformed.Load() != before+2 {
			t.Fatalf("type %d of an unknown version was not refused", packet[1])
		}
	}
}
