package quota_test

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

func init() { features = slices.Insert(features, 0, withUpgrade) }

// oldLedger is what a node has counted before it learned that the log keeps the quotas.
type oldLedger struct {
	*node
	first   *file // if the node has another file, it has lost these counts too
	counts  map[*subject][]quota.Count
	actedAt int64 // the latest time at which it has spent or lent, by any node's clock
	stopped bool
	// doubts are what its counts may cost if they never arrive.
	doubts []*event
}

// upgrade is the part of a schedule that begins with counts in the nodes' ledgers.
type upgrade struct {
	*world
	ledgers []*oldLedger
	old     []*subject
	limits  map[*subject]int64 // those of the ledgers
	lent    int64              // in all
	horizon int64
	debt    *rule.Charge // of the first node
	debtAt  int64
}

// withUpgrade lets ledgers spend fixed shares and lend to each other, and raises the level. Each ledger then goes on for some time.
func withUpgrade(w *world) {
	if w.upgrading = w.one(5); !w.upgrading {
		return
	}
	u := &upgrade{world: w, old: w.customers(), limits: map[*subject]int64{}}
	var names []string
	for _, n := range w.nodes {
		u.ledgers, names = append(u.ledgers, &oldLedger{node: n, first: n.file, counts: map[*subject][]quota.Count{}}), append(names, n.name)
	}
	for _, q := range u.old {
		u.limits[q], q.highest = q.limit, q.limit
	}
	for range w.IntN(30) {
		w.now += w.Int64N(4 * tickMillis)
		u.horizon = w.now + horizonLead
		u.spend()
	}
	if q := u.old[0]; w.overages {
		u.debt, u.debtAt = &w.newCharge(q, q.limit, 1+w.Int64N(50), 0).Charge, w.now
		q.events = append(q.events, oldEvent(overage, u.debt.Cost, q.grid.At(w.now), 0))
	}
	w.commit(func(rules *quota.Rules) {
		u.horizon = w.log.horizon
		rules.BeginUpgrade(u.horizon, []quota.Roster{{Nodes: names}}, names, nil)
	})
	// In a schedule without losses, nothing may count that was not spent.
	for _, l := range u.ledgers {
		for i := 0; w.lossy && i < len(u.old); i++ {
			l.doubts = append(l.doubts, oldEvent(doubt, 0, u.old[i].grid.At(u.horizon), 0))
			u.old[i].events = append(u.old[i].events, l.doubts[i])
		}
	}
	w.twoLimits = w.twoLimits && u.mayLower()
	w.onTick, w.onHealed = append(w.onTick, u.step), append(w.onHealed, u.finish)
}

// mayLower reports whether a limit may fall below the ledgers' limit. The log does not know that limit, so it may reckon a missing share at
// a lower one. If the limit then rises again, a lost share counts too little, and a debt is paid too early.
func (u *upgrade) mayLower() bool { return !u.lossy && !u.overages && !u.config.Available }

// oldEvent returns an event from before the upgrade. Its period need not count it, because its record may never be used in that period.
func oldEvent(kind int, units, part, limit int64) *event {
	return &event{kind: kind, units: units, part: part, limit: limit, committed: true, file: &file{lost: true}, process: new(process)}
}

// acts reports whether the ledger still spends and lends.
func (l *oldLedger) acts() bool { return !l.stopped && l.file == l.first }

func (l *oldLedger) count(q *subject, part int64) *quota.Count {
	i, found := slices.BinarySearchFunc(l.counts[q], part, func(c quota.Count, part int64) int { return int(c.Part - part) })
	if !found {
		l.counts[q] = slices.Insert(l.counts[q], i, quota.Count{Part: part})
	}
	return &l.counts[q][i]
}

// spend admits a request in a ledger, if the share of any donor allows that. The donor may lend more than the request needs.
func (u *upgrade) spend() {
	l, donor, q, units := oneOf(u.world, u.ledgers...), oneOf(u.world, u.ledgers...), oneOf(u.world, u.old...), 1+u.Int64N(4)
	now := u.clock(l.node).Millis
	part, taken := q.grid.At(now), units+pick(donor != l, u.Int64N(3), 0)
	load := taken
	for _, c := range donor.counts[q] {
		load += pick(c.Part >= q.grid.First(part) && c.Part <= q.grid.Last(part), max(c.Used+c.Lent, 0), 0)
	}
	if !l.acts() || !donor.acts() || q.grid.Begin(part) >= u.horizon || load > u.limits[q]/int64(len(u.ledgers)) {
		return
	}
	u.trace("the ledger of %s spends %d of %s in part %d, and takes %d from %s", l.name, units, q.name, part, taken, donor.name)
	l.count(q, part).Used += units
	l.count(q, part).Lent -= taken
	donor.count(q, part).Lent += taken
	l.actedAt, donor.actedAt, u.lent = max(l.actedAt, now), max(donor.actedAt, now), u.lent+pick(donor != l, taken, 0)
	q.events = append(q.events, oldEvent(advance, units, part, u.limits[q]))
}

// step lets the ledgers spend, stop and report.
func (u *upgrade) step() {
	u.spend()
	u.spend()
	for i, q := range u.old {
		if !u.mayLower() {
			q.limit = max(q.limit, u.limits[q])
		}
		for _, l := range u.ledgers {
			if l.doubts != nil {
				l.doubts[i].units = rule.CeilDiv(max(q.highest, q.limit), int64(len(u.ledgers))) + u.lent
			}
		}
	}
	for _, l := range u.ledgers {
		if l.process != nil && l.applied > 0 && !l.cut && u.one(8) {
			l.stopped = true
			u.propose(u.report(l))
		}
	}
}

func (u *upgrade) awaits(l *oldLedger) bool {
	return slices.Contains(decoded[quota.Upgrade](u.log, u.log.last(), quota.UpgradeKey()).Awaited(), l.name)
}

// report returns the command with a ledger's counts.
func (u *upgrade) report(l *oldLedger) func(*quota.Rules) {
	if !u.awaits(l) && !u.one(4) {
		return func(*quota.Rules) {}
	}
	b, unknown := new(quota.ReportBuilder), pick(l.file == l.first, 0, l.actedAt)
	for _, q := range u.old {
		if counts := l.counts[q]; counts != nil && unknown == 0 {
			b.Add(0, q.bucket(), false, q.grid, counts)
		}
	}
	if u.debt != nil && l == u.ledgers[0] {
		b.AddDebt(u.debt, u.debtAt)
	}
	report := b.Reports(l.incarnation, nil, unknown)[0]
	return func(rules *quota.Rules) {
		awaited := u.awaits(l)
		u.trace("%s reports, and its counts are unknown up to %d", l.name, unknown)
		if succeed(rules.Report(l.name, &report)); awaited && !u.awaits(l) && unknown == 0 {
			for _, e := range l.doubts {
				e.units = 0
			}
			l.doubts = nil
		}
	}
}

// finish makes the running nodes report, and lets each record adopt the reports.
func (u *upgrade) finish() {
	u.now = max(u.now, u.horizon)
	for _, l := range u.ledgers {
		if l.process != nil {
			u.commit(u.report(l))
			u.check(!u.awaits(l), "stranded: the report of %s is ignored", l.name)
		}
	}
	u.tick()
	for _, q := range u.old {
		u.settle(u.nodes[0], u.newCharge(q, q.limit, 1, 1))
	}
	u.recount()
	u.upgrading = slices.ContainsFunc(u.ledgers, u.awaits)
	for _, q := range u.old {
		r := u.log.record(u.log.last(), q)
		kept := u.upgrading && q.grid.Begin(q.grid.First(r.Part)) <= u.horizon
		u.check(kept || r.Adoption.Reserved == 0, "stranded: %d of %s stays reserved", r.Adoption.Reserved, q.name)
		q.events = append(q.events, oldEvent(doubt, r.Adoption.Reserved, r.Part, 0))
	}
}

func (q *subject) bucket() rule.BucketID { return rule.BucketID(q.id[8:]) }

// reserved returns what a record keeps for missing reports in the window that ends with the part last.
func (q *subject) reserved(r *quota.Record, last int64) int64 {
	return pick(q.inWindow(r.Adoption.Part, last), r.Adoption.Reserved, 0)
}
