package wire_test

import (
	"testing"

	"sluice/limiter/internal/wire"
)

func TestPacketNumber(t *testing.T) {
	t.Parallel()
	packet := append(wire.AppendHeader(nil, wire.Header{Kind: wire.TypeUpdates, Sender: 7, Inc: 1<<40 + 3, Seq: 1<<50 + 9, Clock: 1_700_000_000_000}), 0)
	if inc, seq, ok := wire.PacketNumber(packet); inc != 1<<40+3 || seq != 1<<50+9 || !ok {
		t.Errorf("%d, %d, %t", inc, seq, ok)
	}
	packet[0]++
	for _, none := range [][]byte{nil, packet, packet[:wire.HeaderLen-1]} {
		if _, _, ok := wire.PacketNumber(none); ok {
			t.Errorf("%x is a packet", none)
		}
	}
}
