package quota

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota/balance"
)

// Balances and slots are records without a window: they have one part, which never ends. A balance's limit is what its grants
// have left. Slots are only held, and never spent.

// The algorithms that only the log keeps. Their numbers follow those of package rule, and are part of IDs.
const (
	BalanceAlgorithm rule.Algorithm = 4
	SlotsAlgorithm   rule.Algorithm = 5
)

// The changes of one entry of the log must fit into one transaction of the store. So a command that has written maxWritten bytes
// leaves further holds, and records above largeRecord bytes, to the next command.
const (
	maxWritten  = 512 << 10
	largeRecord = 1 << 10
)

// IsBalance reports whether id names a balance.
func IsBalance(id ID) bool { return id.Rule(0) == rule.Rule{Algorithm: BalanceAlgorithm} }

// IsSlots reports whether id names a limit on requests in flight.
func IsSlots(id ID) bool { return id.Rule(0) == rule.Rule{Algorithm: SlotsAlgorithm} }

// Windowless reports whether id names a balance or slots.
func Windowless(id ID) bool { return IsBalance(id) || IsSlots(id) }

// LimitFor returns the limit that applies to a request or item with the given limit. A balance has its own.
func (r *Record) LimitFor(id ID, given int64) int64 {
	if IsBalance(id) {
		return r.Limit
	}
	return given
}

// Era returns the present era of a balance, and 0 for other records.
func (r *Record) Era() uint64 {
	if r.Balance == nil {
		return 0
	}
	return r.Balance.Account.Era
}

// TallyWithout returns the load of a balance or of slots, without the allowance of one holder. What a lost or lapsed holder has of
// a balance counts as used, because no recall brings it back.
func (r *Record) TallyWithout(holder uint64, id ID, book *Book) Tally {
	if b := r.Balance; b != nil && b.ReservesByEra && b.Account.HasEnded() {
		return r.tallyByEra(holder, book)
	}
	t := Tally{parts: 1, Held: r.held()}
	for i := range r.Allowances {
		a := &r.Allowances[i]
		switch {
		case a.Holder == holder:
		case IsSlots(id) && book.Ended(id, a): // these slots are free again
		case IsBalance(id) && book.beyondRecall(a.Holder):
			t.Book(0, a.Out)
		default:
			t.Allow(0, a.Out)
		}
	}
	return t
}

// tallyByEra is TallyWithout for a balance whose ended grants may still pay. The load has only what the open grants would pay.
// Otherwise a hold from last month would block this month's refill.
func (r *Record) tallyByEra(without uint64, book *Book) Tally {
	var gone, out []balance.Claim
	for _, a := range r.Allowances {
		switch {
		case a.Holder == without:
		case book.beyondRecall(a.Holder):
			gone = append(gone, balance.Claim{Units: a.Out, Era: a.lastEra()})
		default:
			out = append(out, balance.Claim{Units: a.Out, Era: a.lastEra()})
		}
	}
	// All claims share the ended grants. Those that a recall ends come last, so the figures before them stay true after one.
	account := &r.Balance.Account
	used := account.Reserved(gone)
	usedOrHeld := account.Reserved(gone, r.Holds)
	t := Tally{parts: 1, Held: usedOrHeld - used}
	t.Book(0, used)
	t.Allow(0, account.Reserved(gone, r.Holds, out)-usedOrHeld)
	return t
}

// beyondRecall reports whether a holder is lost or has lapsed, so that waiting for its units is useless.
func (b *Book) beyondRecall(holder uint64) bool { return b.IsLost(holder) || b.lapsed(holder) }

// free returns what a balance or slots can still give out. It is negative if a grant has ended, a cost was above its hold or the limit
// was lowered, until the nodes have returned enough. For a balance, free also brings r.Limit up to date.
func (s *Rules) free(id ID, r *Record) int64 {
	if r.Balance != nil {
		r.Limit = r.Balance.Account.Left()
	}
	t := r.TallyWithout(0, id, s.book) // no holder has the ID 0
	return r.Limit - t.Load()
}

// openWindowless reads a record, and brings it to the log's time. It makes a record for slots, and returns nil for a missing balance.
func (s *Rules) openWindowless(id ID, refill *RefillDates) *Record {
	r := s.readRecord(id)
	if r.Since == 0 {
		if IsBalance(id) {
			return nil
		}
		r.Since = s.book.next()
		s.countRecords(id, 1)
	}
	// This comes before the losses, because a lost node may have spent some of the refill.
	if g, added := r.RefillForRenewals(s.book, s.book.Time); added {
		s.addEntry(id, Entry{Kind: EntryRefilled, Amount: g.Amount, Grant: g})
	}
	r.Allowances = slices.DeleteFunc(r.Allowances, func(a Allowance) bool {
		ended := s.book.Ended(id, &a)
		if ended && r.Balance != nil && a.Out > 0 && s.off.Keeps(LostIsSpent) {
			s.loseAllowance(id, r.Balance, a)
		}
		return ended
	})
	if r.Balance != nil {
		r.Balance.Account.InOrder = s.keepsTerms()
		r.Balance.ReservesByEra = s.level >= AdvancesLevel
		s.refill(id, r.Balance, refill, r.awaitsCosts())
	}
	return r
}

// saveWindowless stores a record that openWindowless has returned. It first starts a recall, finishes grants and adds a Low,
// as far as these are due.
func (s *Rules) saveWindowless(id ID, r *Record) {
	free := s.free(id, r)
	if free < 0 { // the nodes have more than the record covers, and must return it
		r.Short = s.book.next()
	}
	if r.Balance != nil {
		s.finishGrants(id, r)
		s.noteLow(r.Balance, false)
	}
	s.put(RecordKey(id), Encode(r))
}

// put stores a value, and counts its bytes against maxWritten.
func (s *Rules) put(key, value []byte) {
	s.written += len(key) + len(value)
	s.store.Put(key, value)
}

// spend books a cost if the record is a balance. era is when the units were set aside.
func (s *Rules) spend(r *Record, units int64, era uint64) {
	if s.off.Lacks(CostInItsEra) {
		era = r.Era()
	}
	if r.Balance != nil {
		r.Balance.Account.Spend(units, era)
	}
}

// windowlessItem is like item, for a balance or slots.
func (s *Rules) windowlessItem(holder uint64, it *Item) {
	id := it.Quota
	tooLarge := s.written > maxWritten && len(s.store.Get(RecordKey(id))) > largeRecord
	if tooLarge || s.postponesLoss(id) {
		return // the node finds its allowance unchanged, and sends another item
	}
	r := s.openWindowless(id, it.Refill)
	if r == nil {
		return
	}
	r.Limit = r.LimitFor(id, it.Limit)
	if r.AllowanceOf(holder) == nil {
		r.Allowances = append(r.Allowances, Allowance{ID: s.book.next(), Holder: holder, Era: r.Era()})
	}
	a := r.AllowanceOf(holder)
	outBefore := a.Out
	if a.ID == it.Allowance { // the total of another allowance would be charged twice
		r.renewBalance(a, it.Renewal)
		s.countBalanceTotals(r, a, it)
	}
	a.NextEra = 0 // no node renews while its item is under way
	a.Out = min(a.Out, it.Keep)

	// Kept units move to the present era only if the open grants cover them. Otherwise their cost could no longer go to the ended
	// grant from which they were set aside, and would become a debt.
	oldEra := a.Era
	a.Era = r.Era()
	free := s.free(id, r)
	if free < 0 && it.Keep != 0 && s.off.Keeps(RenewOnlyIfCovered) {
		a.Era = oldEra
	}
	s.rememberEra(a, oldEra, it.Keep)
	need := it.Need + it.Keep - a.Out // after a high cost or a lapse, running requests hold more than the allowance has
	a.Out += max(min(need+it.Spare, free), 0)
	if need > free {
		r.Short = s.book.next()
	}
	if r.Balance != nil {
		s.book.countAllowance(holder, outBefore, a.Out)
		// A large hold of a running request must stay with the grant that has admitted it, or it would block the next refill.
		// A renewal divides the total at one point, so it cannot tell a third era apart.
		a.Renewable = it.Ahead > 0 && a.Out <= it.Ahead && !a.SpansEras()
		if r.Balance.Refill.hasPeriod(it.NextRefill, r.Balance.RefilledUntil) {
			r.Balance.Next = *it.NextRefill
		}
		if it.Refused > 0 {
			// A grant may have come since the refusal. Only a balance that is still too low causes a Low.
			others := r.TallyWithout(holder, id, s.book)
			s.noteLow(r.Balance, others.Used()+it.Refused > r.Limit)
		}
	}
	if it.closes(a) {
		r.deleteAllowance(holder)
	}
	s.saveWindowless(id, r)
	s.spare = r
}
