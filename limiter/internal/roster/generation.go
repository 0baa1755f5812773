package roster

import (
	"encoding/binary"
	"slices"

	"sluice/limiter/internal/rule"
)

// A reset starts a new generation of a bucket, and each generation has its own bucket ID. No counter is set back, so messages
// cannot mix two generations, whatever their order. A node that learns of a reset late keeps spending its old share. So around
// a reset, the cluster admits at most the rest of the old generation plus the limit of the new one. Each decision looks up the
// current ID again, because callers cache the result of Limiter.Bucket.
//
// Simply forgetting an old generation would reset the bucket a second time. Instead, the bucket is handed back: from an agreed
// horizon on, it counts under its original ID again (see raftfsm/rules/resets.go). For one window after that, a sliding window
// counts the subwindows of both IDs, and cannot be decided in an overflow bucket. A token bucket that is handed back starts
// empty.

// generations is an immutable index of the buckets that were reset.
type generations struct {
	list   []rule.Reset // the resets from which the index was built
	newest uint64       // the highest generation number in list
	// Names maps the original ID of each reset bucket to its current generation.
	Names map[rule.BucketID]generation
	// OtherIDs maps the original ID of a handed-back bucket to its generation's ID, and that ID to the original ID.
	OtherIDs map[rule.BucketID]rule.BucketID
}

// generation is the current generation of a reset bucket. Times are Unix milliseconds, and 0 means that there is no such time.
type generation struct {
	ID      rule.BucketID // the ID under which this generation counts
	Number  uint64        // the log index of the reset
	Until   int64         // when the bucket is handed back to its original ID
	ended   int64         // the later of Until and Earlier
	Earlier int64         // when an earlier generation was last handed back
}

// NewGenerations builds the index of resets, or returns nil if resets is empty. before is the previous index, or nil. If the
// resets have not changed, before is returned. That is the usual case, because every new horizon brings a new State.
func NewGenerations(resets []rule.Reset, before *generations) *generations {
	if len(resets) == 0 {
		return nil
	}
	if before != nil && slices.Equal(before.list, resets) {
		return before
	}
	g := &generations{
		list:     slices.Clone(resets),
		Names:    make(map[rule.BucketID]generation, len(resets)),
		OtherIDs: map[rule.BucketID]rule.BucketID{},
	}
	for _, r := range resets {
		g.newest = max(g.newest, r.Generation)
		id := GenerationID(r.Bucket, r.Generation)
		g.Names[r.Bucket] = generation{
			ID: id, Number: r.Generation, Until: r.UntilMillis, ended: max(r.UntilMillis, r.EarlierMillis), Earlier: r.EarlierMillis,
		}
		if r.UntilMillis != 0 {
			g.OtherIDs[r.Bucket], g.OtherIDs[id] = id, r.Bucket
		}
	}
	return g
}

// GenerationID returns the ID of the bucket id in the generation with the given number. Only bytes 1 to 7 change. Byte 0 stays,
// because it selects the policy's memory quota. The last eight bytes stay, because they select the shard, the overflow bucket
// and the nodes' shares. So when a bucket is handed back, each node has the same share as in the window before.
func GenerationID(id rule.BucketID, number uint64) rule.BucketID {
	var zero [16]byte
	var n [8]byte
	binary.LittleEndian.PutUint64(n[:], number)
	h, _ := rule.Sip128(&zero, id[:], n[:])
	binary.LittleEndian.PutUint64(n[:], h)
	copy(id[1:8], n[:])
	return id
}

// Name returns the ID under which a bucket counts at the time ms (Unix milliseconds). id is the bucket's original ID, and
// seconds is its Rule.Window.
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

// HandedBack reports whether the window that begins at begin (Unix milliseconds) lies before the time at which the bucket was
// handed back to its original ID, id. If so, that window's usage was counted under another ID. The result stays true after a
// further reset, because nodes that have not learned of that reset still spend and ask under the original ID.
func (v *View) HandedBack(id *rule.BucketID, begin int64) bool {
	if v.Generations == nil {
		return false
	}
	g, ok := v.Generations.Names[*id]
	return ok && begin < g.ended
}
