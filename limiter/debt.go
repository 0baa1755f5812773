package limiter

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
)

// A charge after the answer cannot be refused. What the bucket cannot pay is a debt of the node that took the charge, its
// origin. Debts lie on top of the ledger and grant nothing, so the ledger's bounds hold whatever happens to them:
//
//   - The origin pays with ordinary takes as units come free (debt_collect.go).
//   - It tells the other nodes (debt_wire.go). Every node admits a cost only if the bucket holds that cost and all debts.
//   - While an origin does not pay, because it is down or gone, the units that are held back for it expire unused. They count as
//     paid. Every node works that out alone (owed), so a debt neither ends with its origin nor lasts for ever.
//   - Every node keeps the debts that it knows in a file (debt_file.go).

const (
	// maxDebt bounds one origin's debt in a bucket, in units. The sum over all peers fits an int64.
	maxDebt = 100 * maxCost
	// maxDebtWait bounds the wait that a verdict names, in milliseconds: some 31 years.
	maxDebtWait = int64(1e12)
)

// debtNote is what an origin says of its debt in a bucket.
type debtNote struct {
	bucket     BucketID // the first name
	rule       Rule
	generation uint64 // a later reset ends the debt
	units      int64
	idle       int64 // Unix milliseconds from which units stand idle unless the origin takes them
}

// debt is a note as this node keeps it. It stays for a while at 0 units, so that a late packet cannot bring it back.
type debt struct {
	debtNote
	origin   uint64 // nodeHash
	inc, seq uint64 // of the packet that brought the note
	slot     int
	due      int64 // Unix milliseconds of the next payment; only at the origin
	told     int64 // monotonic: when the note was last sent, received or asked for
	used     int64 // monotonic: when it last counted for a request
}

type debtShard struct {
	count atomic.Int32 // of debts; requests take no lock while it is 0

	fileMu sync.Mutex // orders the writes of this shard's slots; fileMu -> mu

	mu      sync.Mutex
	buckets map[BucketID][]*debt
	slots   []*debt // nil for a free one
	unsaved map[int]struct{}
	classes [256]int32 // debts by policy
}

// debts holds all debts that a node knows.
type debts struct {
	used     atomic.Bool // there has been a debt; until then requests do not look at the shards
	perShard int
	file     *debtFile     // nil for none
	wake     chan struct{} // of the collector
	evicted  atomic.Uint64
	shards   [shardCount]debtShard
}

func (ds *debts) shard(id *BucketID) *debtShard { return &ds.shards[shardOf(id)] }

func (ds *debts) count() (n int) {
	for i := range ds.shards {
		n += int(ds.shards[i].count.Load())
	}
	return n
}

// mayCover reports whether one of the charges' buckets may be in debt. It clears Debt in the verdicts, which callers reuse.
func (ds *debts) mayCover(charges []Charge, verdicts []Verdict) (may bool) {
	for i := range charges {
		verdicts[i].Debt = 0
		may = may || ds.used.Load() && ds.shard(&charges[i].Bucket).count.Load() != 0 && ds.rule(charges[i].Bucket) != Rule{}
	}
	return may
}

// generation returns the number of the bucket's last reset, 0 for none.
func (v *view) generation(id BucketID) uint64 {
	if v.gens == nil {
		return 0
	}
	return v.gens.names[id].number
}

func (sh *debtShard) find(id BucketID, origin uint64) *debt {
	for _, d := range sh.buckets[id] {
		if d.origin == origin {
			return d
		}
	}
	return nil
}

func (ds *debts) put(d *debt) {
	ds.used.Store(true)
	sh := ds.shard(&d.bucket)
	if sh.buckets == nil {
		sh.buckets, sh.unsaved = map[BucketID][]*debt{}, map[int]struct{}{}
	}
	for len(sh.slots) <= d.slot {
		sh.slots = append(sh.slots, nil)
	}
	sh.slots[d.slot] = d
	sh.buckets[d.bucket] = append(sh.buckets[d.bucket], d)
	sh.classes[d.bucket.class()]++
	sh.count.Add(1)
}

func (sh *debtShard) remove(d *debt) {
	sh.slots[d.slot] = nil
	sh.changed(d)
	if rest := slices.DeleteFunc(sh.buckets[d.bucket], func(o *debt) bool { return o == d }); len(rest) > 0 {
		sh.buckets[d.bucket] = rest
	} else {
		delete(sh.buckets, d.bucket)
	}
	sh.classes[d.bucket.class()]--
	sh.count.Add(-1)
}

func (sh *debtShard) changed(d *debt) { sh.unsaved[d.slot] = struct{}{} }

func (ds *debts) classFull(sh *debtShard, id *BucketID) bool {
	return int(sh.classes[id.class()]) >= ds.perShard/classShare
}

func (ds *debts) full(sh *debtShard, id *BucketID) bool {
	return ds.classFull(sh, id) || int(sh.count.Load()) >= ds.perShard
}

// What is lost with a debt.
const (
	worthNothing = iota // it is paid
	worthCopy           // its origin still collects it, and repeats the note
	worthCharge
)

func (d *debt) worth(self uint64) int {
	switch {
	case d.units == 0:
		return worthNothing
	case d.origin != self:
		return worthCopy
	}
	return worthCharge
}

// victim returns the debt of the least worth that was not needed for the longest time. A policy that has used its room gives up
// one of its own, so that invented keys cannot end other policies' debts.
func (ds *debts) victim(sh *debtShard, id *BucketID, self uint64) (victim *debt) {
	classFull := ds.classFull(sh, id)
	for _, d := range sh.slots {
		if d == nil || classFull && d.bucket.class() != id.class() {
			continue
		}
		if victim == nil || cmp.Or(d.worth(self)-victim.worth(self), cmp.Compare(d.used, victim.used)) < 0 {
			victim = d
		}
	}
	return victim
}

// add makes an empty debt. There is room for as many debts as buckets; beyond that it evicts one. To refuse instead would let
// huge charges on invented keys shut a policy for years. A peer's note never evicts a debt of self; add then returns nil.
func (ds *debts) add(sh *debtShard, id BucketID, origin, self uint64, mono int64) *debt {
	if ds.full(sh, &id) {
		victim := ds.victim(sh, &id, self)
		if victim.units > 0 {
			ds.evicted.Add(1)
		}
		if origin != self && victim.worth(self) == worthCharge {
			return nil
		}
		sh.remove(victim)
	}
	d := &debt{debtNote: debtNote{bucket: id}, origin: origin, slot: slices.Index(sh.slots, nil), used: mono}
	if d.slot < 0 {
		d.slot = len(sh.slots)
	}
	ds.put(d)
	return d
}

// owed returns what is left of d at ms. The bucket's debts share the units that have expired unused.
func (sh *debtShard) owed(d *debt, generation uint64, ms int64) int64 {
	if d.generation < generation || d.units == 0 {
		return 0
	}
	if ms <= d.idle {
		return d.units
	}
	var expired, all int64
	switch s := spanOf(d.rule.Window); d.rule.Algorithm {
	case FixedWindow:
		expired = mulFloor(max(s.at(ms)-s.at(d.idle), 0), d.rule.Limit, 1)
	case SlidingWindow:
		expired = mulFloor((ms-d.idle)/int64(s), d.rule.Limit, 1)
	case TokenBucket:
		expired = mulFloor(ms-d.idle, d.rule.Limit, int64(s))
	}
	for _, o := range sh.buckets[d.bucket] {
		if o.generation >= generation {
			all += o.units
		}
	}
	return d.units - mulFloor(min(expired, all), d.units, all)
}

// postpone notes that d's origin takes the bucket's units until idle. So long, none expire for the debts of silent origins.
// It must precede a change of d's units.
func (l *collector) postpone(sh *debtShard, d *debt, idle, ms int64) {
	list, v := sh.buckets[d.bucket], l.ledger.view.Load()
	if len(list) == 1 || idle+collectMost < ms || l.ledger.off&expireUnused != 0 {
		return
	}
	left := make([]int64, len(list))
	for i, o := range list {
		left[i] = sh.owed(o, v.generation(d.bucket), min(ms, v.horizon))
	}
	for i, o := range list {
		if o != d && o.units > 0 && o.idle < min(idle, ms+collectMost) {
			o.units, o.idle = left[i], max(idle, ms)
			sh.changed(o)
		}
	}
}

// owing is all debts of a bucket: the sum of their units, and the latest of their idle times.
type owing struct{ units, idle int64 }

// owed returns the debts in c's bucket. They take over c's limit, which may have changed since they were made.
func (l *collector) owed(t instant, c *Charge) (all owing) {
	sh := l.debts.shard(&c.Bucket)
	if sh.count.Load() == 0 || !validCharge(c) || c.Rule.Limit == 0 {
		return all
	}
	generation := l.ledger.view.Load().generation(c.Bucket)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for _, d := range sh.buckets[c.Bucket] {
		if d.used = t.mono; d.rule != c.Rule {
			d.rule, d.due = c.Rule, 0
		}
		if units := sh.owed(d, generation, t.ms); units > 0 {
			all = owing{all.units + units, max(all.idle, d.idle)}
		}
	}
	return all
}

// peekOwing is the ledger's peek for a bucket that has to pay its debts first.
func (l *collector) peekOwing(t instant, c Charge, all owing) Verdict {
	owed := all.units
	if owed == 0 {
		return l.ledger.peek(t, c)
	}
	need, most := owed+c.Cost, c.Rule.most()
	var windows int64 // that the debt takes up entirely
	if c.Cost = min(need, most); c.Rule.Algorithm != TokenBucket {
		windows = (need - 1) / most
		c.Cost = need - windows*most
	}
	v := l.ledger.peek(t, c)
	held := v.Remaining
	v.Remaining, v.Debt = max(held-owed, 0), max(owed-held, 0)
	if v.Outcome == Undecided || need <= most {
		return v
	}
	// The counters of a payment may be late or lost. The idle time shows that the bucket has been emptied.
	wait := all.idle - t.ms
	switch s := spanOf(c.Rule.Window); c.Rule.Algorithm {
	case FixedWindow:
		if v.Outcome == Admitted && wait <= 0 {
			windows--
		}
		wait = s.end(s.at(t.ms)+min(windows, maxDebtWait/s.length())) - t.ms
	case SlidingWindow:
		wait = max(v.RetryAfter*1000, wait) + min(windows, maxDebtWait/int64(s))*int64(s)
	case TokenBucket:
		wait = max(accrual(&c.Rule, need-held), wait+accrual(&c.Rule, need-most))
	}
	v.Outcome, v.RetryAfter = Refused, max(ceilDiv(wait, 1000), 1)
	v.resetAt(t.ms + wait)
	return v
}

// accrual returns the milliseconds in which a token bucket gains units.
func accrual(r *Rule, units int64) int64 {
	return min(mulFloor(max(units, 0), spanOf(r.Window).length(), r.Limit), maxDebtWait) + 1
}

// refusedForDebt reports whether a bucket cannot pay both its debts and its charges. If so, it fills all verdicts.
func (l *collector) refusedForDebt(charges []Charge, verdicts []Verdict) (refused bool) {
	t := l.now()
	for i := range charges {
		c := charges[i]
		verdicts[i] = Verdict{}
		owed := l.owed(t, &c)
		if owed.units == 0 {
			continue
		}
		for j := range i {
			if charges[j].Bucket == c.Bucket && validCharge(&charges[j]) {
				c.Cost += charges[j].Cost
			}
		}
		if verdicts[i] = l.peekOwing(t, c, owed); verdicts[i].Outcome == Refused {
			refused = true
			sh := &l.ledger.shards[shardOf(&c.Bucket)]
			sh.mu.Lock()
			sh.stats.refused++
			sh.note(&c, t.ms, ReasonDebt)
			sh.mu.Unlock()
		}
	}
	for i := 0; refused && i < len(charges); i++ {
		if ticketOf(&charges[i]).charged = 0; verdicts[i].Outcome == 0 {
			verdicts[i] = l.ledger.peek(t, charges[i])
		}
	}
	return refused
}

// deductDebts takes the units that are held back for debts out of what the verdicts show as left.
func (l *collector) deductDebts(charges []Charge, verdicts []Verdict) {
	t := l.now()
	for i := range charges {
		verdicts[i].Remaining = max(verdicts[i].Remaining-l.owed(t, &charges[i]).units, 0)
	}
}

// explainDebt adds the bucket's debts to e.
func (l *collector) explainDebt(t instant, e *Explanation) {
	c := Charge{Bucket: e.Bucket, Rule: e.Rule, Cost: 1}
	owed := l.owed(t, &c)
	if e.Debt = owed.units; e.Debt > 0 {
		if v := l.peekOwing(t, c, owed); v.Outcome == Refused {
			e.NextMillis = v.ResetAt * 1000
		}
	}
}

// rule returns the rule of a bucket in debt, or the zero value.
func (ds *debts) rule(id BucketID) Rule {
	sh := ds.shard(&id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if list := sh.buckets[id]; len(list) > 0 {
		return list[0].rule
	}
	return Rule{}
}

// deduct corrects a total by the greatest debt that a node knows.
func (total *Total) deduct(parts []Explanation) {
	var owed, next int64
	for i := range parts {
		if e := &parts[i]; e.Debt > owed {
			owed, next = e.Debt, e.NextMillis
		}
	}
	total.Remaining, total.Debt = max(total.Remaining-owed, 0), max(owed-total.Remaining, 0)
	if total.NextMillis != 0 {
		total.NextMillis = max(total.NextMillis, next)
	}
}

// Debts returns the buckets in debt that this node knows. Cost is the units that have yet to be taken.
func (l *Limiter) Debts() (list []Charge) {
	t, v := l.now(), l.ledger.view.Load()
	for i := range l.debts.shards {
		sh := &l.debts.shards[i]
		sh.mu.Lock()
		for id, all := range sh.buckets {
			c := Charge{Bucket: id, Rule: all[0].rule}
			for _, d := range all {
				c.Cost += sh.owed(d, v.generation(id), t.ms)
			}
			if c.Cost > 0 {
				list = append(list, c)
			}
		}
		sh.mu.Unlock()
	}
	slices.SortFunc(list, func(a, b Charge) int { return slices.Compare(a.Bucket[:], b.Bucket[:]) })
	return list
}
