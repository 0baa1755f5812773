package roster

import (
	"encoding/binary"
	"slices"

	"sluice/limiter/internal/rule"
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
	list       []rule.Reset
	newest     uint64
	Names      map[rule.BucketID]generation
	OtherNames map[rule.BucketID]rule.BucketID // the other name of each name of a handed-back bucket
}

type generation struct {
	ID      rule.BucketID
	Number  uint64
	Until   int64
	ended   int64 // the last end of a generation, of this one or an earlier
	Earlier int64 // the last end of an earlier one
}

// NewGenerations translates the resets of a State; nil for none. before is what was known so far: it is reused if nothing
// changed, because a State comes with every horizon.
func NewGenerations(resets []rule.Reset, before *generations) *generations {
	if len(resets) == 0 {
		return nil
	}
	if before != nil && slices.Equal(before.list, resets) {
		return before
	}
	g := &generations{list: slices.Clone(resets), Names: make(map[rule.BucketID]generation, len(resets)), OtherNames: map[rule.BucketID]rule.BucketID{}}
	for _, r := range resets {
		g.newest = max(g.newest, r.Generation)
		id := GenerationID(r.Bucket, r.Generation)
		g.Names[r.Bucket] = generation{ID: id, Number: r.Generation, Until: r.UntilMillis, ended: max(r.UntilMillis, r.EarlierMillis), Earlier: r.EarlierMillis}
		if r.UntilMillis != 0 {
			g.OtherNames[r.Bucket], g.OtherNames[id] = id, r.Bucket
		}
	}
	return g
}

// GenerationID is the name of a bucket in a generation. It keeps the policy's byte, by which room is shared out, and the half
// that shards, overflow cells and shares depend on: when a bucket is handed back, each node holds in the window after what it
// held in the one before.
func GenerationID(id rule.BucketID, number uint64) rule.BucketID {
	var zero [16]byte
	var n [8]byte
	binary.LittleEndian.PutUint64(n[:], number)
	h, _ := rule.Sip128(&zero, id[:], n[:])
	binary.LittleEndian.PutUint64(n[:], h)
	copy(id[1:8], n[:])
	return id
}

// Name is what the bucket with the first name id is called in the window of length seconds that holds ms.
func (v *View) Name(id rule.BucketID, seconds, ms int64) rule.BucketID {
	if v.Generations == nil {
		return id
	}
	g, ok := v.Generations.Names[id]
	if !ok || !rule.ValidWindow(seconds) {
		return id
	}
	if s := rule.SpanOf(seconds); g.Until != 0 && s.Begin(s.At(ms)) >= g.Until {
		return id
	}
	return g.ID
}

// HandedBack reports whether id, a first name, counts again after a generation that counted in the window that begins at begin:
// what was spent there stands under another name. That stays so if it was reset once more: nodes that do not know that yet
// spend and ask under the first name.
func (v *View) HandedBack(id *rule.BucketID, begin int64) bool {
	if v.Generations == nil {
		return false
	}
	g, ok := v.Generations.Names[*id]
	return ok && begin < g.ended
}
