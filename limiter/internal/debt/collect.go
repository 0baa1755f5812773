package debt

import (
	"time"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

const (
	// payAttempts bounds how often one payment tries to take units from the ledger.
	payAttempts = 6
	// MinCollectPause is the shortest time between two calls of [Collector.Collect], in milliseconds.
	MinCollectPause = 20
	// MaxCollectPause is the longest time between two calls of [Collector.Collect] while debts exist, in milliseconds.
	MaxCollectPause = 1000
	// notesPerSecond bounds how many reports of unchanged debts a node resends in a second, to all peers together.
	notesPerSecond = 2000
	// silentRounds is how many of a peer's regular reports of a debt may be missed. After that, this node asks the peer about the
	// debt, or drops the debt if nothing is owed any more.
	silentRounds = 3
)

// Collector records and pays the debts of one ledger. The caller supplies the clock, the waiting and the network as functions,
// so the simulator can run a Collector too.
type Collector struct {
	Ledger *ledger.Ledger
	Debts  Debts
	// Closing Stop makes a running Collect return early.
	Stop chan struct{}
	// Now reads the clocks.
	Now func() rule.Instant
	// TakeOne takes one charge from the ledger without checking for debts. It may wait for a loan.
	TakeOne func(rule.Charge) rule.Verdict
	// Send sends a packet to the node with this index in the ledger's peer table.
	Send func(peer uint16, packet []byte)
}

// Spend charges c to its bucket, and never refuses. It pays as much as it can at once, and records the rest as a debt of this
// node.
func (co *Collector) Spend(c rule.Charge) {
	if rest := c.Cost - co.pay(c.Bucket, c.Rule, c.Cost); rest > 0 {
		co.owe(c.Bucket, c.Rule, rest)
	}
}

// pay takes at most the given number of units from the bucket in the ledger, and returns the number that it got.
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
		case v.Outcome == rule.Undecided && v.Reason != rule.ReasonUnreachable:
			return paid
		case v.Outcome == rule.Admitted:
			paid += step
		case v.Remaining < step-1:
			step = v.Remaining
		default:
			step /= 2 // The units may be on a peer that cannot lend them now, so try a smaller amount.
		}
	}
	return paid
}

// schedule sets the time of d's next payment. It also sets d.Idle, the time from which the bucket's units would go unused without
// a payment. The parameter ms is the current time in Unix milliseconds. The parameter v is the verdict that a request for one
// unit would get now.
func (d *debt) schedule(v *rule.Verdict, ms int64) {
	s := rule.SpanOf(d.Rule.Window)
	// Pay soon after units become available. In a sliding window, a payment stays counted for a whole window, so a late payment
	// would block the client for longer.
	step := s.Length() / 64
	switch d.Rule.Algorithm {
	case rule.FixedWindow:
		d.Idle = s.End(s.At(ms))
	case rule.SlidingWindow:
		d.Idle = ms + v.RetryAfter*1000
	case rule.TokenBucket:
		d.Idle = ms + accrual(&d.Rule, d.Rule.Burst-v.Remaining)
		step = accrual(&d.Rule, d.Rule.Burst) / 32 // Pay often, because a full bucket loses the tokens of its refill.
	}
	// Do not wait for v.RetryAfter before the next payment. That delay is only an estimate, and a refund can free units at any
	// time.
	d.due = ms + min(step, MaxCollectPause)
}

// owe adds the given units to this node's debt in the bucket. When owe returns, the debt has been sent to the peers and written
// to the file, so it survives a crash of the process.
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
	peers := co.Ledger.GossipPeers()
	co.sendPayment(t, id, rl, peers)
	co.sendNotes(packets, peers...)
	if co.Ledger.Disabled&rule.SaveDebts == 0 {
		co.Debts.save(rule.ShardOf(&id))
	}
	co.Debts.wakeCollector()
}

// wakeCollector signals the goroutine that calls Collect. It never blocks.
func (ds *Debts) wakeCollector() {
	select {
	case ds.Wake <- struct{}{}:
	default:
	}
}

// Collect pays this node's debts that are due, and brings the peers and the file up to date. It returns the milliseconds until it
// should be called again. Only one goroutine may call it.
func (co *Collector) Collect() (sleep int64) {
	peers := co.Ledger.GossipPeers()
	round := int64(time.Second) * int64(1+co.Debts.Count()*len(peers)/notesPerSecond)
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
				co.collectOne(sh, d, peers)
			}
		}
		next = min(next, co.reviewDebts(sh, peers, round))
		co.Debts.save(i)
	}
	t := co.Now()
	co.Debts.File.syncSometimes(t.Mono)
	return min(next-t.Millis, MaxCollectPause)
}

// dueAt returns this node's unpaid debts whose next payment is due by the Unix millisecond ms. The parameter self is the hash of
// this node's ID.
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

// collectOne pays as much of d as it can, and sends the new amount to the peers. If the process crashes after the payment but
// before d is saved, the units are paid twice. That error is safe, because it admits less.
func (co *Collector) collectOne(sh *debtShard, d *debt, peers []uint16) {
	t := co.Now()
	sh.mu.Lock()
	before := d.DebtNote
	units := sh.Owed(d, generation(co.Ledger.View.Load(), d.Bucket), t.Millis)
	sh.mu.Unlock()
	paid := co.pay(before.Bucket, before.Rule, units)
	if t = co.Now(); paid > 0 {
		co.sendPayment(t, before.Bucket, before.Rule, peers)
	}
	v := co.Ledger.Peek(t, rule.Charge{Bucket: before.Bucket, Rule: before.Rule, Cost: 1})
	var packets [][]byte
	sh.mu.Lock()
	switch {
	case sh.slots[d.slot] != d || d.Generation != before.Generation:
		// The debt was evicted, or its bucket was reset, during the payment.
	case paid == 0 && v.Outcome == rule.Undecided:
		// The ledger cannot decide, perhaps because the clock is wrong. Units that expire unused count as payment, so a wrong
		// clock could reduce the debt by mistake. Leave the debt unchanged, and try again later.
		d.due = t.Millis + MaxCollectPause
	default:
		if d.Units != before.Units || d.Idle != before.Idle {
			// Another goroutine changed the debt during the payment, so continue from its amount. That goroutine has already
			// credited the units that expired unused, which count as payment.
			units = d.Units
		}
		d.schedule(&v, t.Millis)
		co.postpone(sh, d, d.Idle, t.Millis)
		d.Units = max(units-paid, 0)
		if d.Units == before.Units && max(d.Idle-before.Idle, before.Idle-d.Idle) < 1000 && before.Idle > t.Millis {
			d.Idle = before.Idle // A change of less than a second is only rounding, and is not worth saving.
		} else {
			// Report the reduced debt at once, because until then the peers count the paid units both as spent and as owed.
			sh.changed(d)
			d.sentAt, packets = t.Mono, co.PackNotes(t, TypeDebts, []wire.DebtNote{d.DebtNote})
		}
	}
	sh.mu.Unlock()
	co.sendNotes(packets, peers...)
}

// reviewDebts drops the shard's ended debts, resends this node's debts to the peers, and queries peers whose reports are overdue.
// The parameter round is the interval between two reports of a debt, in nanoseconds. The result due is the time of the shard's
// next payment in Unix milliseconds, at most MaxCollectPause from now.
func (co *Collector) reviewDebts(sh *debtShard, peers []uint16, round int64) (due int64) {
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
	co.sendNotes(packets, peers...)
	for _, p := range peers {
		co.sendNotes(co.PackNotes(t, typeDebtQuery, overdue[co.Ledger.Peers.At(p).Hash]), p)
	}
	return due
}
