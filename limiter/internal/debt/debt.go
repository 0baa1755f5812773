// Package debt collects charges that come after the response, such as the tokens that a language model has produced. Such a
// charge cannot be refused. What the bucket cannot pay immediately is a debt. Start at [Collector.Spend] and
// [Collector.RefusedForDebt].
//
// The guarantees:
//   - Debts only refuse requests and never grant units, so the ledger's limits are enforced whatever happens to a debt.
//   - Once Spend has returned, the debt survives a crash of the process.
//   - If the node that owes a debt is down or removed, the debt still counts, and still shrinks as time passes.
//   - One tenant's debts neither end nor delay the debts of a tenant that has fewer.
package debt

import (
	"slices"
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// A charge after the answer cannot be refused. The amount that the bucket cannot pay becomes a debt of the node that took the
// charge. That node is the debt's origin. Debts are a layer above the ledger and never grant units, so the ledger's limits hold
// whatever happens to a debt.
//
//   - The origin pays with ordinary requests to the ledger as units become available (collect.go).
//   - The origin reports the debt to the other nodes (packets.go). Every node admits a request only if the bucket can pay
//     both the request and all debts.
//   - If the origin is down or removed, it does not pay. The other nodes still refuse requests, so the bucket's units go unused.
//     Every node counts those units as payment (debtShard.Owed). So a debt outlives its origin, but does not last forever.
//   - Every node keeps all debts that it knows in a file (file.go).
//   - Memory (room.go) and work (agenda.go) are divided among the tenants.

// maxDebtWait bounds the retry delay in a verdict, in milliseconds. It is about 31 years.
const maxDebtWait = int64(1e12)

// debt is the amount that one node owes in one bucket, as far as this node knows. A peer's debt is kept for a while after it has
// reached 0 units, so that a late packet cannot bring it back.
type debt struct {
	wire.DebtNote
	Origin uint64 // the hash of the ID of the node that owes the debt
	Inc    uint64 // the number of the owing node's process that reported the debt; it rises with each restart
	Seq    uint64 // the sequence number of the packet that reported the debt
	slot   int    // the debt's index in debtShard.slots, which also determines its position in the file
	sentAt int64  // the monotonic time at which this node last sent, received or asked for a report of the debt

	// shard is set by Debts.Put and never changes, so it can be read without a lock, unlike the note.
	shard *debtShard

	review  task // the entry in Debts.reviews
	payment task // the entry in Debts.payments
}

// debtShard holds the debts of the buckets that belong to one shard of the ledger.
type debtShard struct {
	// count is the number of debts in the shard. While it is 0, requests skip the shard without locking mu.
	count atomic.Int32

	// fileMu keeps the shard's writes to the file in order. It must be locked before mu.
	fileMu sync.Mutex

	mu        sync.Mutex                // guards the fields below and the debts themselves
	buckets   map[rule.BucketID][]*debt // each bucket's debts, one for each node that owes
	slots     []*debt                   // the debts by slot number; a free slot is nil
	unsaved   map[int]struct{}          // the slots that have changed since they were last written to the file
	free      []int                     // the numbers of the free slots
	perHolder map[account]int           // the number of debts of each holder; see account.holder
}

// Debts holds all debts that a node knows: its own and those of its peers.
type Debts struct {
	hadDebt  atomic.Bool   // true once a debt has been added; until then, requests do not look at the shards
	PerShard int           // the maximum number of debts in one shard
	File     *DebtFile     // the file that stores the debts, or nil if the node keeps no files
	Wake     chan struct{} // signals the goroutine that pays debts, when a debt was added or raised
	Evicted  atomic.Uint64 // counts the unpaid debts that were dropped for lack of space
	Shards   [rule.ShardCount]debtShard

	reviews  agenda // has all debts
	payments agenda // has the debts of this node
}

// Shard returns the shard that holds the debts of the bucket with the given ID.
func (ds *Debts) Shard(id *rule.BucketID) *debtShard { return &ds.Shards[rule.ShardOf(id)] }

// Count returns the number of stored debts, including paid debts that have not been removed yet.
func (ds *Debts) Count() (n int) {
	for i := range ds.Shards {
		n += int(ds.Shards[i].count.Load())
	}
	return n
}

// MayCover reports whether any of the charges' buckets may be in debt. It also resets the Debt field of each verdict, because
// callers reuse verdicts.
func (ds *Debts) MayCover(charges []rule.Charge, verdicts []rule.Verdict) (may bool) {
	for i := range charges {
		verdicts[i].Debt = 0
		if may || !ds.hadDebt.Load() {
			continue
		}
		id := &charges[i].Bucket
		may = ds.Shard(id).count.Load() != 0 && ds.Rule(*id) != rule.Rule{} // Rule takes a lock, so it comes last.
	}
	return may
}

// generation returns the serial number of the last reset of the bucket with the given ID, or 0 if v knows of no reset.
func generation(v *roster.View, id rule.BucketID) uint64 {
	if v.Generations == nil {
		return 0
	}
	return v.Generations.Names[id].Number
}

// Find returns a node's debt in the bucket with the given ID, or nil. The parameter origin is the hash of that node's ID. The
// caller holds sh.mu.
func (sh *debtShard) Find(id rule.BucketID, origin uint64) *debt {
	for _, d := range sh.buckets[id] {
		if d.Origin == origin {
			return d
		}
	}
	return nil
}

// Put stores d in the slot d.slot of its shard, without checking the shard's capacity. The slot must be free, and d.Origin must have
// no other debt in the bucket. The caller holds the shard's lock, except during [Debts.Load].
func (ds *Debts) Put(d *debt) {
	ds.hadDebt.Store(true)
	sh := ds.Shard(&d.Bucket)
	if sh.buckets == nil {
		sh.buckets = map[rule.BucketID][]*debt{}
		sh.unsaved = map[int]struct{}{}
		sh.perHolder = map[account]int{}
	}
	for len(sh.slots) <= d.slot {
		sh.slots = append(sh.slots, nil)
	}
	sh.slots[d.slot] = d
	d.shard = sh
	sh.buckets[d.Bucket] = append(sh.buckets[d.Bucket], d)
	sh.countForHolder(d, 1)
	sh.count.Add(1)
	// The first review is due at once. After a restart, that review resumes the payment of this node's debt.
	ds.reviews.set(&d.review, d, longAgo, 0)
}

// has reports whether d is still stored. The caller holds sh.mu.
func (sh *debtShard) has(d *debt) bool { return sh.slots[d.slot] == d }

// remove deletes d and frees its slot. d must still be stored (see has). The caller holds sh.mu.
func (ds *Debts) remove(sh *debtShard, d *debt) {
	ds.reviews.remove(&d.review)
	ds.payments.remove(&d.payment)
	sh.slots[d.slot] = nil
	sh.free = append(sh.free, d.slot)
	sh.changed(d)
	rest := slices.DeleteFunc(sh.buckets[d.Bucket], func(o *debt) bool { return o == d })
	if len(rest) > 0 {
		sh.buckets[d.Bucket] = rest
	} else {
		delete(sh.buckets, d.Bucket)
	}
	sh.countForHolder(d, -1)
	sh.count.Add(-1)
}

// changed marks d's slot for the next write to the file. The caller holds sh.mu.
func (sh *debtShard) changed(d *debt) { sh.unsaved[d.slot] = struct{}{} }

// Owed returns the units of d that are still unpaid at the Unix millisecond ms. The parameter generation is the serial number of
// the bucket's last reset, which cancels older debts. The caller holds sh.mu.
//
// A debt shrinks even if its node does not pay: the units that the limit would have allowed since the time d.Idle count as
// payment. They are divided among the bucket's debts in proportion to their size. For example, 20 such units reduce debts of 30
// and 10 to 15 and 5.
func (sh *debtShard) Owed(d *debt, generation uint64, ms int64) int64 {
	if d.Generation < generation || d.Units == 0 {
		return 0
	}
	if ms <= d.Idle {
		return d.Units
	}
	var expired, all int64
	switch s := rule.SpanOf(d.Rule.Window); d.Rule.Algorithm {
	case rule.FixedWindow:
		expired = rule.MulFloor(max(s.At(ms)-s.At(d.Idle), 0), d.Rule.Limit, 1)
	case rule.SlidingWindow:
		expired = rule.MulFloor((ms-d.Idle)/int64(s), d.Rule.Limit, 1)
	case rule.TokenBucket:
		expired = rule.MulFloor(ms-d.Idle, d.Rule.Limit, int64(s))
	}
	for _, o := range sh.buckets[d.Bucket] {
		if o.Generation >= generation {
			all += o.Units
		}
	}
	return d.Units - rule.MulFloor(min(expired, all), d.Units, all)
}

// postpone keeps the other debts in d's bucket from shrinking while d is being paid. Normally a debt shrinks by itself, because
// the bucket's unused units count as payment. But the node that pays d takes all units, so none are unused.
//
// The parameter idle is the time until which that node has used up the bucket, and ms is the current time. Both are Unix
// milliseconds. The caller holds sh.mu, and must call this method before it changes d.Units.
func (co *Collector) postpone(sh *debtShard, d *debt, idle, ms int64) {
	list, v := sh.buckets[d.Bucket], co.Ledger.View.Load()
	if len(list) == 1 || idle+MaxCollectPause < ms || !co.Ledger.Disabled.Keeps(rule.ExpireUnused) {
		return
	}
	// Owed divides by the sum of the bucket's debts, so compute all amounts before changing any.
	left := make([]int64, len(list))
	for i, o := range list {
		left[i] = sh.Owed(o, generation(v, d.Bucket), min(ms, v.Horizon))
	}
	for i, o := range list {
		if o != d && o.Units > 0 && o.Idle < min(idle, ms+MaxCollectPause) {
			o.Units = left[i]
			o.Idle = max(idle, ms)
			sh.changed(o)
		}
	}
}

// owing is the sum of all debts in one bucket.
type owing struct {
	units int64 // the total of the unpaid units
	idle  int64 // a time in Unix milliseconds; until then, payments on the debts have used up the bucket's units
}

// Owed returns the total of the debts in c's bucket at the time t. It also updates the rule of each debt to c.Rule, because the
// limit may have changed since the debt arose.
func (co *Collector) Owed(t rule.Instant, c *rule.Charge) (all owing) {
	sh := co.Debts.Shard(&c.Bucket)
	if sh.count.Load() == 0 || !rule.ValidCharge(c) || c.Rule.Limit == 0 {
		return all
	}
	generation := generation(co.Ledger.View.Load(), c.Bucket)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for _, d := range sh.buckets[c.Bucket] {
		d.Rule = c.Rule
		if units := sh.Owed(d, generation, t.Millis); units > 0 {
			all.units += units
			all.idle = max(all.idle, d.Idle)
		}
	}
	return all
}

// PeekOwing returns the verdict that c would get if its bucket first had to pay the given debts. Like the ledger's Peek, it
// spends nothing. The parameter all must be the result of [Collector.Owed] for c's bucket and rule.
func (co *Collector) PeekOwing(t rule.Instant, c rule.Charge, all owing) rule.Verdict {
	owed := all.units
	if owed == 0 {
		return co.Peek(t, c)
	}
	need, most := owed+c.Cost, rule.MaxAtOnce(&c.Rule)
	// The ledger never admits more than "most" at once. So Peek gets only a part of the need, and the time for the rest
	// is added below.
	var windows int64 // the number of whole windows that are needed to pay the debt
	if c.Rule.Algorithm == rule.TokenBucket {
		c.Cost = min(need, most)
	} else {
		windows = (need - 1) / most
		c.Cost = need - windows*most
	}
	v := co.Peek(t, c)
	held := v.Remaining
	v.Remaining = max(held-owed, 0)
	v.Debt = max(owed-held, 0)
	switch {
	case v.Outcome != rule.Refused:
	case v.Debt > 0 || !v.Reason.Passing():
		v.Reason = rule.ReasonDebt
	case v.Reason == rule.ReasonUnreachable: // the bucket could pay both, but the outcome stays Refused
		v.Reason = rule.ReasonSilent
	}
	if v.Outcome == rule.Undecided || need <= most {
		return v
	}
	// The verdict v can be too optimistic: a peer may have spent the bucket's units on a debt, and its gossip may be late or
	// lost. So the retry delay also uses the time all.idle, until which such payments have used up the bucket.
	wait := all.idle - t.Millis
	switch s := rule.SpanOf(c.Rule.Window); c.Rule.Algorithm {
	case rule.FixedWindow:
		if v.Outcome == rule.Admitted && wait <= 0 {
			windows-- // The current window is one of those that pay.
		}
		wait = s.End(s.At(t.Millis)+min(windows, maxDebtWait/s.Length())) - t.Millis
	case rule.SlidingWindow:
		// A payment can be late by the collector's pause, and then expires that much later.
		each := int64(s) + min(int64(s)/paymentsPerWindow, MaxCollectPause)
		wait = max(v.RetryAfter*1000, wait) + min(windows, maxDebtWait/each)*each
	case rule.TokenBucket:
		wait = max(accrual(&c.Rule, need-held), wait+accrual(&c.Rule, need-most))
	}
	v.Outcome = rule.Refused
	v.Reason = rule.ReasonDebt
	v.RetryAfter = max(rule.CeilDiv(wait, 1000), 1)
	rule.SetReset(&v, t.Millis+wait)
	return v
}

// accrual returns the milliseconds that a token bucket with the rule r needs to gain the given number of units.
func accrual(r *rule.Rule, units int64) int64 {
	return min(rule.MulFloor(max(units, 0), rule.SpanOf(r.Window).Length(), r.Limit), maxDebtWait) + 1
}

// RefusedForDebt reports whether any of the request's buckets is in debt and cannot pay both its debts and the request's charges.
// If so, RefusedForDebt fills in all verdicts.
func (co *Collector) RefusedForDebt(charges []rule.Charge, verdicts []rule.Verdict) (refused bool) {
	t := co.Now()
	for i := range charges {
		c := charges[i]
		verdicts[i] = rule.Verdict{}
		owed := co.Owed(t, &c)
		if owed.units == 0 {
			continue
		}
		for j := range i {
			if charges[j].Bucket == c.Bucket && rule.ValidCharge(&charges[j]) {
				c.Cost += charges[j].Cost
			}
		}
		verdicts[i] = co.PeekOwing(t, c, owed)
		if verdicts[i].Outcome == rule.Refused {
			refused = true
			sh := &co.Ledger.Shards[rule.ShardOf(&c.Bucket)]
			sh.Mu.Lock()
			sh.Stats.Refused++
			ledger.NoteRefusal(sh, &c, t.Millis, verdicts[i].Reason)
			sh.Mu.Unlock()
		}
	}
	if !refused {
		return false
	}
	for i := range charges {
		*rule.TicketOf(&charges[i]) = rule.Ticket{} // Nothing was charged, so a refund must find nothing.
		if verdicts[i].Outcome == 0 {
			verdicts[i] = co.Peek(t, charges[i])
		}
	}
	return true
}

// DeductDebts subtracts each bucket's debts from the remaining units in its verdict.
func (co *Collector) DeductDebts(charges []rule.Charge, verdicts []rule.Verdict) {
	t := co.Now()
	for i := range charges {
		verdicts[i].Remaining = max(verdicts[i].Remaining-co.Owed(t, &charges[i]).units, 0)
	}
}

// ExplainDebt sets e.Debt to the bucket's unpaid units. If the debts would refuse a request, it also sets e.NextMillis to the
// time at which a request can pass again.
func (co *Collector) ExplainDebt(t rule.Instant, e *rule.Explanation) {
	c := rule.OfDebt(rule.Charge{Bucket: e.Bucket, Rule: e.Rule, Cost: 1, Tenant: co.Debts.tenant(e.Bucket)})
	owed := co.Owed(t, &c)
	e.Debt = owed.units
	if e.Debt > 0 {
		if v := co.PeekOwing(t, c, owed); v.Outcome == rule.Refused {
			e.NextMillis = v.ResetAt * 1000
		}
	}
}

// tenant returns the tenant that the debts of the given bucket name, or 0.
func (ds *Debts) tenant(id rule.BucketID) (tenant rule.Tenant) {
	sh := ds.Shard(&id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for _, d := range sh.buckets[id] {
		tenant = max(tenant, d.Tenant)
	}
	return tenant
}

// Rule returns the rule that is stored with the debts of the given bucket. It returns the zero Rule if the bucket has no debts.
func (ds *Debts) Rule(id rule.BucketID) rule.Rule {
	sh := ds.Shard(&id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if list := sh.buckets[id]; len(list) > 0 {
		return list[0].Rule
	}
	return rule.Rule{}
}

// List returns one charge for each bucket that is in debt, sorted by bucket ID. Each charge's Cost is the bucket's unpaid units.
func (co *Collector) List() []rule.Charge { return co.ListOf(func(uint64) bool { return true }) }

// ListOf is like List for the debts of some nodes. It calls selects with the hash of a node's ID.
func (co *Collector) ListOf(selects func(origin uint64) bool) (list []rule.Charge) {
	t, v := co.Now(), co.Ledger.View.Load()
	for i := range co.Debts.Shards {
		sh := &co.Debts.Shards[i]
		sh.mu.Lock()
		for id, all := range sh.buckets {
			c := rule.Charge{Bucket: id, Rule: all[0].Rule}
			for _, d := range all {
				c.Tenant = max(c.Tenant, d.Tenant)
				if selects(d.Origin) {
					c.Cost += sh.Owed(d, generation(v, id), t.Millis)
				}
			}
			if c.Cost > 0 {
				list = append(list, c)
			}
		}
		sh.mu.Unlock()
	}
	slices.SortFunc(list, func(a, b rule.Charge) int { return slices.Compare(a.Bucket[:], b.Bucket[:]) })
	return list
}

// Drop deletes the debts that are selected, and returns their number.
func (ds *Debts) Drop(selects func(*wire.DebtNote) bool) (dropped int) {
	for i := range ds.Shards {
		sh := &ds.Shards[i]
		if sh.count.Load() == 0 {
			continue
		}
		sh.mu.Lock()
		for _, d := range sh.slots {
			if d != nil && selects(&d.DebtNote) {
				ds.remove(sh, d)
				dropped++
			}
		}
		sh.mu.Unlock()
		ds.save(i)
	}
	return dropped
}
