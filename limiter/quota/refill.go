package quota

import (
	"slices"
	"time"

	"sluice/limiter/balance"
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
}

// RefillDue reports whether the period that contains a time still lacks its refill. b may be nil.
func (b *Balance) RefillDue(at int64) bool {
	return b != nil && b.Refill.Amount > 0 && at >= b.RefilledUntil
}

// refillGrant returns a grant that expires at RefilledUntil.
func (b *Balance) refillGrant(amount, now int64) balance.Grant {
	g := balance.Grant{Amount: amount, CreatedAt: now, ExpiresAt: b.RefilledUntil}
	g.Reference = "refill until " + time.UnixMilli(g.ExpiresAt).UTC().Format(time.RFC3339)
	g.ID = GrantIDOf(b.Name.ID(), "\xff"+g.Reference) // users' references are valid UTF-8, so none has this ID
	return g
}

// takeRefill adds the refill if it is due, and d is its period.
func (b *Balance) takeRefill(now int64, d *RefillDates) (g balance.Grant, added bool) {
	if !b.RefillDue(now) || d == nil || d.Window != b.Refill.Window || d.Month != b.Refill.Month || now < d.From || now >= d.Until {
		return g, false
	}
	b.RefilledUntil, b.Last = d.Until, LastRefill{}
	g = b.refillGrant(b.Refill.Amount, now)
	return g, b.Account.Add(g)
}

func (s *Rules) refill(id ID, b *Balance, d *RefillDates) {
	if g, added := b.takeRefill(s.book.Time, d); added {
		s.addEntry(id, Entry{Kind: EntryRefilled, Amount: g.Amount, Grant: g})
	}
	if s.off.Lacks(RefillOnce) {
		b.RefilledUntil = min(b.RefilledUntil, s.book.Time+1)
	}
}

func (b *Balance) lastRefill() LastRefill {
	if b.Last != (LastRefill{}) {
		return b.Last
	}
	last := LastRefill{Refill: b.Refill, Grant: b.refillGrant(0, 0).ID, Due: b.RefilledUntil}
	if g := b.Account.Find(last.Grant); g != nil { // a change below TermsLevel has not set Last
		last.Refill.Amount = g.Amount
	}
	return last
}

// noteWithdrawn takes a revoked grant that has left the account. If it is the last refill, the period can get its rest again.
func (s *Rules) noteWithdrawn(b *Balance, g *balance.Grant) {
	if last := b.lastRefill(); s.keepsTerms() && g.ID == last.Grant {
		last.Refill.Amount = max(last.Refill.Amount-g.Left, 0)
		b.Last = last
	}
}

// changeRefill applies a RefillChange.
func (s *Rules) changeRefill(id ID, b *Balance, c *RefillChange) Outcome {
	if b.Refill != c.Old || b.RefilledUntil != c.OldUntil {
		return Stale
	}
	b.Last = b.lastRefill()
	b.Refill, b.RefilledUntil = c.New, c.Until
	if c.Due != 0 {
		b.Last.Refill.Window, b.Last.Refill.Month, b.Last.Due = c.New.Window, c.New.Month, c.Due
		if g := b.Account.Find(b.Last.Grant); g != nil {
			g.Reference = b.refillGrant(0, 0).Reference
			b.Account.SetExpiry(g, c.Until)
		}
		if c.New.Amount > c.Old.Amount && s.book.Time < c.Until {
			s.topUp(id, b)
		}
	}
	b.Account.Expire(s.book.Time)
	s.refill(id, b, c.Dates)
	return Done
}

// topUp grants what the running period lacks of the refill's amount.
func (s *Rules) topUp(id ID, b *Balance) {
	a, got := &b.Account, &b.Last.Refill.Amount
	if b.Refill.Amount > balance.MaxTotal-a.Granted {
		return
	}
	// A revoked refill may still wait for costs. The new units replace its rest, or the period could spend both.
	isRevoked := func(g balance.Grant) bool { return g.ID == b.Last.Grant && g.Revoked }
	units := b.Refill.Amount - *got
	for _, g := range a.Grants {
		if isRevoked(g) {
			units += g.Left
		}
	}
	if units <= 0 {
		return
	}
	added, replaced := a.Era, int64(0)
	for i := range a.Grants {
		if old := &a.Grants[i]; isRevoked(*old) && replaced < units {
			part := min(old.Left, units-replaced)
			s.addEntry(id, Entry{Kind: EntryWithdrawn, Amount: part, Grant: *old})
			old.Left, replaced, added = old.Left-part, replaced+part, min(added, old.Added)
		}
	}
	a.Grants = slices.DeleteFunc(a.Grants, func(g balance.Grant) bool { return isRevoked(g) && g.Left == 0 })
	a.Withdrawn += replaced
	*got += units - replaced

	g := b.refillGrant(0, s.book.Time)
	if g.ID = b.Last.Grant; a.Find(g.ID) == nil {
		a.Add(g)
	}
	open := a.Find(g.ID)
	open.Added = min(open.Added, added)
	a.Raise(open, units)
	s.addEntry(id, Entry{Kind: EntryRefilled, Amount: units, Grant: *open})
}
