package limiter

import "encoding/binary"

// PacketNumber returns a packet's incarnation and sequence. The pair is unique per sender, and both only rise. ok is false if
// the bytes are not a packet of this version. A transport can use the numbers to detect replays; the limiter itself tolerates
// them.
func PacketNumber(packet []byte) (incarnation, sequence uint64, ok bool) {
	if len(packet) < headerLen || packet[0] != wireVersion {
		return 0, 0, false
	}
	return binary.LittleEndian.Uint64(packet[10:]), binary.LittleEndian.Uint64(packet[18:]), true
}
