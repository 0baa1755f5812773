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
	// MaxGrants is the most grants that can be open at once. A refill comes on top of them.
	MaxGrants = 32
	// maxKept bounds the open and the ended grants together. A silent node would otherwise keep every expired refill in the account.
	maxKept = 2 * MaxGrants
)

// Account holds a balance's grants and totals. The zero value is empty.
type Account struct {
	// Grants are those that can still take a cost, the earliest expiry first.
	Grants []Grant `cbor:"1,keyasint,omitempty"`
	// Era counts the grants that have ended. Costs are reported late, so each names the era in which its units were set aside.
	Era     uint64 `cbor:"2,keyasint,omitempty"`
	Granted int64  `cbor:"3,keyasint,omitempty"`
	// Owed is what no grant has covered. The next grant pays it.
	Owed    int64 `cbor:"4,keyasint,omitempty"`
	Spent   int64 `cbor:"5,keyasint,omitempty"`
	InDoubt int64 `cbor:"6,keyasint,omitempty"`
	// Expired and Withdrawn are what was left of the grants that are no longer in Grants.
	Expired   int64 `cbor:"7,keyasint,omitempty"`
	Withdrawn int64 `cbor:"8,keyasint,omitempty"`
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

// Add adds a grant, which first pays what is owed. It reports false, and changes nothing, if the total would exceed MaxTotal.
func (a *Account) Add(g Grant) bool {
	if g.Amount > MaxTotal-a.Granted {
		return false
	}
	paid := min(a.Owed, g.Amount)
	a.Granted, a.Owed, g.Left = a.Granted+g.Amount, a.Owed-paid, g.Amount-paid
	a.Grants = append(a.Grants, g)
	slices.SortStableFunc(a.Grants, func(x, y Grant) int { return cmp.Compare(x.end(), y.end()) })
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

// take removes up to units from the grants that had not ended in the era, and returns how many it has found. The grants that have
// ended since then come first, because nothing else can use them.
func (a *Account) take(units int64, era uint64) (taken int64) {
	for _, open := range [...]bool{false, true} {
		for i := range a.Grants {
			if g := &a.Grants[i]; open && g.Ended == 0 || !open && g.Ended > era {
				part := min(units-taken, g.Left)
				g.Left, taken = g.Left-part, taken+part
			}
		}
	}
	return taken
}

// Finish removes and returns the grants that can take no further cost. oldest is the earliest era that a cost may still name.
func (a *Account) Finish(oldest uint64) (finished []Grant) {
	excess := len(a.Grants) - maxKept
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
