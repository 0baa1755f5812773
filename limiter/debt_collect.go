package limiter

import "time"

const (
	// payAttempts bounds the takes of one payment.
	payAttempts = 6
	// collectLeast and collectMost bound the collector's sleep while there are debts, in milliseconds.
	collectLeast, collectMost = 20, 1000
	// notesPerSecond bounds how many unchanged notes a node repeats, to all peers together.
	notesPerSecond = 2000
	// silentRounds is after how many missed repetitions a node asks the origin, and forgets a paid debt.
	silentRounds = 3
)

// collector keeps a ledger's debts. The clock, the waiting and the network are given to it, so the simulator runs it too.
type collector struct {
	ledger  *ledger
	debts   debts
	stop    chan struct{}
	now     func() instant
	takeOne func(Charge) Verdict // without regard to debts; it may wait
	send    func(peer uint16, packet []byte)
}

// Spend charges units that have been used already, such as the tokens of a language model's answer. The cost may exceed the
// limit. What the bucket cannot pay now is a debt: all nodes refuse the bucket's requests until it is worked off or the bucket
// is reset. A limit of 0 keeps no debt. Spend cannot be refunded. It may wait for shares, several times as long as Take.
//
// The verdict describes the bucket afterwards. It is Admitted if the cost was covered. Otherwise it is Refused, with the time
// when one unit passes. It is Undecided, and nothing was charged, only after Close.
func (l *Limiter) Spend(c Charge) Verdict {
	select {
	case <-l.stop:
		return Verdict{Outcome: Undecided, Limit: c.Rule.Limit, RetryAfter: 1}
	default:
	}
	if !validCharge(&c) || c.Rule.Limit == 0 {
		v := l.Peek(c)
		v.Outcome = Refused
		return v
	}
	l.spend(c)
	c.Cost = 1
	v := l.Peek(c)
	if v.Outcome = Refused; v.Debt == 0 {
		v.Outcome, v.RetryAfter = Admitted, 0
	}
	return v
}

func (l *collector) spend(c Charge) {
	if rest := c.Cost - l.pay(c.Bucket, c.Rule, c.Cost); rest > 0 {
		l.owe(c.Bucket, c.Rule, rest)
	}
}

// pay takes as many of units from the ledger as it can get.
func (l *collector) pay(id BucketID, rule Rule, units int64) (paid int64) {
	step := rule.most()
	for attempts := 0; attempts < payAttempts && min(step, units-paid) > 0; {
		step = min(step, units-paid)
		c := Charge{Bucket: id, Rule: rule, Cost: step}
		v := l.ledger.peek(l.now(), c)
		if v.Outcome == Admitted {
			attempts++
			v = l.takeOne(c)
		}
		switch {
		case v.Outcome == Undecided:
			return paid
		case v.Outcome == Admitted:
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
func (d *debt) schedule(v *Verdict, ms int64) {
	s := spanOf(d.rule.Window)
	step := s.length() / 64 // a later payment would stay in a sliding window for longer
	switch d.rule.Algorithm {
	case FixedWindow:
		d.idle = s.end(s.at(ms))
	case SlidingWindow:
		d.idle = ms + v.RetryAfter*1000
	case TokenBucket:
		d.idle = ms + accrual(&d.rule, d.rule.Burst-v.Remaining)
		step = accrual(&d.rule, d.rule.Burst) / 32 // long before any node's part is full
	}
	// v is only a belief, and units come back by refunds too. So the collector looks often, whatever v says.
	d.due = ms + min(step, collectMost)
}

// owe adds to this node's debt in a bucket. When it returns, the debt outlives the process and is on its way to the peers.
func (l *collector) owe(id BucketID, rule Rule, units int64) {
	t, self := l.now(), l.ledger.selfHash
	v := l.ledger.peek(t, Charge{Bucket: id, Rule: rule, Cost: 1})
	sh := l.debts.shard(&id)
	sh.mu.Lock()
	generation := l.ledger.view.Load().generation(id)
	d := sh.find(id, self)
	if d == nil {
		d = l.debts.add(sh, id, self, self, t.mono)
	}
	units = min(sh.owed(d, generation, t.ms)+units, maxDebt)
	d.rule, d.told = rule, t.mono
	d.schedule(&v, t.ms)
	l.postpone(sh, d, d.idle, t.ms)
	d.units, d.generation = units, max(d.generation, generation)
	sh.changed(d)
	packets := l.packNotes(t, typeDebts, []debtNote{d.debtNote})
	sh.mu.Unlock()
	audience := l.ledger.audience()
	l.tellPayment(t, id, rule, audience)
	l.sendNotes(packets, audience...)
	if l.ledger.off&saveDebts == 0 {
		l.debts.save(shardOf(&id))
	}
	l.debts.wakeCollector()
}

func (ds *debts) wakeCollector() {
	select {
	case ds.wake <- struct{}{}:
	default:
	}
}

// keepDebts is the goroutine that collects; Close ends it. It sleeps while there are no debts.
func (l *Limiter) keepDebts() {
	for {
		sleep := l.collect()
		var next <-chan time.Time
		if l.debts.count() > 0 {
			select { // a pause, however often it is woken
			case <-l.stop:
			case <-time.After(collectLeast * time.Millisecond):
			}
			next = time.After(time.Duration(sleep-collectLeast) * time.Millisecond)
		}
		select {
		case <-l.stop:
			return
		case <-next:
		case <-l.debts.wake:
		}
	}
}

// collect pays the debts that are due, and keeps the peers and the file up to date. It returns the milliseconds until it is
// needed again.
func (l *collector) collect() (sleep int64) {
	audience := l.ledger.audience()
	round := int64(time.Second) * int64(1+l.debts.count()*len(audience)/notesPerSecond)
	next := l.now().ms + collectMost
	for i := range l.debts.shards {
		sh := &l.debts.shards[i]
		if sh.count.Load() == 0 {
			continue
		}
		for _, d := range sh.dueAt(l.ledger.selfHash, l.now().ms) {
			select {
			case <-l.stop:
				return 0
			default:
				l.collectOne(sh, d, audience)
			}
		}
		next = min(next, l.reviewDebts(sh, audience, round))
		l.debts.save(i)
	}
	t := l.now()
	l.debts.file.syncSometimes(t.mono)
	return min(next-t.ms, collectMost)
}

func (sh *debtShard) dueAt(self uint64, ms int64) (due []*debt) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for _, d := range sh.slots {
		if d != nil && d.origin == self && d.units > 0 && d.due <= ms {
			due = append(due, d)
		}
	}
	return due
}

// collectOne pays what it can of d. A crash between the payment and the saving pays twice, which is the safe side.
func (l *collector) collectOne(sh *debtShard, d *debt, audience []uint16) {
	t := l.now()
	sh.mu.Lock()
	before := d.debtNote
	units := sh.owed(d, l.ledger.view.Load().generation(d.bucket), t.ms)
	sh.mu.Unlock()
	paid := l.pay(before.bucket, before.rule, units)
	if t = l.now(); paid > 0 {
		l.tellPayment(t, before.bucket, before.rule, audience)
	}
	v := l.ledger.peek(t, Charge{Bucket: before.bucket, Rule: before.rule, Cost: 1})
	var packets [][]byte
	sh.mu.Lock()
	switch {
	case sh.slots[d.slot] != d || d.generation != before.generation: // evicted or reset meanwhile
	case paid == 0 && v.Outcome == Undecided: // the clock may be wrong, so nothing is written off
		d.due = t.ms + collectMost
	default:
		if d.units != before.units || d.idle != before.idle {
			units = d.units // it has changed meanwhile, and what had expired is written off
		}
		d.schedule(&v, t.ms)
		l.postpone(sh, d, d.idle, t.ms)
		d.units = max(units-paid, 0)
		if d.units == before.units && max(d.idle-before.idle, before.idle-d.idle) < 1000 && before.idle > t.ms {
			d.idle = before.idle // only the rounding differs, which is not worth a write
		} else { // until the peers know, they count the paid units twice
			sh.changed(d)
			d.told, packets = t.mono, l.packNotes(t, typeDebts, []debtNote{d.debtNote})
		}
	}
	sh.mu.Unlock()
	l.sendNotes(packets, audience...)
}

// reviewDebts drops the debts that have ended, repeats this node's notes once a round, and asks for notes that are overdue.
// round is in nanoseconds. It returns when the next payment is due.
func (l *collector) reviewDebts(sh *debtShard, audience []uint16, round int64) (due int64) {
	t, v := l.now(), l.ledger.view.Load()
	due = t.ms + collectMost
	var own []debtNote
	overdue := map[uint64][]debtNote{}
	sh.mu.Lock()
	for _, d := range sh.slots {
		switch {
		case d == nil:
		case d.generation < v.generation(d.bucket), d.origin == l.ledger.selfHash && d.units == 0:
			sh.remove(d)
		case d.origin == l.ledger.selfHash:
			if due = min(due, d.due); t.mono-d.told >= round && l.ledger.off&repeatNotes == 0 {
				d.told, own = t.mono, append(own, d.debtNote)
			}
		case t.mono-d.told < silentRounds*round:
		case sh.owed(d, 0, min(t.ms, v.horizon)) == 0:
			sh.remove(d)
		default:
			d.told, overdue[d.origin] = t.mono, append(overdue[d.origin], d.debtNote)
		}
	}
	packets := l.packNotes(t, typeDebts, own)
	sh.mu.Unlock()
	l.sendNotes(packets, audience...)
	for _, p := range audience {
		l.sendNotes(l.packNotes(t, typeDebtQuery, overdue[l.ledger.peers.at(p).hash]), p)
	}
	return due
}
