package rule

import (
	"encoding/binary"
	"math/bits"
)

// Hash128 returns the SipHash-2-4 of the concatenated parts, with 128 bits of output (Aumasson and Bernstein, 2012). SipHash is
// a keyed hash for short inputs that an attacker may choose. Hash128 does not allocate.
func Hash128(key *[16]byte, parts ...[]byte) (lo, hi uint64) {
	k0 := binary.LittleEndian.Uint64(key[:8])
	k1 := binary.LittleEndian.Uint64(key[8:])
	s := sipState{
		v0: k0 ^ 0x736f6d6570736575,
		v1: k1 ^ 0x646f72616e646f6d ^ 0xee,
		v2: k0 ^ 0x6c7967656e657261,
		v3: k1 ^ 0x7465646279746573,
	}
	var block [8]byte
	fill, total := 0, 0
	for _, p := range parts {
		total += len(p)
		for len(p) > 0 {
			if fill == 0 && len(p) >= 8 {
				s = s.word(binary.LittleEndian.Uint64(p))
				p = p[8:]
				continue
			}
			n := copy(block[fill:], p)
			fill += n
			p = p[n:]
			if fill == 8 {
				s = s.word(binary.LittleEndian.Uint64(block[:]))
				fill = 0
			}
		}
	}
	for i := fill; i < 8; i++ {
		block[i] = 0
	}
	block[7] = byte(total)
	s = s.word(binary.LittleEndian.Uint64(block[:]))
	s.v2 ^= 0xee
	s = s.round().round().round().round()
	lo = s.v0 ^ s.v1 ^ s.v2 ^ s.v3
	s.v1 ^= 0xdd
	s = s.round().round().round().round()
	return lo, s.v0 ^ s.v1 ^ s.v2 ^ s.v3
}

type sipState struct{ v0, v1, v2, v3 uint64 }

// word mixes the message word m into the state. Like sipState.round, it takes and returns the state by value, so that the state
// stays in registers.
func (s sipState) word(m uint64) sipState {
	s.v3 ^= m
	s = s.round().round()
	s.v0 ^= m
	return s
}

func (s sipState) round() sipState {
	s.v0 += s.v1
	s.v1 = bits.RotateLeft64(s.v1, 13) ^ s.v0
	s.v2 += s.v3
	s.v3 = bits.RotateLeft64(s.v3, 16) ^ s.v2
	s.v0 = bits.RotateLeft64(s.v0, 32) + s.v3
	s.v2 += s.v1
	return sipState{
		s.v0,
		bits.RotateLeft64(s.v1, 17) ^ s.v2,
		bits.RotateLeft64(s.v2, 32),
		bits.RotateLeft64(s.v3, 21) ^ s.v0,
	}
}

// Mix64 is the finalizer of SplitMix64: every bit of x affects every bit of the result.
func Mix64(x uint64) uint64 {
	x ^= x >> 30
	x *= 0xbf58476d1ce4e5b9
	x ^= x >> 27
	x *= 0x94d049bb133111eb
	return x ^ x>>31
}

// NodeHash returns the hash of a node's ID, which stands for the node in packets. The hash also decides which nodes get the
// remainder of a limit that does not divide evenly (by rendezvous hashing). It needs no secret key, because clients cannot choose
// node IDs.
func NodeHash(id string) uint64 {
	var zero [16]byte
	lo, _ := Hash128(&zero, []byte(id))
	return lo
}

// LowHash returns the last eight bytes of a bucket ID. They select the bucket's shard. They also decide who gets the remainder of
// a limit, such as the tenth unit if three nodes share 10.
func LowHash(id *BucketID) uint64 { return binary.LittleEndian.Uint64(id[8:]) }

// Class returns the first byte of a bucket ID, which depends only on the policy. The table uses it to cap the number of buckets
// of each policy.
func Class(id *BucketID) uint8 { return id[0] }

// NewBucketID returns the ID of a subject's bucket under a policy. The first byte is a hash of the policy's name alone. The
// other 120 bits are a hash of the policy's name, the window, the algorithm and the subject.
func NewBucketID(key *[16]byte, policy string, rule Rule, subject []byte) BucketID {
	var fixed [17]byte
	binary.LittleEndian.PutUint64(fixed[0:], uint64(len(policy)))
	binary.LittleEndian.PutUint64(fixed[8:], uint64(rule.Window))
	fixed[16] = byte(rule.Algorithm)
	var buf [96]byte // []byte(policy) would allocate for a name longer than 32 bytes
	name := append(buf[:0], policy...)
	lo, hi := Hash128(key, fixed[:], name, subject)
	class, _ := Hash128(key, name)
	var id BucketID
	binary.LittleEndian.PutUint64(id[0:], hi)
	binary.LittleEndian.PutUint64(id[8:], lo)
	id[0] = byte(class)
	return id
}

const (
	// ShardCount is the number of shards in the table of buckets. It cannot exceed 64, because a decision keeps the set of its
	// locked shards in a 64-bit mask.
	ShardCount = 64
	// ClassShare keeps one policy from filling the table: a policy may use at most 1/ClassShare of it. So a flood of clients
	// under a limit per IP address leaves space for the buckets of a limit per API key.
	ClassShare = 4
	// overflowsPerClass is the number of overflow buckets in a shard for each combination of policy, window and algorithm.
	overflowsPerClass = 16
)

// ShardOf returns the index of the shard that holds the bucket.
func ShardOf(id *BucketID) int { return int(id[15] & (ShardCount - 1)) }

// OverflowID maps a bucket's ID to the ID of its overflow bucket, which counts in its place while memory is full. Both buckets
// are in the same shard.
func OverflowID(id *BucketID, s Span, alg Algorithm) BucketID {
	var overflow BucketID
	overflow[0] = Class(id)
	overflow[1] = byte(alg)
	overflow[2] = id[14] % overflowsPerClass
	binary.LittleEndian.PutUint64(overflow[4:], uint64(s))
	overflow[15] = id[15] & (ShardCount - 1)
	return overflow
}
