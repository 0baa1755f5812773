package raftfsm_test

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// The index against a map of lists, with many hashes that begin alike and ids that are no ULIDs among them.
func TestHashIndex_IsAMap(t *testing.T) {
	t.Parallel()
	const seed = 7
	random := rand.New(rand.NewPCG(seed, 0))
	x := raftfsm.NewHashIndex()
	model := map[string][]string{}
	hashes := make([]string, 3000)
	for i := range hashes {
		sum := sha256.Sum256([]byte{byte(i), byte(i >> 8)})
		switch i % 10 {
		case 0:
			copy(sum[:8], make([]byte, 8)) // the fingerprint that stands for a free slot
		case 1:
			binary.BigEndian.PutUint64(sum[:8], raftfsm.AtEnd(uint64(i%40))) // at the end of the table, and round it
		}
		sum[8] = byte(i % 3) // few shards, well filled
		hashes[i] = string(sum[:])
	}
	// Two hashes that begin alike share what is found; so does the model.
	same := func(hash string) string {
		return fmt.Sprint(max(binary.BigEndian.Uint64([]byte(hash)), 1), hash[8])
	}
	check := func(step int, hash string) {
		t.Helper()
		var got []string
		for {
			id, ok := x.Find([]byte(hash), len(got))
			if !ok {
				break
			}
			got = append(got, id)
		}
		want := slices.Clone(model[same(hash)])
		slices.Sort(want)
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d, step %d: %x has %q, want %q", seed, step, hash, got, want)
		}
	}
	for step := range 60_000 {
		hash := hashes[random.IntN(len(hashes))]
		// Mostly growing, then mostly shrinking.
		if grow := step < 30_000; random.IntN(10) < 3 == grow || len(model[same(hash)]) > 1 {
			x.Remove([]byte(hash))
			if len(model[same(hash)]) == 1 {
				delete(model, same(hash))
			}
		} else {
			id := fmt.Sprintf("key_%026d", random.IntN(5))
			if random.IntN(50) == 0 {
				id = fmt.Sprintf("another form %d", random.IntN(5))
			}
			x.Add([]byte(hash), []byte(id))
			model[same(hash)] = append(model[same(hash)], id)
		}
		check(step, hash)
		check(step, hashes[random.IntN(len(hashes))])
	}
	for _, hash := range hashes {
		check(-1, hash)
	}
	for _, bad := range []string{"", "short", hashes[0] + "x"} {
		x.Add([]byte(bad), []byte("key_1"))
		x.Remove([]byte(bad))
		if _, ok := x.Find([]byte(bad), 0); ok {
			t.Errorf("%x is no hash and was found", bad)
		}
	}
}

// Every id comes back as it was, whichever form it has.
// After a start the index is filled in the order of the hashes.
func TestHashIndex_FilledInOrder_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	x := raftfsm.NewHashIndex()
	const n = 20_000 // of one shard
	step := ^uint64(0) / n
	for i := range uint64(n) {
		hash := make([]byte, 32)
		binary.BigEndian.PutUint64(hash, i*step+i*i%step)
		x.Add(hash, fmt.Appendf(nil, "key_%026d", i))
		if longest := x.LongestSearch(); i%1000 == 999 && longest > 300 {
			t.Fatalf("after %d hashes in order one is found after %d slots", i+1, longest)
		}
	}
}

func TestHashIndex_Ids(t *testing.T) {
	t.Parallel()
	for i, id := range []string{
		"key_00000000000000000000000000", "key_7zzzzzzzzzzzzzzzzzzzzzzzzz", "key_01jqz3v7m8k2c5d9e4f6g7h8jn",
		"key_8zzzzzzzzzzzzzzzzzzzzzzzzz", // more than 128 bits
		"key_01JQZ3V7M8K2C5D9E4F6G7H8JN", "key_01jqz3v7m8k2c5d9e4f6g7h8ju", "usr_01jqz3v7m8k2c5d9e4f6g7h8jn", "key_1", "", "key_",
	} {
		x := raftfsm.NewHashIndex()
		hash := sha256.Sum256([]byte{byte(i)})
		x.Add(hash[:], []byte(id))
		if got, ok := x.Find(hash[:], 0); !ok || got != id {
			t.Errorf("%q came back as %q, %v", id, got, ok)
		}
	}
}

// Before the index is complete and after, in a state that was opened again and in one that was restored, the same keys are
// found; and the secrets of rotations, of which one is gone for good. All hashes here begin alike.
func TestKeyByHash_IndexedOrNot(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	f := fsmtest.Open(t, dir)
	f.FSM.AwaitIndex(t)
	f.Register("ada")
	const keys, rotated = 50, 7
	id := func(i int) string { return fmt.Sprintf("key_%02d%024d", i, 0) }
	for i := range keys {
		f.CreateKey(id(i), "ada", "*")
	}
	f.CreateKey("key_of_another_form", "ada", "*")
	secrets := []string{"secret " + id(rotated), "secret two", "secret three"}
	for i, secret := range secrets[1:] {
		f.Must(state.RotateKey{KeyID: id(rotated), OldHash: fsmtest.Hash(secrets[i]), NewHash: fsmtest.Hash(secret), PreviousUntil: f.Now + 1000, At: f.Now, Actor: fsmtest.Owner("ada")})
	}
	want := func(f *fsmtest.Fixture, what string) {
		t.Helper()
		opens := func(secret, want string) {
			t.Helper()
			got := ""
			if key := fsmtest.Get[*state.APIKey](t)(f.View.KeyByHash(fsmtest.Hash32(secret))); key != nil {
				got = key.ID
			}
			if got != want {
				t.Errorf("%s: %q opens %q, want %q", what, secret, got, want)
			}
		}
		for i := range keys {
			if i != rotated {
				opens("secret "+id(i), id(i))
			}
		}
		opens("secret key_of_another_form", "key_of_another_form")
		opens(secrets[0], "")
		opens(secrets[1], id(rotated))
		opens(secrets[2], id(rotated))
		opens("secret of nobody", "")
	}
	want(f, "indexed as they came")
	f.FSM.Unindex()
	want(f, "not indexed")
	snapshot := fsmtest.TakeSnapshot(t, f.FSM)
	if err := f.FSM.Close(); err != nil {
		t.Fatal(err)
	}
	f = fsmtest.Open(t, dir)
	f.FSM.AwaitIndex(t)
	want(f, "opened again")
	f.Must(state.RevokeKey{KeyID: id(1), At: f.Now, Actor: fsmtest.Owner("ada")})
	if err := f.FSM.Restore(fsmtest.Reader(snapshot)); err != nil {
		t.Fatal(err)
	}
	f.FSM.AwaitIndex(t)
	want(f, "restored")
}

// All hashes here begin alike. So the index names wrong keys, and changes their order as it grows.
func TestKeyByHash_FindsEveryKeyWhileTheIndexIsDropped(t *testing.T) {
	t.Parallel()
	f := fsmtest.Open(t, filepath.Join(t.TempDir(), "state"), func(c raftfsm.Config) raftfsm.Config {
		c.IndexBytes = 2000 // about 50 keys
		return c
	})
	f.FSM.AwaitIndex(t)
	f.Register("ada")
	id := func(i int64) string { return fmt.Sprintf("key_00000%03d%018d", i, 0) }
	finds := func(i int64) bool {
		key, err := f.View.KeyByHash(fsmtest.Hash32("secret " + id(i)))
		if err != nil || key == nil || key.ID != id(i) {
			t.Errorf("key %d: %+v, %v", i, key, err)
			return false
		}
		return true
	}
	f.CreateKey(id(0), "ada", "*")
	if f.FSM.IndexSlots() == 0 {
		t.Fatal("the first key is not indexed")
	}
	const keys = 100
	var newest atomic.Int64
	var stop atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop.Store(true)
	for range 3 {
		readers.Go(func() {
			for ok := true; ok && !stop.Load(); {
				ok = finds(newest.Load())
			}
		})
	}
	for i := int64(1); i < keys; i++ {
		f.CreateKey(id(i), "ada", "*")
		newest.Store(i)
	}
	if n := f.FSM.IndexSlots(); n != 0 {
		t.Errorf("the index has outgrown its bound, but keeps %d slots", n)
	}
	for i := range int64(keys) {
		finds(i)
	}
}

// Readers beside a writer: what was acknowledged is seen by every read that begins afterwards, whichever transaction it gets.
func TestView_SeesWhatWasAcknowledged(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.CreateKey("key_1", "ada", "*")
	var done atomic.Int64 // the newest change that was acknowledged
	var stop atomic.Bool
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for !stop.Load() {
				least := done.Load()
				auth, err := f.View.KeyAuth(fsmtest.Hash32("secret key_1"))
				if err != nil || auth == nil {
					t.Errorf("read: %+v, %v", auth, err)
					return
				}
				if auth.Key.ExpiresAt < least {
					t.Errorf("change %d was acknowledged, and a read after it saw %d", least, auth.Key.ExpiresAt)
					return
				}
			}
		})
	}
	for i := int64(1); i <= 300; i++ {
		f.Must(state.UpdateKey{KeyID: "key_1", ExpiresAt: &i, Actor: fsmtest.Owner("ada")})
		done.Store(i)
	}
	stop.Store(true)
	readers.Wait()
}
