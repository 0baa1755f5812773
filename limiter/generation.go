package limiter

import (
	"encoding/binary"
	"slices"
)

// A reset gives a bucket a new generation, which is part of its name. No counter is set back, so no order of messages can mix
// two generations. A node that learns of a reset late keeps spending its old share. So around a reset, at most the rest of the
// old generation and the limit of the new one pass. Each decision looks the name up again, because callers cache the result of
// Limiter.Bucket.
//
// Forgetting a generation would be another reset. So old generations are handed back to the first name, from a horizon on
// (raftfsm/rules/resets.go). For one window, a sliding window then counts the parts of both names, and an overflow cell does
// not decide. A token bucket starts empty.

// generations are the names of the buckets that were reset, immutable.
type generations struct {
	list   []Reset
	newest uint64
	names  map[BucketID]generation
	twins  map[BucketID]BucketID // the other name of each name of a handed-back bucket
}

type generation struct {
	id      BucketID
	number  uint64
	until   int64
	ended   int64 // the last end of a generation, of this one or an earlier
	earlier int64 // the last end of an earlier one
}

// newGenerations translates the resets of a State; nil for none. before is what was known so far: it is reused if nothing
// changed, because a State comes with every horizon.
func newGenerations(resets []Reset, before *generations) *generations {
	if len(resets) == 0 {
		return nil
	}
	if before != nil && slices.Equal(before.list, resets) {
		return before
	}
	g := &generations{list: slices.Clone(resets), names: make(map[BucketID]generation, len(resets)), twins: map[BucketID]BucketID{}}
	for _, r := range resets {
		g.newest = max(g.newest, r.Generation)
		id := generationID(r.Bucket, r.Generation)
		g.names[r.Bucket] = generation{id: id, number: r.Generation, until: r.UntilMillis, ended: max(r.UntilMillis, r.EarlierMillis), earlier: r.EarlierMillis}
		if r.UntilMillis != 0 {
			g.twins[r.Bucket], g.twins[id] = id, r.Bucket
		}
	}
	return g
}

// generationID is the name of a bucket in a generation. It keeps the policy's byte, by which room is shared out, and the half
// that shards, overflow cells and shares depend on: when a bucket is handed back, each node holds in the window after what it
// held in the one before.
func generationID(id BucketID, number uint64) BucketID {
	var zero [16]byte
	var n [8]byte
	binary.LittleEndian.PutUint64(n[:], number)
	h, _ := sip128(&zero, id[:], n[:])
	binary.LittleEndian.PutUint64(n[:], h)
	copy(id[1:8], n[:])
	return id
}

// name is what the bucket with the first name id is called in the window of length seconds that holds ms.
func (v *view) name(id BucketID, seconds, ms int64) BucketID {
	if v.gens == nil {
		return id
	}
	g, ok := v.gens.names[id]
	if !ok || !validWindow(seconds) {
		return id
	}
	if s := spanOf(seconds); g.until != 0 && s.begin(s.at(ms)) >= g.until {
		return id
	}
	return g.id
}

// handedBack reports whether id, a first name, counts again after a generation that counted in the window that begins at begin:
// what was spent there stands under another name. That stays so if it was reset once more: nodes that do not know that yet
// spend and ask under the first name.
func (v *view) handedBack(id *BucketID, begin int64) bool {
	if v.gens == nil {
		return false
	}
	g, ok := v.gens.names[*id]
	return ok && begin < g.ended
}

// twin returns the other name of a sliding window that is handed back.
func (v *view) twin(b *bucket) (id BucketID, ok bool) {
	if v.gens != nil && b.alg == SlidingWindow {
		id, ok = v.gens.twins[b.id]
	}
	return id, ok
}

// addTwin adds to the sheet around part n what b counted under its other name, while that name was in force.
func (l *windows) addTwin(s *sheet, sh *shard, v *view, b *bucket, n int64) {
	id, ok := v.twin(b)
	if !ok || l.off&chargeHandedBack != 0 {
		return
	}
	gen, first := v.gens.names[b.id]
	if !first {
		gen = v.gens.names[id]
	}
	other := sheet{first: s.first}
	l.addEstates(&other, v, &bucket{id: id, span: b.span, alg: b.alg}, n)
	twin := sh.look(&id)
	if twin == nil {
		twin = sh.cells[overflowID(&id, b.span, b.alg)]
	}
	for i := range s.net {
		k := s.first + int64(i)
		if (b.grid().aligned(k) < gen.until) != first {
			continue
		}
		if twin != nil && twin.find(k) != nil {
			other.used[i] += twin.find(k).used
			other.net[i] += twin.find(k).net()
		}
		s.used[i] += other.used[i]
		if other.net[i] > 0 && l.off&loanUnderItsName == 0 {
			s.net[i] = max(s.net[i], 0) // a loan under one name pays for nothing under the other
		}
		s.net[i] += max(other.net[i], 0)
		s.foreign = true
	}
}
