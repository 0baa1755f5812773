package quota_test

import (
	"fmt"
	"slices"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
	"sluice/limiter/quota/balance"
)

func (s *shop) book() *quota.Book { return s.log.book(s.log.last()) }

func (s *shop) record(index int, id quota.ID) *quota.Record {
	return decoded[quota.Record](s.log, index, quota.RecordKey(id))
}

// inUse returns the units of a record that running calls rely on.
func (s *shop) inUse(id quota.ID) (units int64) {
	for _, c := range s.calls {
		alive := slices.ContainsFunc(s.nodes, func(n *node) bool { return n.process == c.process })
		if c.process == nil {
			alive = s.now < c.validUntil && !s.wildLeader
		}
		if alive && c.has(id) && c.state == running {
			units += pick(id == slots, 1, c.hold)
		}
	}
	return units
}

// begin notes that a call was admitted, and checks that there was room for it.
func (s *shop) begin(c *call) {
	c.state, c.since = running, s.ticks
	granted := s.record(s.log.last(), credits).Balance.Account.Granted // checkEntry compares it with the truth
	s.check(s.covered[credits]+s.inUse(credits) <= granted, "overspent: %d and %d held of %d", s.covered[credits], s.inUse(credits), granted)
	if !s.config.Available {
		s.check(s.inUse(slots) <= s.mostSlots, "too many slots: %d of %d", s.inUse(slots), s.mostSlots)
		s.check(s.covered[yearly]+s.inUse(yearly) <= s.mostYearly, "over: %d and %d held of the quota", s.covered[yearly], s.inUse(yearly))
	}
}

// end notes a call's cost, unless it has been charged already.
func (s *shop) end(c *call, cost int64) {
	for i := 0; c.state == running && i < len(c.parts); i++ {
		cost := pick(i == 0 && cost > 0 && cost < c.price, c.price, cost)
		s.spent[c.parts[i].Charge.Quota] += cost
		s.covered[c.parts[i].Charge.Quota] += min(cost, c.hold)
	}
	c.state = ended
}

// endExpiredHolds notes the costs of the holds that the leader has ended.
func (s *shop) endExpiredHolds() {
	for _, c := range s.calls {
		if c.process == nil && c.state == running {
			if h := decoded[quota.Hold](s.log, s.log.last(), quota.HoldKey(c.id)); h.End == quota.HoldExpired {
				s.check(s.now >= c.validUntil || s.wildLeader, "a hold ends %d ms early", c.validUntil-s.now)
				s.end(c, h.Cost)
			}
		}
	}
}

// checkEntry checks the balance after each entry of the log.
func (s *shop) checkEntry() {
	s.endExpiredHolds()
	r := s.record(s.log.last(), credits)
	if s.logf != nil {
		s.trace("    credits: %+v %+v %+v; slots: %+v", r.Balance.Account, r.Allowances, r.Holds, *s.record(s.log.last(), slots))
	}
	if r.Balance.RefilledUntil != s.refilledUntil {
		s.refilledUntil = r.Balance.RefilledUntil
		s.noteRefills()
	}
	a, granted := &r.Balance.Account, int64(0)
	for _, amount := range s.granted {
		granted += amount
	}
	s.check(a.Granted == granted, "granted twice: %d, and not %d", a.Granted, granted)
	s.check(a.Spent <= s.spent[credits], "overcharged: %d, and not %d", a.Spent, s.spent[credits])
	late := s.spent[credits] - s.covered[credits] // without overages, only the costs of expired holds are not covered
	s.check(a.Owed <= late || s.overages, "a cost without a grant: %d is owed, and %d was late", a.Owed, late)
	s.statement(nil)
	s.checkLeases()
}

// noteRefills notes one refill for each period that the history names. One entry of the log can bring several. Those of idle
// periods share a grant, whose amount the schedules of quiet clusters check.
func (s *shop) noteRefills() {
	for _, key := range s.log.keys(s.log.last()) {
		if key[0] != quota.EntryPrefix {
			continue
		}
		if e := decoded[quota.Entry](s.log, s.log.last(), []byte(key)); e.Kind == quota.EntryRefilled {
			s.granted[fmt.Sprint("period ", s.refill.Dates(e.Grant.ExpiresAt-1).From)] = pick(e.Grant.ExpiresAt <= e.At, e.Amount, s.refill.Amount)
		}
	}
}

// checkLeases checks that the log has not freed the slots of running calls.
func (s *shop) checkLeases() {
	book, r := s.book(), s.record(s.log.last(), slots)
	for _, n := range s.nodes {
		runs := slices.ContainsFunc(s.calls, func(c *call) bool { return c.process == n.process && c.state == running && c.has(slots) })
		if n.process != nil && runs && !s.config.Available {
			kept := slices.ContainsFunc(slices.Concat(book.Holders, book.Removed), func(h quota.Holder) bool {
				a := allowanceOf(r, h.ID)
				return h.Node == n.name && a.Out > 0 && !book.Ended(slots, &a)
			})
			s.check(kept, "too many slots: those that %s uses are free", n.name)
		}
	}
}

// statement returns the balance's statement with the views of these nodes, and checks that it adds up.
func (s *shop) statement(nodes []*node) balance.Statement {
	var views []quota.View
	for _, n := range nodes {
		v, _ := n.Explain(s.clock(n), credits, rule.BucketID{}, 0)
		views = append(views, v)
	}
	b, _ := s.record(s.log.last(), credits).BalanceStatement(s.book(), 0, views)
	s.check(b.Granted+b.Owed == b.Spent+b.Held+b.InDoubt+b.Expired+b.Withdrawn+b.Remaining, "wrong statement: %+v", b)
	return b
}

// checkVerdict checks a node's decision about the balance.
func (s *shop) checkVerdict(n *node, c *call, p *charge, waited bool) {
	s.trace("%s decides %d of algorithm %d: %+v", n.name, p.Charge.Cost, p.Charge.Rule.Algorithm, p.Verdict)
	if p.Verdict.Reason == rule.ReasonInFlight {
		s.slotRefusedAt = s.mono
	}
	if p.Charge.Quota == credits && p.Verdict.Outcome == rule.Admitted {
		c.admittedAt = n.applied
		b := s.record(n.applied, credits).Balance
		a := b.Account.Clone()
		if at := s.log.book(n.applied).Time; b.RefillDue(at) { // the node may have renewed
			a.Add(balance.Grant{Amount: s.refill.Amount, ExpiresAt: s.refill.Dates(b.RefilledUntil).Until})
		}
		a.Expire(pick(waited, 0, s.clock(n).Millis))
		s.check(a.Left() >= c.hold, "spent after the end: %d of %d", c.hold, a.Left())
	}
	if p.Verdict.Reason != rule.ReasonBalance {
		return
	}
	confirmed := false
	for index := c.arrivedAt; index <= s.log.last(); index++ {
		confirmed = confirmed || s.reachable(index, n) < c.hold
	}
	at, refused := s.refusedAt[n.process]
	s.check(confirmed || refused && s.mono-at <= int64(time.Second), "false 402: %s refuses %d", n.name, c.hold)
	if confirmed {
		s.refusedAt[n.process] = s.mono
	}
}

// reachable returns what a recall is sure to bring to a node after an entry. It leaves out all costs that were not reported by then.
func (s *shop) reachable(index int, n *node) int64 {
	r, book := s.record(index, credits), s.log.book(index)
	units := r.Balance.Account.Left() - (s.spent[credits] - r.Balance.Account.Spent)
	for _, a := range r.Allowances {
		units -= pick(slices.ContainsFunc(book.Holders, func(h quota.Holder) bool { return h.ID == a.Holder && (!h.Lapsed || h.Node == n.name) }), 0, a.Out)
	}
	return units
}

func (s *shop) pause(d time.Duration) {
	for range d.Milliseconds() / tickMillis {
		s.step()
	}
}

// try sends a call to a node, and returns why it was not admitted.
func (s *shop) try(n *node, c *call) rule.Reason {
	for s.call(n, c); c.state == waiting; {
		s.step()
	}
	return c.reason
}

// checkCalm ends the faults. The counts must then be right, and any node must get all units and slots.
func (s *shop) checkCalm() {
	for _, c := range s.calls {
		c.runFor = 0
	}
	s.repair()
	s.now += 10_000 // all holds expire
	s.change(new(quota.BalanceChange))
	s.pause(2 * simDeadAfter)
	b := s.statement(s.up())
	whole := s.files == uint64(len(s.nodes)) && len(s.up()) == len(s.nodes)
	s.check(b.Held == 0, "stranded: %d stays held", b.Held)
	s.check(!whole || b.Spent == s.spent[credits] && b.InDoubt == 0, "charge lost: %d was spent, and the statement is %+v", s.spent[credits], b)
	s.check(b.Spent+b.InDoubt >= s.covered[credits] || s.overages, "charge lost: %d was spent, and the statement is %+v", s.covered[credits], b)
	if s.one(2) {
		s.checkSlots()
	} else {
		s.checkLastUnit(b.Remaining)
	}
}

func (s *shop) checkLastUnit(remaining int64) {
	n, r := oneOf(s.world, s.up()...), s.record(s.log.last(), credits)
	if remaining > 0 {
		reason := s.try(oneOf(s.world, s.up()...), s.newCall(remaining, credits))
		s.check(reason == 0, "stranded: the last %d units get %v", remaining, reason)
	}
	s.pause(1500 * time.Millisecond)
	// A dead node's claim may have passed from a grant that is now used up to a revoked one. What that frees can be spent too.
	if more := s.statement(s.up()).Remaining; more > 0 {
		s.check(r.Balance.Account.HasEnded(), "wrong statement: %d remains after the last unit", more)
		s.checkLastUnit(more)
		return
	}
	before := n.Stats().Items
	for range 10 {
		reason := s.try(n, s.newCall(1, credits))
		s.check(reason == rule.ReasonBalance, "an empty balance gives %v", reason)
	}
	s.check(n.Stats().Items <= before+1, "a flood writes %d items", n.Stats().Items-before)
}

// checkSlots lets as many workers as there are slots move between the nodes.
func (s *shop) checkSlots() {
	for s.mono < s.slotRefusedAt+int64(time.Second) { // for that long, a node may repeat a refusal
		s.step()
	}
	workers := make([]*call, s.slotLimit)
	for range 30 {
		for i, c := range workers {
			s.check(c == nil || c.reason == 0, "false 429: one of %d workers gets no slot", len(workers))
			if c == nil || c.state == ended {
				workers[i] = s.newCall(1, slots)
				workers[i].runFor = s.IntN(4)
				s.call(oneOf(s.world, s.up()...), workers[i])
			}
		}
		s.step()
	}
}
