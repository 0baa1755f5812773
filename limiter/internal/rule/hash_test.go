package rule

import (
	"encoding/hex"
	"math/rand/v2"
	"testing"
)

func TestHash128_Vectors(t *testing.T) {
	t.Parallel()
	// From the reference implementation's vectors_sip128: key 00..0f, input 00..n-1.
	var key [16]byte
	for i := range key {
		key[i] = byte(i)
	}
	for n, want := range map[int]string{
		0: "a3817f04ba25a8e66df67214c7550293",
		1: "da87c1d86b99af44347659119b22fc45",
	} {
		in := make([]byte, n)
		for i := range in {
			in[i] = byte(i)
		}
		lo, hi := Hash128(&key, in)
		var got [16]byte
		for i := range 8 {
			got[i], got[8+i] = byte(lo>>(8*i)), byte(hi>>(8*i))
		}
		if hex.EncodeToString(got[:]) != want {
			t.Errorf("sip128 of %d bytes: got %x, want %s", n, got, want)
		}
	}
}

func TestHash128_Parts(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	key := [16]byte{7}
	in := make([]byte, 70)
	for i := range in {
		in[i] = byte(rng.Uint32())
	}
	for range 500 {
		n := rng.IntN(len(in))
		i := rng.IntN(n + 1)
		j := i + rng.IntN(n-i+1)
		lo, hi := Hash128(&key, in[:n])
		plo, phi := Hash128(&key, in[:i], in[i:j], in[j:n])
		if lo != plo || hi != phi {
			t.Fatalf("%d bytes in parts at %d, %d: got another hash than in one", n, i, j)
		}
	}
}

func TestBucketID_LeavesOutTheLimit(t *testing.T) {
	t.Parallel()
	key := [16]byte{1}
	rule := Rule{Limit: 10, Window: 60, Algorithm: FixedWindow}
	id := NewBucketID(&key, "p", rule, []byte("s"))
	same := rule
	same.Limit = 99
	if NewBucketID(&key, "p", same, []byte("s")) != id {
		t.Error("another limit names another bucket")
	}
	other := rule
	other.Window = 61
	sliding := rule
	sliding.Algorithm = SlidingWindow
	for what, got := range map[string]BucketID{
		"policy": NewBucketID(&key, "q", rule, []byte("s")), "subject": NewBucketID(&key, "p", rule, []byte("t")),
		"window": NewBucketID(&key, "p", other, []byte("s")), "algorithm": NewBucketID(&key, "p", sliding, []byte("s")),
		"split": NewBucketID(&key, "ps", rule, nil), "key": NewBucketID(&[16]byte{2}, "p", rule, []byte("s")),
	} {
		if got == id {
			t.Errorf("another %s names the same bucket", what)
		}
	}
}
