package debt

import (
	"cmp"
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
	// paymentsPerWindow is how often a debt of a short window is collected in that window.
	paymentsPerWindow = 64
	// paymentPoints is the work of taking units from the ledger once, with the packets and the write that follow. See agenda.go.
	paymentPoints = 20
	// chargePoints is what each charge that leaves a debt adds to its account's budget for payments. So the budget grows with the
	// traffic, and only debts that pile up are paid less often.
	chargePoints = 4 * paymentPoints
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
	// Peek returns the verdict that TakeOne would give.
	Peek func(rule.Instant, rule.Charge) rule.Verdict
	// Send sends a packet to the node with this index in the ledger's peer table.
	Send func(peer uint16, packet []byte)
	// Go runs the payments of one account. They may wait for loans, so they should not hold up those of other accounts.
	Go func(payments func())
}

// Spend charges c to its bucket, and never refuses. It pays as much as it can at once, and records the rest as a debt of this
// node.
func (co *Collector) Spend(c rule.Charge) {
	paid, _ := co.pay(c)
	if paid < c.Cost {
		c.Cost -= paid
		co.owe(c)
	}
}

// pay takes at most c.Cost units from the ledger. It returns the number that it got, and how often it has called TakeOne.
func (co *Collector) pay(c rule.Charge) (paid, attempts int64) {
	units, step := c.Cost, rule.MaxAtOnce(&c.Rule)
	for attempts < payAttempts && min(step, units-paid) > 0 {
		step = min(step, units-paid)
		c.Cost = step
		v := co.Peek(co.Now(), c)
		if v.Outcome == rule.Admitted {
			attempts++
			v = co.TakeOne(c)
		}
		switch {
		case v.Outcome == rule.Undecided && v.Reason != rule.ReasonUnreachable:
			return paid, attempts
		case v.Outcome == rule.Admitted:
			paid += step
		case v.Remaining < step-1:
			step = v.Remaining
		default:
			step /= 2 // The units may be on a peer that cannot lend them now, so try a smaller amount.
		}
	}
	return paid, attempts
}

// charge returns a charge of the given cost to n's bucket.
func charge(n *wire.DebtNote, cost int64) rule.Charge {
	return rule.OfDebt(rule.Charge{Bucket: n.Bucket, Rule: n.Rule, Tenant: n.Tenant, Cost: cost})
}

// schedule returns the monotonic time of d's next payment. It also sets d.Idle, the time from which the bucket's units would go
// unused without a payment. The parameter v is the verdict that a request for one unit would get at the time t.
func (d *debt) schedule(v *rule.Verdict, t rule.Instant) (due int64) {
	ms, s := t.Millis, rule.SpanOf(d.Rule.Window)
	// Pay soon after units become available. In a sliding window, a payment stays counted for a whole window, so a late payment
	// would block the client for longer.
	step := s.Length() / paymentsPerWindow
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
	return t.Mono + min(max(step, 1), MaxCollectPause)*int64(time.Millisecond)
}

// owe adds c.Cost to this node's debt in c's bucket. When owe returns, the debt has been sent to the peers and written to the file,
// so it survives a crash of the process.
func (co *Collector) owe(c rule.Charge) {
	t, self, id, rl := co.Now(), co.Ledger.SelfHash, c.Bucket, c.Rule
	n := wire.DebtNote{Bucket: id, Rule: rl, Tenant: c.Tenant, Units: c.Cost}
	v := co.Peek(t, charge(&n, 1))
	sh := co.Debts.Shard(&id)
	sh.mu.Lock()
	generation := generation(co.Ledger.View.Load(), id)
	d := sh.Find(id, self)
	if d == nil {
		d = co.Debts.add(sh, n, self)
		if d == nil { // The shard is full, and this debt is the one to forgive.
			sh.mu.Unlock()
			return
		}
		d.Units = 0 // the cost is added below
	}
	units := min(sh.Owed(d, generation, t.Millis)+c.Cost, wire.MaxDebt)
	sh.assign(d, cmp.Or(c.Tenant, d.Tenant))
	d.Rule = rl
	d.sentAt = t.Mono
	due := d.schedule(&v, t)
	co.Debts.payments.set(&d.payment, d, due, chargePoints)
	co.postpone(sh, d, d.Idle, t.Millis)
	d.Units = units
	d.Generation = max(d.Generation, generation)
	sh.changed(d)
	packets := co.PackNotes(t, TypeDebts, []wire.DebtNote{d.DebtNote})
	sh.mu.Unlock()
	peers := co.Ledger.GossipPeers()
	co.sendPayment(t, id, rl, peers)
	co.sendNotes(packets, peers...)
	if co.Ledger.Disabled.Keeps(rule.SaveDebts) { // Otherwise a crash before the next Collect could lose the charge.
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

// Collect starts the payments that are due, and brings the peers and the file up to date. It returns the milliseconds until it
// should be called again. Only one goroutine may call it.
func (co *Collector) Collect() (sleep int64) {
	ds, t, peers := &co.Debts, co.Now(), co.Ledger.GossipPeers()
	co.reviewDebts(t, peers)
	for _, q := range ds.payments.begin(t.Mono) {
		co.Go(func() { co.collectAccount(q, t.Mono, peers) })
	}
	for i := range ds.Shards {
		ds.save(i)
	}
	ds.File.syncSometimes(t.Mono)
	now := co.Now().Mono
	next := ds.payments.due(ds.reviews.due(now + MaxCollectPause*int64(time.Millisecond)))
	return rule.CeilDiv(max(next-now, 0), int64(time.Millisecond))
}

// collectAccount makes the payments of one account that were due at the monotonic time now, until its budget is used up.
func (co *Collector) collectAccount(q *queue, now int64, peers []uint16) {
	defer co.Debts.wakeCollector() // the collector does not know yet when the account is due again
	defer co.Debts.payments.end(q)
	for points := int64(0); ; {
		d, _ := co.Debts.payments.next(q, now, points)
		select {
		case <-co.Stop:
			return
		default:
			if d == nil {
				return
			}
			points = co.collectOne(d, peers)
		}
	}
}

// collectOne pays as much of d as it can, and sends the new amount to the peers. It returns the work done, in points. If the
// process crashes after the payment but before d is saved, the units are paid twice. That error is safe, because it admits less.
func (co *Collector) collectOne(d *debt, peers []uint16) (points int64) {
	t, sh := co.Now(), d.shard
	sh.mu.Lock()
	before, units := d.DebtNote, int64(0)
	if sh.has(d) {
		units = sh.Owed(d, generation(co.Ledger.View.Load(), d.Bucket), t.Millis)
	}
	sh.mu.Unlock()
	paid, attempts := co.pay(charge(&before, units))
	t = co.Now()
	if paid > 0 {
		co.sendPayment(t, before.Bucket, before.Rule, peers)
	}
	v := co.Peek(t, charge(&before, 1))
	var packets [][]byte
	sh.mu.Lock()
	switch {
	case !sh.has(d) || d.Generation != before.Generation:
		// The debt was evicted, or its bucket was reset and charged again, during the payment.
	case paid == 0 && v.Outcome == rule.Undecided:
		// The ledger cannot decide, perhaps because the clock is wrong. Units that expire unused count as payment, so a wrong
		// clock could reduce the debt by mistake. Leave the debt unchanged, and try again later.
		co.Debts.payments.set(&d.payment, d, t.Mono+MaxCollectPause*int64(time.Millisecond), 0)
	default:
		if d.Units != before.Units || d.Idle != before.Idle {
			// Another goroutine changed the debt during the payment, so continue from its amount. That goroutine has already
			// credited the units that expired unused, which count as payment.
			units = d.Units
		}
		due := d.schedule(&v, t)
		co.Debts.payments.set(&d.payment, d, due, 0)
		co.postpone(sh, d, d.Idle, t.Millis)
		d.Units = max(units-paid, 0)
		idleShift := max(d.Idle-before.Idle, before.Idle-d.Idle)
		if d.Units == before.Units && idleShift < 1000 && before.Idle > t.Millis {
			d.Idle = before.Idle // A change of less than a second is only rounding, and is not worth saving.
		} else {
			// Report the reduced debt at once, because until then the peers count the paid units both as spent and as owed.
			sh.changed(d)
			d.sentAt = t.Mono
			packets = co.PackNotes(t, TypeDebts, []wire.DebtNote{d.DebtNote})
		}
		if d.Units == 0 {
			co.Debts.remove(sh, d)
		}
	}
	sh.mu.Unlock()
	if len(packets) > 0 {
		co.sendNotes(packets, peers...)
		co.Debts.save(rule.ShardOf(&before.Bucket))
	}
	return 1 + paymentPoints*max(attempts, int64(len(packets)))
}
