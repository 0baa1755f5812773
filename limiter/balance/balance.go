// Package balance is the bookkeeping of one prepaid balance: its grants, and the costs that are booked on them.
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

func (g *Grant) end() int64 { return cmp.Or(g.ExpiresAt, math.MaxInt64) }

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
			return a.Grants[i].end()
		}
	}
	return math.MaxInt64
}

// Find returns the grant with this ID, or nil if it has ended.
func (a *Account) Find(id GrantID) *Grant {
	if i := slices.IndexFunc(a.Grants, func(g Grant) bool { return g.ID == id && g.Ended == 0 }); i >= 0 {
		return &a.Grants[i]
	}
	return nil
}

// Add adds a grant, which first pays what is owed. It reports false, and changes nothing, if the total would exceed MaxTotal.
func (a *Account) Add(g Grant) bool {
	units := g.Amount
	if g.Amount, g.Left = 0, 0; !a.Raise(&g, units) {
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
	a.Granted, a.Owed = a.Granted+units, a.Owed-paid
	g.Amount, g.Left = g.Amount+units, g.Left+units-paid
	return true
}

func (a *Account) sort() {
	slices.SortStableFunc(a.Grants, func(x, y Grant) int { return cmp.Compare(x.end(), y.end()) })
}

// SetExpiry changes when one of the account's grants expires. g is invalid afterwards.
func (a *Account) SetExpiry(g *Grant, at int64) {
	g.ExpiresAt = at
	a.sort()
}

// Withdraw takes units from the open grants, and what they lack is owed. It begins with the grant that is spent last, so it does not
// matter which costs have been reported yet. It reports false, and changes nothing, if a total could exceed MaxTotal.
func (a *Account) Withdraw(units int64) bool {
	if units-a.Left() > MaxTotal-a.Granted-a.Owed {
		return false
	}
	a.Era++
	a.Withdrawn += units
	for i := range slices.Backward(a.Grants) {
		if g := &a.Grants[i]; g.Ended == 0 {
			units -= g.take(units)
		}
	}
	a.Owed += units
	return true
}

// Expire ends the grants whose time has come.
func (a *Account) Expire(now int64) {
	a.endIf(false, func(g *Grant) bool { return g.end() <= now })
}

// Revoke ends a grant, and reports whether it was open.
func (a *Account) Revoke(id GrantID) bool {
	return a.endIf(true, func(g *Grant) bool { return g.ID == id })
}

// Clear revokes all grants.
func (a *Account) Clear() { a.endIf(true, func(*Grant) bool { return true }) }

func (a *Account) endIf(revoked bool, ends func(*Grant) bool) (found bool) {
	for i := range a.Grants {
		if g := &a.Grants[i]; g.Ended == 0 && ends(g) {
			a.Era++
			g.Ended, g.Revoked, found = a.Era, revoked, true
		}
	}
	return found
}

// Spend books a cost on the grants that had not ended in the given era. What they do not cover is owed.
func (a *Account) Spend(units int64, era uint64) { a.Spent += a.charge(units, era) }

// Lose is like Spend, for units that a lost node may or may not have spent.
func (a *Account) Lose(units int64, era uint64) { a.InDoubt += a.charge(units, era) }

// charge returns how many units it has booked. It drops those that would bring a total above MaxTotal.
func (a *Account) charge(units int64, era uint64) int64 {
	covered := a.take(units, era)
	owed := max(min(units-covered, MaxTotal-a.Granted-a.Owed), 0)
	a.Owed += owed
	return covered + owed
}

// take removes up to units from the grants that had not ended in the era, and returns how many it has found. The grants that were
// added in later eras come last.
func (a *Account) take(units int64, era uint64) (taken int64) {
	for _, first := range [...]bool{true, false} {
		for i := range a.Grants {
			g := &a.Grants[i]
			early := a.InOrder && g.Added <= era || !a.InOrder && g.Ended != 0
			if early == first && (g.Ended == 0 || g.Ended > era) {
				taken += g.take(units - taken)
			}
		}
	}
	return taken
}

func (g *Grant) take(units int64) (taken int64) {
	taken = min(units, g.Left)
	g.Left -= taken
	return taken
}

// Finish removes and returns the grants that can take no further cost. oldest is the earliest era that a cost may still name.
func (a *Account) Finish(oldest uint64) (finished []Grant) {
	excess := len(a.Grants) - maxKept
	if a.InOrder {
		excess -= MaxOpen - MaxGrants // pools take no room from the ended grants
	}
	a.Grants = slices.DeleteFunc(a.Grants, func(g Grant) bool {
		if g.Left > 0 && (g.Ended == 0 || g.Ended > oldest && excess <= 0) {
			return false
		}
		if finished, excess = append(finished, g), excess-1; g.Revoked {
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

// Statement returns the account's figures with the open holds, and with the units of nodes that may still report. Both count
// only as far as grants cover them.
func (a *Account) Statement(held, inDoubt []Claim) Statement {
	rest := a.Clone()
	s := Statement{Granted: a.Granted, Owed: a.Owed, Spent: a.Spent, InDoubt: a.InDoubt, Grants: a.Open()}
	for _, c := range inDoubt {
		s.InDoubt += rest.take(c.Units, c.Era)
	}
	for _, c := range held {
		s.Held += rest.take(c.Units, c.Era)
	}
	rest.Finish(rest.Era)
	s.Expired, s.Withdrawn, s.Remaining = rest.Expired, rest.Withdrawn, rest.Left()
	return s
}
