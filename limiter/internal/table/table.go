// Package table stores a node's buckets: in memory, in 64 locked shards, and for longer windows also in the records file. It
// holds the data of all algorithms, but makes no decision. Start at [Table], [Table.Obtain] and [Bucket].
//
// The guarantees:
//   - Memory is bounded, and counters that still matter are never evicted. A tenant that has filled its part of the table gets no
//     new buckets (see package room). If a policy has filled its part, its new buckets share an overflow bucket, which is stricter.
//   - Packing a bucket keeps all that it has spent and lent, so it cannot let a limit be exceeded.
//   - The process may die between any two stores to the records file. The records then show at least what the node has spent
//     and given.
//
// Unless a function says otherwise, the caller must hold the lock of the shard or bucket that it passes. A bucket's lock is its
// shard's lock.
package table

import (
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/arena"
	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/room"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// The table never evicts a window whose counters still matter. If a new bucket without a tenant does not fit, its requests are
// counted in an overflow bucket, which it shares with other buckets of the same policy, window length and algorithm. An overflow
// bucket's share is the limit divided by the number of nodes, rounded down. It neither borrows nor lends.
//
// If the table has space for the bucket later, the bucket is charged with everything that its overflow bucket has counted. So a
// flood of clients makes the limit stricter for new clients of the same policy, and never looser.

const (
	// OverflowsPerShard is the most overflow buckets that a shard can have.
	OverflowsPerShard = 64
	// maxWindows is the most windows for which one bucket keeps counters. A bucket needs several, because the nodes' clocks can
	// be in different windows, and because a jump of the clock leaves further windows open.
	maxWindows = 12
)

// Table holds a node's buckets, and the facts about the node, its clock and its peers that all algorithms need.
type Table struct {
	// Self is this node's name.
	Self string
	// SelfHash is the hash of Self, which identifies this node in packets.
	SelfHash uint64
	// Inc is this process's incarnation: a number that rises with each start of the node.
	Inc uint64
	// Available is true if the node keeps spending beyond the horizon while it is cut off (limits.on_isolation = "available").
	Available bool
	// Disabled is the set of safeguards that a test has switched off. It is 0 in production.
	Disabled rule.Safeguards
	// DisabledStrict is the same for the safeguards of strict sliding windows.
	DisabledStrict rule.StrictSafeguards
	// Without is the set of heuristics that a test has switched off. It is 0 in production.
	Without rule.Heuristics
	// SkewMillis is the most that the nodes' clocks may differ. The node lends units of a window only from SkewMillis before the
	// window begins until SkewMillis after it ends.
	SkewMillis int64
	// SlackMillis is how much longer the node keeps old counters than it needs them itself. A peer whose clock is behind may
	// still refer to them.
	SlackMillis int64
	// MaxPerShard is a shard's part of Config.MaxBuckets. It bounds the buckets without a tenant in each shard.
	MaxPerShard int
	// Room bounds the tenants' buckets, in all shards together.
	Room room.Account
	// UnpackedPerShard is the number of buckets that a shard keeps as structs. If it has more, Trim packs (serializes) idle ones.
	UnpackedPerShard int
	// Sweep examines up to n buckets of a locked shard, and frees the obsolete ones. The table calls it when a shard is full. The
	// ledger sets it, because only the algorithms know when a bucket is obsolete.
	Sweep func(sh *Shard, n int)

	// RanBefore is true if this node has run before, and may have spent or lent units in that earlier process.
	RanBefore bool
	// LostThrough is the time up to which the records file may be incomplete, in Unix milliseconds. If a window began by then,
	// and an earlier process may have run during it, this node cannot prove what it spent there. So it has no share in that
	// window. The same holds for windows under a minute, whenever they began, because they are never recorded.
	LostThrough int64
	// Boot is a hash of the machine's boot ID, which changes with each reboot. The mapped files are valid only under this ID.
	Boot uint64
	// Records is the records file, or nil if the node keeps no files.
	Records *RecordFile

	// History says at which wall-clock times the node may act now, and at which it may have acted before.
	History atomic.Pointer[clock.History]
	// Absence says what this node knows of the time in which a stand-in held its shares. It is nil if none ever did.
	Absence atomic.Pointer[clock.Absence]
	// StandIn is not nil in the table that a stand-in keeps for a stopped node. That table has only the buckets that have moved.
	StandIn *rule.StandIn
	// View is the node's current view of the replicated state: the rosters, the horizon and the resets.
	View atomic.Pointer[roster.View]
	// Peers assigns a number to each node, and tracks when each node last sent a packet.
	Peers *roster.PeerTable
	// Seq is the last sequence number that this node has used for a packet or an ask (a request for a loan).
	Seq atomic.Uint64
	// Restarted is set when this node learns that it or a peer has restarted. A restarted node has forgotten the counters that
	// its peers gossiped. So the next gossip round clears the flag and queues all buckets to be sent again.
	Restarted atomic.Bool
	// Foreign counts the packets that were dropped because they named a wrong sender or receiver.
	Foreign atomic.Uint64

	Shards [rule.ShardCount]Shard
}

// Config holds the settings and the restored state from which a table and its ledger are built. A field without a comment has the
// same meaning as in [Table].
type Config struct {
	Self        string
	Inc         uint64
	Available   bool
	SkewMillis  int64
	MaxBuckets  int           // the most buckets in all shards together
	Past        []clock.Epoch // the periods of wall-clock time in which this node's earlier processes may have acted
	Boot        uint64
	LostThrough int64
	StartMono   int64 // the monotonic clock when the process started, in nanoseconds
	Records     *RecordFile
	Restored    []Record          // the records that earlier processes left in the records file
	Salvaged    []Spent           // what a records file showed that cannot be trusted to be complete
	Tokens      *mapped.TokenFile // the token file, or nil if the node keeps no files
}

// New returns an empty table. The node cannot act until the caller has stored a roster view and a clock history in the table.
func New(c *Config) *Table {
	tb := &Table{
		Self: c.Self, SelfHash: rule.NodeHash(c.Self), Inc: c.Inc, Available: c.Available,
		SkewMillis: c.SkewMillis, SlackMillis: 2*c.SkewMillis + 1000,
		MaxPerShard: max(c.MaxBuckets/rule.ShardCount, 8), UnpackedPerShard: UnpackedPerShard,
		RanBefore: len(c.Past) > 0, LostThrough: c.LostThrough, Boot: c.Boot, Records: c.Records,
		Peers: roster.NewPeerTable(),
	}
	history := &clock.History{Epochs: slices.Clone(c.Past), Mono: c.StartMono}
	for i := range history.Epochs {
		history.Epochs[i].EarlierProcess = true
	}
	tb.History.Store(history)
	tb.View.Store(&roster.View{})
	tb.Peers.Add(c.Self)
	tb.Room.Max = tb.MaxPerShard * rule.ShardCount
	for i := range tb.Shards {
		tb.Shards[i].Records = c.Records
		tb.Shards[i].room = &tb.Room
	}
	c.Records.countIn(&tb.Room)
	return tb
}

// Shard is one separately locked part of the table. rule.ShardOf says which shard holds a bucket.
type Shard struct {
	// Mu guards all fields of the shard and all its buckets.
	Mu sync.Mutex
	// MaxMillis is the latest time at which the shard has acted since the wall clock last jumped, in Unix milliseconds.
	MaxMillis int64
	// epoch is the value that History.EpochNumber had when MaxMillis was set. If the two differ, the wall clock has jumped since.
	epoch uint64
	// Closed is true once the limiter is closed. The shard must then neither decide nor write records.
	Closed bool
	// Left is true once this node is leaving the cluster permanently. The shard then neither spends nor lends.
	Left bool
	// strict is true once Table.MakeStrict has reached the shard.
	strict bool
	// Slab holds the unpacked buckets, which are ready for use. The elements at the indexes in Free are unused, and may be nil.
	Slab []*Bucket
	// Free holds the unused indexes of Slab.
	Free  []int32
	Stats shardStats
	near  nearby
	// updated counts the packed buckets for which peers have recently sent updates.
	updated recentBuckets
	// Records is the same file as Table.Records.
	Records *RecordFile
	room    *room.Account
	Index   index
	Arena   arena.Arena
	// Live is the number of packed and unpacked buckets, not counting overflow buckets.
	Live int
	// ofPolicies is the number of buckets without a tenant.
	ofPolicies int
	// classes counts those buckets by rule.Class, a hash of their policy. Obtain caps each count, so no policy fills the shard.
	classes [256]int32
	// Overflows holds the overflow buckets by their rule.OverflowID.
	Overflows map[rule.BucketID]*Bucket
	// RegularSweep is where Table.Sweep continues. ExtraSweep is the same for the faster pass over the buckets that cannot wait.
	RegularSweep, ExtraSweep SweepCursor
	// trimAt is the index in Slab at which the search for idle buckets to pack last stopped.
	trimAt int
	// newest is the bucket that was last unpacked or created, or nil if Trim has run since.
	newest *Bucket
	// newcomers counts the buckets that were unpacked or created while Slab was full. See PackNewest.
	newcomers uint
	// overfull is true if a bucket has found Slab full since the last call of PackIdle.
	overfull bool
	// crowded counts the calls of evictIdle since it last freed a bucket. A high count means that the shard stays full.
	crowded uint
	// DirtyBlock is where gossip continues its search for packed (serialized) buckets with unsent changes. It holds one address
	// in Arena for each queue in Dirty.
	DirtyBlock [DirtyKinds]arena.Block
	// Dirty holds the queues of buckets whose changes wait to be gossiped, such as DirtyUrgent. Each entry
	// is an index in Slab. A packed (serialized) bucket has no such index, so it is marked in Arena instead.
	Dirty [DirtyKinds][]int32
	// Borrowers holds the Slab indexes of the token buckets that have borrowed tokens. An index may refer to a bucket that has
	// since been removed.
	Borrowers []int32
	// ForgotMono keeps a token bucket that is removed and created again from being refilled twice for the same period. It is the
	// latest monotonic time up to which any removed bucket had been refilled. A new bucket refills only from then on.
	ForgotMono int64
	// Buf is a reusable buffer for packing.
	Buf []byte
	// Scratch holds the temporary copy of a packed (serialized) bucket that the method Shard.Open returns.
	Scratch  *Bucket
	refusals [refusalSlots]RefusalNote
	// over holds each window's excess over its limit, in milliunits, as found by the auditor. It is nil until the first excess.
	over map[AuditKey]int64
}

// shardStats holds a shard's counters for the metrics.
type shardStats struct {
	Admitted, Refused, Undecided uint64 // requests by outcome; a request counts once for each of its buckets

	Asks           uint64 // requests for a loan that this node sent
	AsksAnswered   uint64 // peers' requests for a loan that this node answered
	Given          uint64 // milliunits that this node transferred to peers
	Received       uint64 // milliunits that peers transferred to this node
	Merged         uint64 // bucket reports that this node took from the peers' gossip
	Overflow       uint64 // decisions that used an overflow bucket
	OverflowFull   uint64 // decisions that found no room, neither in the tenant's part nor in an overflow bucket
	AsksUnanswered uint64 // this node's requests for a loan that timed out
	Answers        uint64 // answers to this node's requests for a loan
	Audit          AuditStats
}

// Advance notes in sh.MaxMillis that the shard is about to act at the time ms, in Unix milliseconds. It caps the time at the
// high-water mark, because the node never acts later than that.
func (tb *Table) Advance(sh *Shard, ms int64) {
	history := tb.History.Load()
	if sh.epoch != history.EpochNumber {
		sh.epoch = history.EpochNumber
		sh.MaxMillis = history.Millis
	}
	ms = min(ms, history.HighWater)
	if ms > sh.MaxMillis {
		sh.MaxMillis = ms
	}
}

// Obtain returns the bucket with the given ID, and creates it if necessary. If the tenant has no room for it, Obtain returns nil.
// If the tenant is 0 and the policy has no room, Obtain returns the shared overflow bucket, or nil if that cannot be created.
//
// The parameter remote is true if a peer's packet needs the bucket. Such a call may fill only seven eighths of the room, and
// returns nil instead of an overflow bucket.
func (tb *Table) Obtain(sh *Shard, id *rule.BucketID, rl rule.Rule, tenant rule.Tenant, remote bool) *Bucket {
	b := sh.Get(id)
	if b != nil {
		otherTenant := tenant != b.Tenant && tenant != 0
		mayAssign := b.Tenant == 0 || !remote // a peer's packet only fills in a missing tenant
		if otherTenant && mayAssign && tb.Room.Admits(tenant, remote) {
			sh.assign(b, tenant)
		}
		b.NoTenant = b.NoTenant && tenant == 0
		return b
	}
	if tb.StandIn != nil && !tb.StandIn.Moves(rule.SpanOf(rl.Window), rl.Algorithm) {
		return nil
	}
	fits := tb.fits(sh, id, tenant, remote)
	if !fits {
		tb.evictIdle(sh)
		fits = tb.fits(sh, id, tenant, remote)
	}
	if fits {
		b = sh.Add(id, rule.SpanOf(rl.Window), rl.Algorithm, tenant)
	}
	switch {
	case b != nil:
		tb.ChargeOverflow(sh, b)
	case !remote && tenant == 0:
		return overflowBucket(tb, sh, id, rl)
	case !remote:
		sh.Stats.OverflowFull++
	}
	return b
}

// evictIdle examines a few buckets and frees the idle ones, to make space for a new bucket. After eight calls in a row have freed
// nothing, it saves time by working only on every eighth call.
func (tb *Table) evictIdle(sh *Shard) {
	const every = 8
	sh.crowded++
	if sh.crowded > every && sh.crowded%every != 0 {
		return
	}
	before := sh.Live
	tb.Sweep(sh, 4)
	if sh.Live < before {
		sh.crowded = 0
	}
}

// ChargeOverflow copies the counts of b's overflow bucket into b. While memory was full, b's requests were counted there, so any
// of those units may be b's. Fixed windows for which b already has counters are skipped.
func (tb *Table) ChargeOverflow(sh *Shard, b *Bucket) {
	if len(sh.Overflows) == 0 || !tb.Disabled.Keeps(rule.AdoptOverflow) {
		return
	}
	id := rule.OverflowID(&b.ID, b.Span, b.Alg)
	overflow := sh.Overflows[id]
	if overflow == nil {
		return
	}
	if b.Tenant != 0 && overflow.Tenant == NoTenants {
		return // None of the units can be b's.
	}
	for i := range overflow.Subwindows {
		w := &overflow.Subwindows[i]
		if !w.touched() && !w.Lost {
			continue
		}
		if b.Alg != rule.SlidingWindow && b.Find(w.N) != nil {
			continue
		}
		// The copied count is not written to the records file. After a restart, it is copied again from the overflow bucket.
		//
		// A fixed window may also be lost: before a restart, the node may have spent in it while the records file was full. The
		// amount is then unknown, so the node has no share in that window.
		//
		// In a sliding window, b may have a count already. A crash may have left that count too low, so the greater one is used.
		own := b.Open(w.N)
		own.Used = max(own.Used, w.Used)
		own.Lost = w.Lost || tb.lostForGood(b, w.N)
		own.Inexact = true // The units may be other clients', so the auditor must not count them.
	}
}

// overflowBucket returns the shared bucket that counts for the given ID while the shard is full, and creates it if necessary. It
// returns nil if the shard already has OverflowsPerShard other overflow buckets. Sharing a counter can only make a client reach
// its limit sooner, never later.
func overflowBucket(tb *Table, sh *Shard, id *rule.BucketID, rl rule.Rule) *Bucket {
	overflowID := rule.OverflowID(id, rule.SpanOf(rl.Window), rl.Algorithm)
	if b := sh.Overflows[overflowID]; b != nil {
		sh.Stats.Overflow++
		return b
	}
	if len(sh.Overflows) >= OverflowsPerShard {
		sh.Stats.OverflowFull++
		return nil
	}
	sh.Stats.Overflow++
	b := sh.AddOverflow(overflowID, rule.SpanOf(rl.Window), rl.Algorithm)
	b.Tenant = NoTenants
	return b
}

// AddOverflow creates an empty overflow bucket. id is a result of rule.OverflowID.
func (sh *Shard) AddOverflow(id rule.BucketID, s rule.Span, alg rule.Algorithm) *Bucket {
	b := &Bucket{ID: id, Span: s, Alg: alg, Overflow: true, Live: true, Strict: sh.strict}
	b.Subwindows = b.First[:0]
	if sh.Overflows == nil {
		sh.Overflows = make(map[rule.BucketID]*Bucket)
	}
	sh.Overflows[id] = b
	return b
}

// Subwindow returns the counters of subwindow n of b, and creates them if necessary. It returns nil if the subwindow has expired,
// or if b has too many subwindows, which happens only if the clock jumps repeatedly.
func (tb *Table) Subwindow(b *Bucket, n int64) *Subwindow {
	if w := b.Find(n); w != nil {
		return w
	}
	tb.DropExpired(b)
	g := b.Grid()
	forSlack := 2 * tb.SlackMillis * (g.Subwindows - 1) / g.Length() // 0 for a fixed window
	full := int64(len(b.Subwindows)) >= maxWindows*g.Subwindows+forSlack
	if full || tb.expired(b, n) {
		return nil
	}
	w := b.Open(n)
	w.Lost = tb.lostForGood(b, n)
	return w
}

// DropExpired removes the subwindows of b that are too old for any node to use, and erases their records. If the clock later
// jumps back into a removed subwindow, the node has no share there (see Table.lastLost). So no unit is spent twice.
func (tb *Table) DropExpired(b *Bucket) {
	old := tb.oldSubwindows(b)
	keep := b.Subwindows[:0]
	for _, w := range b.Subwindows[:old] {
		if tb.expired(b, w.N) {
			if len(b.Slots) > 0 {
				tb.Records.WriteSubwindow(b, &Subwindow{N: w.N}) // Counts of 0 erase a sliding window's record.
				tb.Records.eraseGrants(b, w.N)
			}
			if w.Slot != NoSlot {
				tb.Records.Erase(w.Slot, w.N)
			}
			b.Stamps.RemoveAll(b.Grid().Begin(w.N), b.Grid().End(w.N)-1)
			continue
		}
		keep = append(keep, w)
	}
	if len(keep) == old {
		return
	}
	keep = append(keep, b.Subwindows[old:]...)
	clear(b.Subwindows[len(keep):])
	b.Subwindows = keep
	if len(keep) > 1 && tb.Records != nil {
		tb.Records.compact(b)
	}
}

// oldSubwindows returns how many subwindows at the start of b.Subwindows ended so long ago that they may have expired.
func (tb *Table) oldSubwindows(b *Bucket) (count int) {
	var ended int64
	for _, epoch := range tb.History.Load().Epochs {
		ended = max(ended, epoch.Ended)
	}
	g := b.Grid()
	for count < len(b.Subwindows) && g.End(b.Subwindows[count].N)+g.Length()+tb.SlackMillis <= ended {
		count++
	}
	return count
}

// Unlock unlocks every shard whose bit is set in mask.
func (tb *Table) Unlock(mask uint64) {
	for m := mask; m != 0; m &= m - 1 {
		tb.Shards[bits.TrailingZeros64(m)].Mu.Unlock()
	}
}

// BucketOf returns the shard and the bucket in which the charge c is counted. If the charge's own bucket does not exist, BucketOf
// returns the overflow bucket that counts for it, or nil. No overflow bucket counts for a tenant.
func (tb *Table) BucketOf(c *rule.Charge) (*Shard, *Bucket) {
	sh := &tb.Shards[rule.ShardOf(&c.Bucket)]
	b := sh.Get(&rule.TicketOf(c).ID)
	if b != nil || c.Tenant != 0 {
		return sh, b
	}
	return sh, sh.Overflows[rule.OverflowID(&rule.TicketOf(c).ID, rule.SpanOf(c.Rule.Window), c.Rule.Algorithm)]
}
