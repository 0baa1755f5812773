// Package debt collects charges that come after the answer, such as the tokens that a language model has produced. Such a
// charge cannot be refused. What the bucket cannot pay at once is a debt. Start at [Collector.Spend] and
// [Collector.RefusedForDebt].
//
// The guarantees:
//   - Debts only refuse requests and never grant units, so the ledger's limits hold whatever happens to a debt.
//   - When Spend returns, the debt outlives the process.
//   - A debt still counts if the node that owes it is gone, and it ends in time even then.
package debt

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// A charge after the answer cannot be refused. What the bucket cannot pay is a debt of the node that took the charge, its
// origin. Debts lie on top of the ledger and grant nothing, so the ledger's bounds hold whatever happens to them:
//
//   - The origin pays with ordinary takes as units come free (debt_collect.go).
//   - It tells the other nodes (debt_wire.go). Every node admits a cost only if the bucket holds that cost and all debts.
//   - While an origin does not pay, because it is down or gone, the units that are held back for it expire unused. They count as
//     paid. Every node works that out alone (owed), so a debt neither ends with its origin nor lasts for ever.
//   - Every node keeps the debts that it knows in a file (debt_file.go).

// maxDebtWait bounds the wait that a verdict names, in milliseconds: some 31 years.
const maxDebtWait = int64(1e12)

// debt is a note as this node keeps it. It stays for a while at 0 units, so that a late packet cannot bring it back.
type debt struct {
	wire.DebtNote
	Origin   uint64 // NodeHash
	Inc, Seq uint64 // of the packet that brought the note
	slot     int
	due      int64 // Unix milliseconds of the next payment; only at the origin
	sentAt   int64 // monotonic: when the note was last sent, received or asked for
	used     int64 // monotonic: when it last counted for a request
}

type debtShard struct {
	count atomic.Int32 // of debts; requests take no lock while it is 0

	fileMu sync.Mutex // orders the writes of this shard's slots; fileMu -> mu

	mu      sync.Mutex
	buckets map[rule.BucketID][]*debt
	slots   []*debt // nil for a free one
	unsaved map[int]struct{}
	classes [256]int32 // debts by policy
}

// Debts holds all debts that a node knows.
type Debts struct {
	used     atomic.Bool // there has been a debt; until then requests do not look at the shards
	PerShard int
	File     *DebtFile     // nil for none
	Wake     chan struct{} // of the collector
	Evicted  atomic.Uint64
	Shards   [rule.ShardCount]debtShard
}

func (ds *Debts) Shard(id *rule.BucketID) *debtShard { return &ds.Shards[rule.ShardOf(id)] }

func (ds *Debts) Count() (n int) {
	for i := range ds.Shards {
		n += int(ds.Shards[i].count.Load())
	}
	return n
}

// MayCover reports whether one of the charges' buckets may be in debt. It clears Debt in the verdicts, which callers reuse.
func (ds *Debts) MayCover(charges []rule.Charge, verdicts []rule.Verdict) (may bool) {
	for i := range charges {
		verdicts[i].Debt = 0
		may = may || ds.used.Load() && ds.Shard(&charges[i].Bucket).count.Load() != 0 && ds.Rule(charges[i].Bucket) != rule.Rule{}
	}
	return may
}

// generation returns the number of the bucket's last reset, 0 for none.
func generation(v *roster.View, id rule.BucketID) uint64 {
	if v.Generations == nil {
		return 0
	}
	return v.Generations.Names[id].Number
}

func (sh *debtShard) Find(id rule.BucketID, origin uint64) *debt {
	for _, d := range sh.buckets[id] {
		if d.Origin == origin {
			return d
		}
	}
	return nil
}

func (ds *Debts) Put(d *debt) {
	ds.used.Store(true)
	sh := ds.Shard(&d.Bucket)
	if sh.buckets == nil {
		sh.buckets, sh.unsaved = map[rule.BucketID][]*debt{}, map[int]struct{}{}
	}
	for len(sh.slots) <= d.slot {
		sh.slots = append(sh.slots, nil)
	}
	sh.slots[d.slot] = d
	sh.buckets[d.Bucket] = append(sh.buckets[d.Bucket], d)
	sh.classes[rule.Class(&d.Bucket)]++
	sh.count.Add(1)
}

func (sh *debtShard) remove(d *debt) {
	sh.slots[d.slot] = nil
	sh.changed(d)
	if rest := slices.DeleteFunc(sh.buckets[d.Bucket], func(o *debt) bool { return o == d }); len(rest) > 0 {
		sh.buckets[d.Bucket] = rest
	} else {
		delete(sh.buckets, d.Bucket)
	}
	sh.classes[rule.Class(&d.Bucket)]--
	sh.count.Add(-1)
}

func (sh *debtShard) changed(d *debt) { sh.unsaved[d.slot] = struct{}{} }

func (ds *Debts) classFull(sh *debtShard, id *rule.BucketID) bool {
	return int(sh.classes[rule.Class(id)]) >= ds.PerShard/rule.ClassShare
}

func (ds *Debts) full(sh *debtShard, id *rule.BucketID) bool {
	return ds.classFull(sh, id) || int(sh.count.Load()) >= ds.PerShard
}

// What is lost with a debt.
const (
	worthNothing = iota // it is paid
	worthCopy           // its origin still collects it, and repeats the note
	worthCharge
)

func (d *debt) worth(self uint64) int {
	switch {
	case d.Units == 0:
		return worthNothing
	case d.Origin != self:
		return worthCopy
	}
	return worthCharge
}

// victim returns the debt of the least worth that was not needed for the longest time. A policy that has used its room gives up
// one of its own, so that invented keys cannot end other policies' debts.
func (ds *Debts) victim(sh *debtShard, id *rule.BucketID, self uint64) (victim *debt) {
	classFull := ds.classFull(sh, id)
	for _, d := range sh.slots {
		if d == nil || classFull && rule.Class(&d.Bucket) != rule.Class(id) {
			continue
		}
		if victim == nil || cmp.Or(d.worth(self)-victim.worth(self), cmp.Compare(d.used, victim.used)) < 0 {
			victim = d
		}
	}
	return victim
}

// Add makes an empty debt. There is room for as many debts as buckets; beyond that it evicts one. To refuse instead would let
// huge charges on invented keys shut a policy for years. A peer's note never evicts a debt of self; add then returns nil.
func (ds *Debts) Add(sh *debtShard, id rule.BucketID, origin, self uint64, mono int64) *debt {
	if ds.full(sh, &id) {
		victim := ds.victim(sh, &id, self)
		if victim.Units > 0 {
			ds.Evicted.Add(1)
		}
		if origin != self && victim.worth(self) == worthCharge {
			return nil
		}
		sh.remove(victim)
	}
	d := &debt{DebtNote: wire.DebtNote{Bucket: id}, Origin: origin, slot: slices.Index(sh.slots, nil), used: mono}
	if d.slot < 0 {
		d.slot = len(sh.slots)
	}
	ds.Put(d)
	return d
}

// Owed returns what is left of d at ms. The bucket's debts share the units that have expired unused.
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

// postpone notes that d's origin takes the bucket's units until idle. So long, none expire for the debts of silent origins.
// It must precede a change of d's units.
func (co *Collector) postpone(sh *debtShard, d *debt, idle, ms int64) {
	list, v := sh.buckets[d.Bucket], co.Ledger.View.Load()
	if len(list) == 1 || idle+MaxCollectPause < ms || co.Ledger.Disabled&rule.ExpireUnused != 0 {
		return
	}
	left := make([]int64, len(list))
	for i, o := range list {
		left[i] = sh.Owed(o, generation(v, d.Bucket), min(ms, v.Horizon))
	}
	for i, o := range list {
		if o != d && o.Units > 0 && o.Idle < min(idle, ms+MaxCollectPause) {
			o.Units, o.Idle = left[i], max(idle, ms)
			sh.changed(o)
		}
	}
}

// owing is all debts of a bucket: the sum of their units, and the latest of their idle times.
type owing struct{ units, idle int64 }

// Owed returns the debts in c's bucket. They take over c's limit, which may have changed since they were made.
func (co *Collector) Owed(t rule.Instant, c *rule.Charge) (all owing) {
	sh := co.Debts.Shard(&c.Bucket)
	if sh.count.Load() == 0 || !rule.ValidCharge(c) || c.Rule.Limit == 0 {
		return all
	}
	generation := generation(co.Ledger.View.Load(), c.Bucket)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for _, d := range sh.buckets[c.Bucket] {
		if d.used = t.Mono; d.Rule != c.Rule {
			d.Rule, d.due = c.Rule, 0
		}
		if units := sh.Owed(d, generation, t.Millis); units > 0 {
			all = owing{all.units + units, max(all.idle, d.Idle)}
		}
	}
	return all
}

// PeekOwing is the ledger's peek for a bucket that has to pay its debts first.
func (co *Collector) PeekOwing(t rule.Instant, c rule.Charge, all owing) rule.Verdict {
	owed := all.units
	if owed == 0 {
		return co.Ledger.Peek(t, c)
	}
	need, most := owed+c.Cost, rule.MaxAtOnce(&c.Rule)
	var windows int64 // that the debt takes up entirely
	if c.Cost = min(need, most); c.Rule.Algorithm != rule.TokenBucket {
		windows = (need - 1) / most
		c.Cost = need - windows*most
	}
	v := co.Ledger.Peek(t, c)
	held := v.Remaining
	v.Remaining, v.Debt = max(held-owed, 0), max(owed-held, 0)
	if v.Outcome == rule.Undecided || need <= most {
		return v
	}
	// The counters of a payment may be late or lost. The idle time shows that the bucket has been emptied.
	wait := all.idle - t.Millis
	switch s := rule.SpanOf(c.Rule.Window); c.Rule.Algorithm {
	case rule.FixedWindow:
		if v.Outcome == rule.Admitted && wait <= 0 {
			windows--
		}
		wait = s.End(s.At(t.Millis)+min(windows, maxDebtWait/s.Length())) - t.Millis
	case rule.SlidingWindow:
		wait = max(v.RetryAfter*1000, wait) + min(windows, maxDebtWait/int64(s))*int64(s)
	case rule.TokenBucket:
		wait = max(accrual(&c.Rule, need-held), wait+accrual(&c.Rule, need-most))
	}
	v.Outcome, v.RetryAfter = rule.Refused, max(rule.CeilDiv(wait, 1000), 1)
	rule.SetReset(&v, t.Millis+wait)
	return v
}

// accrual returns the milliseconds in which a token bucket gains units.
func accrual(r *rule.Rule, units int64) int64 {
	return min(rule.MulFloor(max(units, 0), rule.SpanOf(r.Window).Length(), r.Limit), maxDebtWait) + 1
}

// RefusedForDebt reports whether a bucket cannot pay both its debts and its charges. If so, it fills all verdicts.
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
		if verdicts[i] = co.PeekOwing(t, c, owed); verdicts[i].Outcome == rule.Refused {
			refused = true
			sh := &co.Ledger.Shards[rule.ShardOf(&c.Bucket)]
			sh.Mu.Lock()
			sh.Stats.Refused++
			ledger.NoteRefusal(sh, &c, t.Millis, rule.ReasonDebt)
			sh.Mu.Unlock()
		}
	}
	for i := 0; refused && i < len(charges); i++ {
		if rule.TicketOf(&charges[i]).Charged = 0; verdicts[i].Outcome == 0 {
			verdicts[i] = co.Ledger.Peek(t, charges[i])
		}
	}
	return refused
}

// DeductDebts takes the units that are held back for debts out of what the verdicts show as left.
func (co *Collector) DeductDebts(charges []rule.Charge, verdicts []rule.Verdict) {
	t := co.Now()
	for i := range charges {
		verdicts[i].Remaining = max(verdicts[i].Remaining-co.Owed(t, &charges[i]).units, 0)
	}
}

// ExplainDebt adds the bucket's debts to e.
func (co *Collector) ExplainDebt(t rule.Instant, e *rule.Explanation) {
	c := rule.Charge{Bucket: e.Bucket, Rule: e.Rule, Cost: 1}
	owed := co.Owed(t, &c)
	if e.Debt = owed.units; e.Debt > 0 {
		if v := co.PeekOwing(t, c, owed); v.Outcome == rule.Refused {
			e.NextMillis = v.ResetAt * 1000
		}
	}
}

// Rule returns the rule of a bucket in debt, or the zero value.
func (ds *Debts) Rule(id rule.BucketID) rule.Rule {
	sh := ds.Shard(&id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if list := sh.buckets[id]; len(list) > 0 {
		return list[0].Rule
	}
	return rule.Rule{}
}

// List returns the buckets in debt, sorted by name. Cost is the units that have yet to be taken.
func (co *Collector) List() (list []rule.Charge) {
	t, v := co.Now(), co.Ledger.View.Load()
	for i := range co.Debts.Shards {
		sh := &co.Debts.Shards[i]
		sh.mu.Lock()
		for id, all := range sh.buckets {
			c := rule.Charge{Bucket: id, Rule: all[0].Rule}
			for _, d := range all {
				c.Cost += sh.Owed(d, generation(v, id), t.Millis)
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
