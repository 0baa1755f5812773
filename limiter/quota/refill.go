package quota

import (
	"cmp"
	"slices"
	"time"

	"sluice/limiter/quota/balance"
)

// Refill grants an amount for each period of a window, which expires with the period. The zero value grants nothing.
type Refill struct {
	Amount int64 `cbor:"1,keyasint,omitempty"`
	Window int64 `cbor:"2,keyasint,omitempty"` // as in a rule: seconds, or a calendar.Window
	// Month is set for years that begin on a billing day. It is their first month, from 1 to 12. Window then gives the months.
	Month int64 `cbor:"90,keyasint,omitempty"`
	// OfOwner is true if Window has the owner's billing day and time zone, and must change with them.
	OfOwner bool `cbor:"91,keyasint,omitempty"`
}

// RefillDates are one period of a Refill. The proposer computes them, like Dates.
type RefillDates struct {
	Window int64 `cbor:"1,keyasint"`
	From   int64 `cbor:"2,keyasint"`
	Until  int64 `cbor:"3,keyasint"`
	Month  int64 `cbor:"90,keyasint,omitempty"`
}

// LastRefill is the refill that expires at Balance.RefilledUntil.
type LastRefill struct {
	// Refill has its calendar. The amount is what the period has got, less what was revoked.
	Refill Refill          `cbor:"1,keyasint"`
	Grant  balance.GrantID `cbor:"2,keyasint"`
	// Due is its expiry before a new billing day extended it.
	Due int64 `cbor:"3,keyasint,omitempty"`
}

// RefillChange replaces a balance's Refill. [Balance.PlanRefill] computes it.
type RefillChange struct {
	// Old and OldUntil are the Refill and the RefilledUntil that the proposer has assumed.
	Old      Refill `cbor:"1,keyasint"`
	OldUntil int64  `cbor:"2,keyasint,omitempty"`
	New      Refill `cbor:"3,keyasint"`
	Until    int64  `cbor:"4,keyasint,omitempty"`
	// Due is set if the running period continues under New. It is as in LastRefill.
	Due int64 `cbor:"5,keyasint,omitempty"`
	// Dates are the present period of New.
	Dates *RefillDates `cbor:"6,keyasint,omitempty"`
	// Next is for Balance.Next. It requires DatesLevel.
	Next *RefillDates `cbor:"140,keyasint,omitempty"`
}

// RefillDue reports whether the period that contains a time still lacks its refill. b may be nil.
func (b *Balance) RefillDue(at int64) bool {
	return b != nil && b.Refill.Amount > 0 && at >= b.RefilledUntil
}

// hasPeriod reports whether d is the period of f that contains a time. d may be nil.
func (f Refill) hasPeriod(d *RefillDates, at int64) bool {
	return d != nil && d.Window == f.Window && d.Month == f.Month && d.From <= at && at < d.Until
}

// refillGrant returns a grant that expires at RefilledUntil.
func (b *Balance) refillGrant(amount, now int64) balance.Grant {
	g := balance.Grant{Amount: amount, CreatedAt: now, ExpiresAt: b.RefilledUntil}
	g.Reference = "refill until " + time.UnixMilli(g.ExpiresAt).UTC().Format(time.RFC3339)
	g.ID = GrantIDOf(b.Name.ID(), "\xff"+g.Reference) // users' references are valid UTF-8, so none has this ID
	return g
}

// takeRefill adds the refill to the account if it is due, and d is its present period. d may be nil.
func (b *Balance) takeRefill(now int64, d *RefillDates) (g balance.Grant, added bool) {
	// The proposer may have known another refill, or its command may be late. Its dates would give the grant a wrong expiry.
	if !b.RefillDue(now) || !b.Refill.hasPeriod(d, now) {
		return g, false
	}
	b.RefilledUntil = d.Until // so this period gets no second refill
	b.Last = LastRefill{}
	g = b.refillGrant(b.Refill.Amount, now)
	return g, b.Account.Add(g)
}

// refill is like Balance.advance, at the log's time and with entries in the history.
func (s *Rules) refill(id ID, b *Balance, d *RefillDates, awaitsCosts bool) {
	now := s.book.Time
	if s.level >= DatesLevel {
		d = cmp.Or(b.presentDates(now, d), d)
	}
	for _, g := range b.advance(now, d, awaitsCosts && s.off.Keeps(IdleRefillsAwaitCosts)) {
		s.addEntry(id, Entry{Kind: EntryRefilled, Amount: g.Amount, Grant: g})
	}
	if s.level >= DatesLevel && !b.RefillDue(now) && s.off.Keeps(IdleRefillsPay) {
		b.CatchesUp = b.Refill.Amount > 0
	}
	if s.off.Lacks(RefillOnce) {
		b.RefilledUntil = min(b.RefilledUntil, s.book.Time+1)
	}
}

// lastRefill describes the refill that expires at RefilledUntil. If Last is not set, the balance's settings still describe it.
func (b *Balance) lastRefill() LastRefill {
	if b.Last != (LastRefill{}) {
		return b.Last
	}
	last := LastRefill{Refill: b.Refill, Grant: b.refillGrant(0, 0).ID, Due: b.RefilledUntil}
	if g := b.Account.Find(last.Grant); g != nil { // a change below TermsLevel may have replaced the amount without setting Last
		last.Refill.Amount = g.Amount
	}
	return last
}

// noteWithdrawn is called when a revoked grant leaves the account. If that grant is the last refill, its unspent rest no longer
// counts as received. So a customer who subscribes again in the same period gets the amount, less only what was spent.
func (s *Rules) noteWithdrawn(b *Balance, g *balance.Grant) {
	last := b.lastRefill()
	if s.keepsTerms() && g.ID == last.Grant {
		last.Refill.Amount = max(last.Refill.Amount-g.Left, 0)
		b.Last = last
	}
}

// changeRefill applies a RefillChange.
func (s *Rules) changeRefill(id ID, b *Balance, c *RefillChange) Outcome {
	if b.Refill != c.Old || b.RefilledUntil != c.OldUntil {
		// The command's dates were computed from another refill or period.
		if s.level >= DatesLevel {
			return Short
		}
		return Stale
	}
	b.Last = b.lastRefill() // before the settings change, because it may be derived from them
	b.Refill = c.New
	b.RefilledUntil = c.Until
	b.CatchesUp = false // the periods since c.Until may have been cancelled
	if b.Refill.hasPeriod(c.Next, c.Until) {
		b.Next = *c.Next
	}
	if c.Due != 0 {
		// The running period continues. Its grant moves to the new end, so a new billing day neither grants nor takes anything.
		b.Last.Refill.Window = c.New.Window
		b.Last.Refill.Month = c.New.Month
		b.Last.Due = c.Due
		if g := b.Account.Find(b.Last.Grant); g != nil {
			g.Reference = b.refillGrant(0, 0).Reference // names the expiry
			b.Account.SetExpiry(g, c.Until)
		}
		// A higher amount applies at once, and a lower one only from the next period on.
		if c.New.Amount > c.Old.Amount && s.book.Time < c.Until {
			s.topUp(id, b)
		}
	}
	// The running period may have ended with this change, or there may have been none.
	s.refill(id, b, c.Dates, false)
	return Done
}

// topUp grants what the running period lacks of the refill's amount. b.Last must be set.
func (s *Rules) topUp(id ID, b *Balance) {
	a := &b.Account
	if b.Refill.Amount > balance.MaxTotal-a.Granted {
		return // the check comes first, so that Add and Raise below cannot fail
	}
	// A revoked refill may still wait for costs. The new units replace its rest, or the period could spend both.
	isRevokedRefill := func(g balance.Grant) bool { return g.ID == b.Last.Grant && g.Revoked }
	units := b.Refill.Amount - b.Last.Refill.Amount
	for _, g := range a.Grants {
		if isRevokedRefill(g) {
			units += g.Left
		}
	}
	if units <= 0 {
		return
	}
	var replaced int64
	added := a.Era
	for i := range a.Grants {
		old := &a.Grants[i]
		if isRevokedRefill(*old) && replaced < units {
			part := min(old.Left, units-replaced)
			s.addEntry(id, Entry{Kind: EntryWithdrawn, Amount: part, Grant: *old})
			old.Left -= part
			replaced += part
			// A cost that is reported late must find the units that replace the old grant.
			added = min(added, old.Added)
		}
	}
	a.Grants = slices.DeleteFunc(a.Grants, func(g balance.Grant) bool { return isRevokedRefill(g) && g.Left == 0 })
	a.Withdrawn += replaced
	b.Last.Refill.Amount += units - replaced

	if a.Find(b.Last.Grant) == nil { // the period's grant was revoked or used up
		empty := b.refillGrant(0, s.book.Time)
		empty.ID = b.Last.Grant
		a.Add(empty)
	}
	open := a.Find(b.Last.Grant)
	open.Added = min(open.Added, added)
	a.Raise(open, units)
	s.addEntry(id, Entry{Kind: EntryRefilled, Amount: units, Grant: *open})
}
