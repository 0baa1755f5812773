// Package balance is the bookkeeping of one prepaid balance: its grants, and the costs that are charged to them.
//
// Start with [Account.Add] and [Account.Spend]. Every method keeps the sum in [Statement] true. The package knows nothing of nodes:
// package quota stores an Account in each balance's record. Times are Unix milliseconds. Fields are on disk under their numbers.
package balance

import (
	"cmp"
	"math"
	"slices"
)

const (
	// MaxTotal is the most that a balance can be granted in all. JavaScript reads numbers up to it exactly.
	MaxTotal = 1<<53 - 1
	// MaxGrants is the number of open grants from which new grants are pooled; see [Account.AddToPool].
	MaxGrants = 32
	// MaxOpen bounds the open grants and pools together. A refill comes on top of them.
	MaxOpen = 2 * MaxGrants
	// maxKept bounds the open and the ended grants together. A silent node would otherwise keep every expired refill in the account.
	maxKept = 2 * MaxGrants
)

// Account holds a balance's grants and totals. The zero value is empty.
type Account struct {
	// Grants are those that can still take a cost, the earliest expiry first.
	Grants []Grant `cbor:"1,keyasint,omitempty"`
	// Era rises whenever units are taken away. Costs are reported late, so each names the era in which its units were set aside.
	Era     uint64 `cbor:"2,keyasint,omitempty"`
	Granted int64  `cbor:"3,keyasint,omitempty"`
	// Owed is what no grant has covered. The next grant pays it.
	Owed    int64 `cbor:"4,keyasint,omitempty"`
	Spent   int64 `cbor:"5,keyasint,omitempty"`
	InDoubt int64 `cbor:"6,keyasint,omitempty"`
	// Expired and Withdrawn are what was left of the grants that are no longer in Grants.
	Expired   int64 `cbor:"7,keyasint,omitempty"`
	Withdrawn int64 `cbor:"8,keyasint,omitempty"` // includes the amounts of Withdraw
	// InOrder is true if a cost is booked on the grants in the order that they had in its era. Older entries of the log
	// book it on the ended grants first.
	InOrder bool `cbor:"90,keyasint,omitempty"`
}

// GrantID names a grant.
type GrantID [16]byte

// Grant is an amount that was added to a balance.
type Grant struct {
	ID        GrantID `cbor:"1,keyasint"`
	Reference string  `cbor:"2,keyasint,omitempty"`
	Amount    int64   `cbor:"3,keyasint,omitempty"`
	Left      int64   `cbor:"4,keyasint,omitempty"`
	CreatedAt int64   `cbor:"5,keyasint,omitempty"`
	ExpiresAt int64   `cbor:"6,keyasint,omitempty"` // 0 means never
	// Ended is the era that began when the grant expired or was revoked. It is 0 while the grant is open.
	Ended   uint64 `cbor:"7,keyasint,omitempty"`
	Revoked bool   `cbor:"8,keyasint,omitempty"`
	// Added is the era in which the grant was added.
	Added uint64 `cbor:"90,keyasint,omitempty"`
	// Pool names the pool that has the grant's units. A pool names itself. It is zero for other grants.
	Pool GrantID `cbor:"91,keyasint,omitzero"`
}

// expiry returns ExpiresAt, or math.MaxInt64 if the grant never expires.
func (g *Grant) expiry() int64 { return cmp.Or(g.ExpiresAt, math.MaxInt64) }

// Clone returns a copy that shares nothing with a.
func (a *Account) Clone() Account {
	c := *a
	c.Grants = slices.Clone(a.Grants)
	return c
}

// Open returns the grants that have neither ended nor been used up.
func (a *Account) Open() []Grant {
	return slices.DeleteFunc(slices.Clone(a.Grants), func(g Grant) bool { return g.Ended != 0 || g.Left == 0 })
}

// Left returns what is left of the open grants.
func (a *Account) Left() (units int64) {
	for i := range a.Grants {
		if a.Grants[i].Ended == 0 {
			units += a.Grants[i].Left
		}
	}
	return units
}

// NextExpiry returns when the first open grant expires, or math.MaxInt64.
func (a *Account) NextExpiry() int64 {
	for i := range a.Grants {
		if a.Grants[i].Ended == 0 {
			return a.Grants[i].expiry()
		}
	}
	return math.MaxInt64
}

// Find returns the grant with this ID, or nil if the account does not have it or it has ended. For a pooled grant, see
// [Account.LeftInPool].
func (a *Account) Find(id GrantID) *Grant {
	if i := slices.IndexFunc(a.Grants, func(g Grant) bool { return g.ID == id && g.Ended == 0 }); i >= 0 {
		return &a.Grants[i]
	}
	return nil
}

// Add adds a grant, which first pays what is owed. It reports false, and changes nothing, if the total would exceed MaxTotal.
func (a *Account) Add(g Grant) bool {
	// The grant begins empty, so that Raise alone checks the total and pays the debt.
	units := g.Amount
	g.Amount = 0
	g.Left = 0
	if !a.Raise(&g, units) {
		return false
	}
	if a.InOrder {
		g.Added = a.Era
	}
	a.Grants = append(a.Grants, g)
	a.sort()
	return true
}

// Raise is like Add, for more units of one of the account's open grants.
func (a *Account) Raise(g *Grant, units int64) bool {
	if units > MaxTotal-a.Granted {
		return false
	}
	paid := min(a.Owed, units)
	a.Granted += units
	a.Owed -= paid
	g.Amount += units
	g.Left += units - paid
	return true
}

// sort puts the grants into the order in which they are spent. Grants with the same expiry keep their order.
func (a *Account) sort() {
	slices.SortStableFunc(a.Grants, func(x, y Grant) int { return cmp.Compare(x.expiry(), y.expiry()) })
}

// SetExpiry changes when one of the account's grants expires. g is invalid afterwards.
func (a *Account) SetExpiry(g *Grant, at int64) {
	g.ExpiresAt = at
	a.sort()
}

// Withdraw takes units from the open grants, and what they lack is owed. It begins with the grant that is spent last, so it does not
// matter which costs have been reported yet. It reports false, and changes nothing, if a total could exceed MaxTotal.
func (a *Account) Withdraw(units int64) bool {
	uncovered := units - a.Left()
	if uncovered > MaxTotal-a.Granted-a.Owed {
		return false
	}
	a.Era++ // nodes stop using what they have set aside, because the grants may no longer cover it
	a.Withdrawn += units
	for i := range slices.Backward(a.Grants) {
		g := &a.Grants[i]
		if g.Ended == 0 {
			units -= g.take(units)
		}
	}
	a.Owed += units
	return true
}

// WithdrawFrom is like Withdraw, but begins with what is left of one grant, even if that has ended. If it reports false, the account
// must be discarded.
func (a *Account) WithdrawFrom(id GrantID, units int64) bool {
	if i := slices.IndexFunc(a.Grants, func(g Grant) bool { return g.ID == id }); i >= 0 {
		taken := a.Grants[i].take(units)
		a.Withdrawn += taken
		units -= taken
	}
	return a.Withdraw(units)
}

// Expire ends the grants whose time has come.
func (a *Account) Expire(now int64) {
	a.endIf(false, func(g *Grant) bool { return g.expiry() <= now })
}

// Revoke ends a grant, and reports whether it was open.
func (a *Account) Revoke(id GrantID) bool {
	return a.endIf(true, func(g *Grant) bool { return g.ID == id })
}

// Clear revokes all grants.
func (a *Account) Clear() { a.endIf(true, func(*Grant) bool { return true }) }

// endIf ends the open grants that the function ends selects, and reports whether there were any. Each end begins a new era.
// The grants keep their Left and stay in the account until Finish, because costs of earlier eras may still be reported.
// If revoked is true, Finish counts their Left as withdrawn, and otherwise as expired.
func (a *Account) endIf(revoked bool, ends func(*Grant) bool) (found bool) {
	for i := range a.Grants {
		g := &a.Grants[i]
		if g.Ended == 0 && ends(g) {
			a.Era++
			g.Ended = a.Era
			g.Revoked = revoked
			found = true
		}
	}
	return found
}

// Spend books a cost on the grants that had not ended in the given era. What they do not cover is owed.
func (a *Account) Spend(units int64, era uint64) { a.Spent += a.charge(units, era) }

// Lose is like Spend, for units that a lost node may or may not have spent.
func (a *Account) Lose(units int64, era uint64) { a.InDoubt += a.charge(units, era) }

// charge takes units from the grants of an era, and adds the rest to Owed. It returns how many units it has booked in either way.
// It drops those that would bring a total above MaxTotal.
func (a *Account) charge(units int64, era uint64) int64 {
	covered := a.take(units, era)
	owed := max(min(units-covered, MaxTotal-a.Granted-a.Owed), 0)
	a.Owed += owed
	return covered + owed
}

// take removes up to units from the grants that had not ended in the era, and returns how many it has found. It makes two passes,
// each by expiry: first over the grants that paysFirst selects, and then over the others.
func (a *Account) take(units int64, era uint64) (taken int64) {
	for _, firstPass := range [...]bool{true, false} {
		for i := range a.Grants {
			g := &a.Grants[i]
			// A grant that has ended since still pays. Otherwise a late cost would take other credits, or become a debt.
			mayPay := g.Ended == 0 || g.Ended > era
			if mayPay && a.paysFirst(g, era) == firstPass {
				taken += g.take(units - taken)
			}
		}
	}
	return taken
}

// paysFirst reports whether a grant is among the first that pay a cost of this era.
func (a *Account) paysFirst(g *Grant, era uint64) bool {
	if a.InOrder {
		// A cost that is reported late must not use up a newer grant, such as the next refill, while its own grants cover it.
		return g.Added <= era
	}
	return g.Ended != 0
}

// take removes up to units from Left, and returns how many it has removed.
func (g *Grant) take(units int64) (taken int64) {
	taken = min(units, g.Left)
	g.Left -= taken
	return taken
}

// Finish removes and returns the grants that can take no further cost. oldest is the earliest era that a cost may still name.
// If the account has too many grants, Finish also removes ended ones that such a cost could still use, the earliest expiry first.
func (a *Account) Finish(oldest uint64) (finished []Grant) {
	excess := len(a.Grants) - maxKept
	if a.InOrder {
		excess -= MaxOpen - MaxGrants // pools take no room from the ended grants
	}
	a.Grants = slices.DeleteFunc(a.Grants, func(g Grant) bool {
		open := g.Ended == 0
		awaitsCosts := g.Ended > oldest && excess <= 0
		if g.Left > 0 && (open || awaitsCosts) {
			return false
		}
		finished = append(finished, g)
		excess--
		if g.Revoked {
			a.Withdrawn += g.Left
		} else {
			a.Expired += g.Left
		}
		return true
	})
	return finished
}

// Statement is a balance as users see it: Granted + Owed = Spent + Held + InDoubt + Expired + Withdrawn + Remaining.
type Statement struct {
	Granted, Owed                                       int64
	Spent, Held, InDoubt, Expired, Withdrawn, Remaining int64
	// Grants are the open grants. Their Left includes what is held.
	Grants []Grant
}

// Claim is an amount that was set aside in an era.
type Claim struct {
	Units int64  `cbor:"1,keyasint,omitempty"`
	Era   uint64 `cbor:"2,keyasint,omitempty"`
}

// HasEnded reports whether an ended grant is still in the account.
func (a *Account) HasEnded() bool {
	return slices.ContainsFunc(a.Grants, func(g Grant) bool { return g.Ended != 0 })
}

// Reserved returns what the claims need beyond what the ended grants would pay of them.
func (a *Account) Reserved(lists ...[]Claim) int64 {
	// An older claim can use all grants of a newer one. It goes first, because that leaves the least for the newer one.
	claims := slices.Concat(lists...)
	slices.SortStableFunc(claims, func(x, y Claim) int { return cmp.Compare(x.Era, y.Era) })
	rest := a.Clone()
	var uncovered int64
	for _, c := range claims {
		uncovered += c.Units - rest.take(c.Units, c.Era)
	}
	return a.Left() - rest.Left() + uncovered
}

// Statement returns the account's figures with the open holds, and with the units of nodes that may still report. Both count
// only as far as grants cover them.
func (a *Account) Statement(held, inDoubt []Claim) Statement {
	s := Statement{Granted: a.Granted, Owed: a.Owed, Spent: a.Spent, InDoubt: a.InDoubt, Grants: a.Open()}
	// The claims are taken from a copy, as if they were costs. So no unit shows both as claimed and as remaining or expired.
	rest := a.Clone()
	for _, c := range inDoubt {
		s.InDoubt += rest.take(c.Units, c.Era)
	}
	for _, c := range held {
		s.Held += rest.take(c.Units, c.Era)
	}
	rest.Finish(rest.Era) // adds what the ended grants have left to Expired and Withdrawn
	s.Expired = rest.Expired
	s.Withdrawn = rest.Withdrawn
	s.Remaining = rest.Left()
	return s
}
