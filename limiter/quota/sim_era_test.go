package quota_test

import "sluice/limiter/quota"

// ending is a seller whose customer's first grant ends while calls run. It expires, as a refill or as a single grant, or is revoked.
// No counts are lost, so it must pay exactly for the calls that it has admitted.
type ending struct {
	*seller
	amount    int64 // of each grant
	at        int64
	revokes   bool
	endedWith int // the first entry of the log after which the grant admits nothing; 0 until then
	all       []*call
}

func runEras(w *world) {
	s := &ending{seller: &seller{shop: newShop(w)}, amount: oneOf[int64](w, 10_000, 100_000)}
	w.level, w.wild, w.wildLeader, w.fooled = w.highestLevel(), false, false, false
	w.onPoll, w.onCommit = append(w.onPoll, s.poll), append(w.onCommit, s.noteEnd)
	s.openGrants()
	for callEvery := 1 + w.IntN(12); w.now < s.at+80*tickMillis; s.step() {
		w.now += tickMillis
		if s.revokes && w.now == s.at {
			s.revoke()
		}
		if w.one(callEvery) {
			s.send()
		}
		switch n := oneOf(w, w.nodes...); w.IntN(40) {
		case 0:
			n.cut = !n.cut
		case 1:
			w.kill(n)
			w.start(n)
		}
		if s.endedWith != 0 {
			s.checkPayer(w.nodes)
		}
	}
	for _, c := range s.calls {
		c.runFor = 0
	}
	s.rest()
	s.checkPayer(nil)
	for _, a := range s.record(s.log.last(), credits).Allowances {
		s.check(!a.SpansEras(), "stranded: no call runs, but an allowance keeps its previous era: %+v", a)
	}
}

// openGrants creates the balance shortly before the end of its first grant.
func (s *ending) openGrants() {
	hourly := quota.Refill{Amount: s.amount, Window: 3600}
	s.at = hourly.Dates(s.now + 3600_000).Until
	s.now = s.at - 60*tickMillis
	s.refill = pick(s.one(2), hourly, quota.Refill{})
	s.revokes = s.refill.Amount == 0 && s.one(2)
	s.commitChange(&quota.BalanceChange{Create: true, Refill: &s.refill})
	if s.refill.Amount == 0 {
		s.commitChange(&quota.BalanceChange{Grant: &quota.NewGrant{Reference: "first", Amount: s.amount, ExpiresAt: pick(s.revokes, 0, s.at)}})
	}
	if s.one(2) {
		s.commitChange(&quota.BalanceChange{Grant: &quota.NewGrant{Reference: "second", Amount: s.amount}})
	}
}

func (s *ending) revoke() {
	s.commitChange(&quota.BalanceChange{Revoke: new(quota.GrantIDOf(credits, "first"))})
	s.endedWith = s.log.last()
}

func (s *ending) noteEnd() {
	if s.endedWith == 0 && !s.revokes && s.book().Time >= s.at {
		s.endedWith = s.log.last()
	}
}

// send starts a call. Some also need a slot, so they hold their credits while they wait, and may release them.
func (s *ending) send() {
	c := s.newCall(1+s.Int64N(8), pick(s.one(4), []quota.ID{credits, slots}, []quota.ID{credits})...)
	c.runFor, c.cost = s.IntN(2)*s.IntN(80), s.Int64N(1+pick(s.overages, 10*c.hold, c.hold))
	s.all = append(s.all, s.call(oneOf(s.world, s.nodes...), c))
}

// checkPayer checks the statement that the views of these nodes give.
func (s *ending) checkPayer(nodes []*node) {
	var want, running int64
	for _, c := range s.all {
		switch {
		case c.admittedAt >= s.endedWith:
		case c.state != ended:
			running += c.hold
		case c.reason == 0:
			want += c.cost
		}
	}
	b := s.statement(nodes)
	s.check(b.Spent == s.spent[credits], "wrong statement: got %+v, want %d spent", b, s.spent[credits])
	got := s.amount - b.Expired - b.Withdrawn
	s.check(got >= want, "a later grant pays: the ended one has paid %d, want %d", got, want)
	s.check(got <= want+min(running, b.Held), "an ended grant pays for later calls: it has paid %d, want %d", got, want)
}
