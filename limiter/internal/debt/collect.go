package debt

import (
	"time"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

const (
	// payAttempts bounds the takes of one payment.
	payAttempts = 6
	// MinCollectPause and MaxCollectPause bound the collector's sleep while there are debts, in milliseconds.
	MinCollectPause, MaxCollectPause = 20, 1000
	// notesPerSecond bounds how many unchanged notes a node repeats, to all peers together.
	notesPerSecond = 2000
	// silentRounds is after how many missed repetitions a node asks the origin, and forgets a paid debt.
	silentRounds = 3
)

// Collector keeps a ledger's debts. The clock, the waiting and the network are given to it, so the simulator runs it too.
type Collector struct {
	Ledger  *ledger.Ledger
	Debts   Debts
	Stop    chan struct{}
	Now     func() rule.Instant
	TakeOne func(rule.Charge) rule.Verdict // without regard to debts; it may wait
	Send    func(peer uint16, packet []byte)
}

func (co *Collector) Spend(c rule.Charge) {
	if rest := c.Cost - co.pay(c.Bucket, c.Rule, c.Cost); rest > 0 {
		co.owe(c.Bucket, c.Rule, rest)
	}
}

// pay takes as many of units from the ledger as it can get.
func (co *Collector) pay(id rule.BucketID, rl rule.Rule, units int64) (paid int64) {
	step := rule.MaxAtOnce(&rl)
	for attempts := 0; attempts < payAttempts && min(step, units-paid) > 0; {
		step = min(step, units-paid)
		c := rule.Charge{Bucket: id, Rule: rl, Cost: step}
		v := co.Ledger.Peek(co.Now(), c)
		if v.Outcome == rule.Admitted {
			attempts++
			v = co.TakeOne(c)
		}
		switch {
		case v.Outcome == rule.Undecided:
			return paid
		case v.Outcome == rule.Admitted:
			paid += step
		case v.Remaining < step-1:
			step = v.Remaining
		default:
			step /= 2 // the units may be there, but out of reach
		}
	}
	return paid
}

// schedule sets when d is paid next. v is the ledger's verdict on one unit at ms.
func (d *debt) schedule(v *rule.Verdict, ms int64) {
	s := rule.SpanOf(d.Rule.Window)
	step := s.Length() / 64 // a later payment would stay in a sliding window for longer
	switch d.Rule.Algorithm {
	case rule.FixedWindow:
		d.Idle = s.End(s.At(ms))
	case rule.SlidingWindow:
		d.Idle = ms + v.RetryAfter*1000
	case rule.TokenBucket:
		d.Idle = ms + accrual(&d.Rule, d.Rule.Burst-v.Remaining)
		step = accrual(&d.Rule, d.Rule.Burst) / 32 // long before any node's part is full
	}
	// v is only a belief, and units come back by refunds too. So the collector looks often, whatever v says.
	d.due = ms + min(step, MaxCollectPause)
}

// owe adds to this node's debt in a bucket. When it returns, the debt outlives the process and is on its way to the peers.
func (co *Collector) owe(id rule.BucketID, rl rule.Rule, units int64) {
	t, self := co.Now(), co.Ledger.SelfHash
	v := co.Ledger.Peek(t, rule.Charge{Bucket: id, Rule: rl, Cost: 1})
	sh := co.Debts.Shard(&id)
	sh.mu.Lock()
	generation := generation(co.Ledger.View.Load(), id)
	d := sh.Find(id, self)
	if d == nil {
		d = co.Debts.Add(sh, id, self, self, t.Mono)
	}
	units = min(sh.Owed(d, generation, t.Millis)+units, wire.MaxDebt)
	d.Rule, d.sentAt = rl, t.Mono
	d.schedule(&v, t.Millis)
	co.postpone(sh, d, d.Idle, t.Millis)
	d.Units, d.Generation = units, max(d.Generation, generation)
	sh.changed(d)
	packets := co.PackNotes(t, TypeDebts, []wire.DebtNote{d.DebtNote})
	sh.mu.Unlock()
	audience := co.Ledger.GossipPeers()
	co.sendPayment(t, id, rl, audience)
	co.sendNotes(packets, audience...)
	if co.Ledger.Disabled&rule.SaveDebts == 0 {
		co.Debts.save(rule.ShardOf(&id))
	}
	co.Debts.wakeCollector()
}

func (ds *Debts) wakeCollector() {
	select {
	case ds.Wake <- struct{}{}:
	default:
	}
}

// Collect pays the debts that are due, and keeps the peers and the file up to date. It returns the milliseconds until it is
// needed again.
func (co *Collector) Collect() (sleep int64) {
	audience := co.Ledger.GossipPeers()
	round := int64(time.Second) * int64(1+co.Debts.Count()*len(audience)/notesPerSecond)
	next := co.Now().Millis + MaxCollectPause
	for i := range co.Debts.Shards {
		sh := &co.Debts.Shards[i]
		if sh.count.Load() == 0 {
			continue
		}
		for _, d := range sh.dueAt(co.Ledger.SelfHash, co.Now().Millis) {
			select {
			case <-co.Stop:
				return 0
			default:
				co.collectOne(sh, d, audience)
			}
		}
		next = min(next, co.reviewDebts(sh, audience, round))
		co.Debts.save(i)
	}
	t := co.Now()
	co.Debts.File.syncSometimes(t.Mono)
	return min(next-t.Millis, MaxCollectPause)
}

func (sh *debtShard) dueAt(self uint64, ms int64) (due []*debt) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for _, d := range sh.slots {
		if d != nil && d.Origin == self && d.Units > 0 && d.due <= ms {
			due = append(due, d)
		}
	}
	return due
}

// collectOne pays what it can of d. A crash between the payment and the saving pays twice, which is the safe side.
func (co *Collector) collectOne(sh *debtShard, d *debt, audience []uint16) {
	t := co.Now()
	sh.mu.Lock()
	before := d.DebtNote
	units := sh.Owed(d, generation(co.Ledger.View.Load(), d.Bucket), t.Millis)
	sh.mu.Unlock()
	paid := co.pay(before.Bucket, before.Rule, units)
	if t = co.Now(); paid > 0 {
		co.sendPayment(t, before.Bucket, before.Rule, audience)
	}
	v := co.Ledger.Peek(t, rule.Charge{Bucket: before.Bucket, Rule: before.Rule, Cost: 1})
	var packets [][]byte
	sh.mu.Lock()
	switch {
	case sh.slots[d.slot] != d || d.Generation != before.Generation: // evicted or reset meanwhile
	case paid == 0 && v.Outcome == rule.Undecided: // the clock may be wrong, so nothing is written off
		d.due = t.Millis + MaxCollectPause
	default:
		if d.Units != before.Units || d.Idle != before.Idle {
			units = d.Units // it has changed meanwhile, and what had expired is written off
		}
		d.schedule(&v, t.Millis)
		co.postpone(sh, d, d.Idle, t.Millis)
		d.Units = max(units-paid, 0)
		if d.Units == before.Units && max(d.Idle-before.Idle, before.Idle-d.Idle) < 1000 && before.Idle > t.Millis {
			d.Idle = before.Idle // only the rounding differs, which is not worth a write
		} else { // until the peers know, they count the paid units twice
			sh.changed(d)
			d.sentAt, packets = t.Mono, co.PackNotes(t, TypeDebts, []wire.DebtNote{d.DebtNote})
		}
	}
	sh.mu.Unlock()
	co.sendNotes(packets, audience...)
}

// reviewDebts drops the debts that have ended, repeats this node's notes once a round, and asks for notes that are overdue.
// round is in nanoseconds. It returns when the next payment is due.
func (co *Collector) reviewDebts(sh *debtShard, audience []uint16, round int64) (due int64) {
	t, v := co.Now(), co.Ledger.View.Load()
	due = t.Millis + MaxCollectPause
	var own []wire.DebtNote
	overdue := map[uint64][]wire.DebtNote{}
	sh.mu.Lock()
	for _, d := range sh.slots {
		switch {
		case d == nil:
		case d.Generation < generation(v, d.Bucket), d.Origin == co.Ledger.SelfHash && d.Units == 0:
			sh.remove(d)
		case d.Origin == co.Ledger.SelfHash:
			if due = min(due, d.due); t.Mono-d.sentAt >= round && co.Ledger.Disabled&rule.RepeatNotes == 0 {
				d.sentAt, own = t.Mono, append(own, d.DebtNote)
			}
		case t.Mono-d.sentAt < silentRounds*round:
		case sh.Owed(d, 0, min(t.Millis, v.Horizon)) == 0:
			sh.remove(d)
		default:
			d.sentAt, overdue[d.Origin] = t.Mono, append(overdue[d.Origin], d.DebtNote)
		}
	}
	packets := co.PackNotes(t, TypeDebts, own)
	sh.mu.Unlock()
	co.sendNotes(packets, audience...)
	for _, p := range audience {
		co.sendNotes(co.PackNotes(t, typeDebtQuery, overdue[co.Ledger.Peers.At(p).Hash]), p)
	}
	return due
}
