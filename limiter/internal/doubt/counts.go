package doubt

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/room"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/stamps"
)

// Debit asks a node to pay units from its part of what a bucket lacks. Nodes exchange it, so never reuse a key's number.
type Debit struct {
	Bucket rule.BucketID `cbor:"1,keyasint"` // the current ID, which a reset changes
	Rule   rule.Rule     `cbor:"2,keyasint"`
	Tenant rule.Tenant   `cbor:"3,keyasint"`
	// Millis is the time of the request, in Unix milliseconds.
	Millis int64 `cbor:"4,keyasint"`
	// Units is the most to pay. A negative value refunds an earlier debit with the same Millis.
	Units int64 `cbor:"5,keyasint"`
	// Part is the most that the node may pay in one window. For a token bucket, it is the node's burst.
	Part int64 `cbor:"6,keyasint"`
	// RefillNanos is the time in which a token bucket's part regains one unit, or 0 if it regains none.
	RefillNanos int64 `cbor:"7,keyasint"`
	// LastsMillis is how long a token bucket's count must be kept if nothing refills it.
	LastsMillis int64 `cbor:"8,keyasint"`
}

// Receipt is the answer to a Debit.
type Receipt struct {
	Paid int64 `cbor:"1,keyasint"`
	Free int64 `cbor:"2,keyasint"` // what is left of the part
}

// valid reports whether no calculation with d overflows.
func (d *Debit) valid() bool {
	within := func(x, most int64) bool { return x >= 0 && x <= most }
	validTimes := within(d.Millis, maxMillis) && within(d.LastsMillis, maxMillis) && within(d.RefillNanos, rule.Forever)
	validUnits := d.Units >= -rule.MaxCost && d.Units <= rule.MaxCost && within(d.Part, rule.MaxLimit)
	return rule.ValidRule(&d.Rule) && validTimes && validUnits
}

// peerEstimate is what this node assumes about the peers' parts of a bucket, from their last receipts. Requests share it for up to
// recheckMillis. It is kept only in memory. A wrong estimate can refuse a request, but each peer still enforces its own part.
type peerEstimate struct {
	missing int64 // the division's units
	nodes   int   // the division's number of nodes
	free    int64 // the units that the peers seem able to pay together
	next    int   // the index in division.nodes to ask first; earlier peers are skipped, even if they only failed or lacked room
	failed  bool  // a call has failed, for this request or an earlier one
	until   int64 // when to ask again, in Unix milliseconds
}

// Counts holds what this node has paid in doubt, by bucket. All methods are safe for concurrent use.
type Counts struct {
	// Strict is the field of that name in the replicated state.
	Strict atomic.Bool

	shards [rule.ShardCount]shard
	room   room.Account
	files  files
	sweeps atomic.Uint32 // chooses the next shard for Sweep
}

type shard struct {
	mu      sync.Mutex
	entries map[rule.BucketID]entry // nil once the Counts are closed
}

type entry struct {
	*record
	stamps   *stamps.Log   // of a sliding window; they end with the process
	estimate *peerEstimate // nil until a peer was asked
}

// Open loads the counts that are still open at the time ms from dir. If dir is "", the counts are kept only in memory. Tenants
// divide room for maxBuckets counts as they do in the ledger.
func (c *Counts) Open(dir string, maxBuckets int, ms int64) error {
	c.room.Max = maxBuckets
	for i := range c.shards {
		c.shards[i].entries = map[rule.BucketID]entry{}
	}
	return c.files.open(dir, func(r *record) bool {
		id := r.bucket()
		sh := &c.shards[rule.ShardOf(&id)]
		if _, twice := sh.entries[id]; twice || !r.sound() || r.get(wordEnd) <= ms {
			return false
		}
		sh.entries[id] = entry{record: r, stamps: new(stamps.Log)}
		c.room.Add(r.tenant(), 1, 0)
		return true
	})
}

// Close unmaps the files. Afterwards nothing is paid.
func (c *Counts) Close() error {
	for i := range c.shards {
		sh := &c.shards[i]
		sh.mu.Lock()
		sh.entries = nil
		sh.mu.Unlock()
	}
	var errs []error
	for _, unmap := range c.files.unmap {
		errs = append(errs, unmap())
	}
	return errors.Join(errs...)
}

// lock returns the bucket's shard, locked.
func (c *Counts) lock(id *rule.BucketID) *shard {
	sh := &c.shards[rule.ShardOf(id)]
	sh.mu.Lock()
	return sh
}

func (c *Counts) grid(rl *rule.Rule) rule.Grid { return rule.GridOf(rl).WithTail(c.Strict.Load()) }

// Apply pays as much of d as this node's part allows. It pays nothing if it has no room to store the count.
func (c *Counts) Apply(d Debit) Receipt {
	if !d.valid() {
		return Receipt{}
	}
	sh := c.lock(&d.Bucket)
	defer sh.mu.Unlock()
	e := sh.entries[d.Bucket]
	if d.Units > 0 && d.Part > 0 {
		e = c.obtain(sh, &d)
	}
	switch {
	case e.record == nil: // units that no record counts could be paid again and again
		return Receipt{Free: d.Part}
	case d.Units < 0:
		e.refund(&d)
		return Receipt{}
	}
	g := c.grid(&d.Rule)
	free := max(d.Part-e.spent(g, &d), 0)
	paid := min(d.Units, free)
	if paid > 0 {
		e.spend(g, &d, paid)
	}
	return Receipt{Paid: paid, Free: free - paid}
}

// obtain returns the entry of d's bucket, and creates it if necessary. Its record is nil if there is no room.
func (c *Counts) obtain(sh *shard, d *Debit) entry {
	e, found := sh.entries[d.Bucket]
	// Each policy without tenants counts as one tenant, so that a flood of addresses leaves room for sign-ins.
	tenant := cmp.Or(d.Tenant, rule.Tenant(rule.Class(&d.Bucket))+1)
	if found || sh.entries == nil || !c.room.Admits(tenant, false) {
		return e
	}
	e.record = c.files.take(d.Millis)
	if e.record != nil {
		e.stamps = new(stamps.Log)
		e.begin(d.Bucket, tenant, d.Millis+recheckMillis)
		sh.entries[d.Bucket] = e
		c.room.Add(tenant, 1, 0)
	}
	return e
}

// look returns what is left of this node's part, and what the peers have last said about theirs.
func (c *Counts) look(d Debit) (free int64, estimate peerEstimate) {
	sh := c.lock(&d.Bucket)
	defer sh.mu.Unlock()
	e, found := sh.entries[d.Bucket]
	if !found {
		return d.Part, peerEstimate{}
	}
	if e.estimate != nil {
		estimate = *e.estimate
	}
	return max(d.Part-e.spent(c.grid(&d.Rule), &d), 0), estimate
}

// remember stores the estimate for d's bucket, if there is room.
func (c *Counts) remember(d Debit, estimate peerEstimate) {
	sh := c.lock(&d.Bucket)
	defer sh.mu.Unlock()
	e := c.obtain(sh, &d)
	if e.record != nil {
		e.estimate = &estimate
		sh.entries[d.Bucket] = e
	}
}

// refundedElsewhere notes that a peer has got units back.
func (c *Counts) refundedElsewhere(id rule.BucketID, units int64) {
	sh := c.lock(&id)
	defer sh.mu.Unlock()
	if estimate := sh.entries[id].estimate; estimate != nil {
		estimate.free += units
		estimate.next = 0 // that peer may be one that had nothing left
	}
}

// Sweep frees the counts of one shard that ended before the time ms.
func (c *Counts) Sweep(ms int64) {
	next := c.sweeps.Add(1) % uint32(len(c.shards))
	c.drop(&c.shards[next], func(r *record) bool { return r.get(wordEnd) < ms })
}

// Free drops a tenant's counts.
func (c *Counts) Free(tenant rule.Tenant) {
	for i := range c.shards {
		c.drop(&c.shards[i], func(r *record) bool { return r.tenant() == tenant })
	}
}

func (c *Counts) drop(sh *shard, ended func(*record) bool) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for id, e := range sh.entries {
		if ended(e.record) {
			delete(sh.entries, id)
			c.room.Add(e.tenant(), -1, 0)
			c.files.put(e.record)
		}
	}
}
