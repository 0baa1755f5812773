package gossip

import (
	"hash/maphash"

	"sluice/limiter"
)

// replayFilter remembers hashes of recent packets to detect duplicates. Every packet has a fresh nonce, so no two genuine
// packets are equal. The filter may miss a duplicate, which does no harm. Not safe for concurrent use.
type replayFilter struct {
	seed  maphash.Seed // random, so that an attacker cannot choose collisions
	slots []uint64     // by the hash's low bits; made with the first packet
}

// seen records a packet and reports whether it was already recorded.
func (f *replayFilter) seen(packet []byte) bool {
	if f.slots == nil {
		f.slots = make([]uint64, replayWindow)
	}
	h := maphash.Bytes(f.seed, packet)
	slot := &f.slots[h&(replayWindow-1)]
	if *slot == h {
		return true
	}
	*slot = h
	return false
}

// numberWindow is how far behind its sender's newest packet one may come without being taken for an old one.
const numberWindow = 4096

// maxSenders bounds the size of numbers. It leaves room for each of 27 members to stand in for every other.
const maxSenders = 1024

// numbers detects replays of any age by the sequence numbers of the limiter's packets. Not safe for concurrent use.
type numbers map[sender]*senderNumbers

// sender is a source of numbered packets. A stand-in is several, because it continues the numbers of each stopped node.
type sender struct {
	member string // the id of the node that sends the packets
	name   uint64 // see limiter.PacketSender
}

type senderNumbers struct {
	incarnation, newest uint64
	seen                [numberWindow / 64]uint64 // a bit for each of the last, at its number's place
}

// again records a packet and reports whether it came before or is too old to tell. It returns false for a packet without a
// number.
func (n numbers) again(from string, packet []byte) bool {
	incarnation, sequence, ok := limiter.PacketNumber(packet)
	if !ok {
		return false
	}
	key := sender{from, limiter.PacketSender(packet)}
	s := n[key]
	switch {
	case s == nil:
		if len(n) >= maxSenders {
			clear(n) // most have left the cluster, and the next packets of the others restore their numbers
		}
		s = &senderNumbers{incarnation: incarnation, newest: sequence}
		n[key] = s
	case incarnation < s.incarnation:
		return true
	case incarnation > s.incarnation:
		*s = senderNumbers{incarnation: incarnation, newest: sequence}
	case sequence > s.newest:
		if sequence-s.newest >= numberWindow {
			clear(s.seen[:])
		} else {
			for at := s.newest + 1; at <= sequence; at++ {
				s.seen[at/64%uint64(len(s.seen))] &^= 1 << (at % 64)
			}
		}
		s.newest = sequence
	case s.newest-sequence >= numberWindow:
		return true
	}
	word, bit := &s.seen[sequence/64%uint64(len(s.seen))], uint64(1)<<(sequence%64)
	if *word&bit != 0 {
		return true
	}
	*word |= bit
	return false
}
