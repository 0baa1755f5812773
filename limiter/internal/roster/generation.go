package roster

import (
	"encoding/binary"
	"slices"

	"sluice/limiter/internal/rule"
)

// A reset does not set a bucket's counters back. Instead, the bucket starts counting from zero under a new bucket ID, called its
// next generation. So messages from before and after a reset cannot be mixed up, whatever their order. A node that learns of a
// reset late keeps spending its old share. So around a reset, the cluster admits at most the rest of the old generation plus the
// limit of the new one. Each decision looks up the current ID again, because callers cache the original ID that Limiter.Bucket
// returns.
//
// The cluster cannot remember every reset for ever, but simply forgetting one would change the ID again, and so reset the bucket
// a second time. Instead, the bucket is handed back: from an agreed time on, it counts under its original ID again (see
// raftfsm/rules/resets.go). For one window after that time, a sliding window adds up the usage under both IDs. An overflow bucket
// cannot do that, so it leaves such requests undecided. A token bucket that is handed back starts empty.

// generations is an immutable index of the buckets that were reset.
type generations struct {
	list   []rule.Reset // the resets from which the index was built
	newest uint64       // the log index of the newest of these resets
	// Names maps the original ID of each reset bucket to the result of its latest reset.
	Names map[rule.BucketID]generation
	// numbers maps the temporary ID of each reset bucket to the log index of the reset.
	numbers map[rule.BucketID]uint64
	// OtherIDs maps a bucket's original ID to the temporary ID that a reset gave it, and the other way round. A bucket is listed
	// only after the cluster has scheduled its return to the original ID.
	OtherIDs map[rule.BucketID]rule.BucketID
}

// generation describes the latest reset of a bucket. The reset gives the bucket a temporary ID, and later the bucket returns to
// its original ID. Times are Unix milliseconds, and 0 means that there is no such time.
type generation struct {
	ID      rule.BucketID // the bucket's ID since the reset
	Number  uint64        // the log index of the reset
	Until   int64         // when the bucket returns to its original ID
	ended   int64         // the later of Until and Earlier
	Earlier int64         // when the bucket last returned to its original ID after an earlier reset
}

// NewGenerations builds the index of the given resets, or returns nil if there are none. The parameter before is the previous
// index, or nil. If the resets have not changed, NewGenerations reuses that index. This is the usual case, because it is called
// for every new horizon.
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
		numbers:  make(map[rule.BucketID]uint64, len(resets)),
		OtherIDs: map[rule.BucketID]rule.BucketID{},
	}
	for _, r := range resets {
		g.newest = max(g.newest, r.Generation)
		id := GenerationID(r.Bucket, r.Generation)
		g.numbers[id] = r.Generation
		g.Names[r.Bucket] = generation{
			ID: id, Number: r.Generation,
			Until: r.UntilMillis, Earlier: r.EarlierMillis, ended: max(r.UntilMillis, r.EarlierMillis),
		}
		if r.UntilMillis != 0 {
			g.OtherIDs[r.Bucket] = id
			g.OtherIDs[id] = r.Bucket
		}
	}
	return g
}

// GenerationID returns the ID that a bucket gets from a reset, given its original ID and the reset's log index.
//
// Only bytes 1 to 7 change. Byte 0 stays, because it selects the policy's memory quota. The last eight bytes stay, because they
// select the shard, the overflow bucket and the nodes' shares. So when the bucket later returns to its original ID, no node's
// share changes.
func GenerationID(id rule.BucketID, number uint64) rule.BucketID {
	var zero [16]byte
	var n [8]byte
	binary.LittleEndian.PutUint64(n[:], number)
	h, _ := rule.Hash128(&zero, id[:], n[:])
	binary.LittleEndian.PutUint64(n[:], h)
	copy(id[1:8], n[:])
	return id
}

// Name returns the ID under which a bucket counts at the time ms (Unix milliseconds). The result differs from id, the bucket's
// original ID, only after a reset. The parameter seconds is the bucket's Rule.Window.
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

// HandedBack reports whether a window begins before the bucket's return to its original ID. A reset moves a bucket to a temporary
// ID until that return, so part of the window's usage may be counted there. The parameter id is the original ID, and begin is the
// window's start in Unix milliseconds. The result is false if no return has ever been scheduled.
//
// If the bucket is reset again, the earlier return still counts. Nodes that do not know of the new reset yet keep using the
// original ID.
func (v *View) HandedBack(id *rule.BucketID, begin int64) bool {
	if v.Generations == nil {
		return false
	}
	g, ok := v.Generations.Names[*id]
	return ok && begin < g.ended
}

// Generation returns the log index of the reset that gave a bucket the temporary ID id. It returns 0 for any other ID.
func (v *View) Generation(id *rule.BucketID) uint64 {
	if v.Generations == nil {
		return 0
	}
	return v.Generations.numbers[*id]
}
