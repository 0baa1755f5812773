package quota

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota/balance"
)

// Outcome is the result of a BalanceChange or a HoldChange. The texts cross the wire between nodes.
type Outcome string

// These outcomes must be committed.
const (
	Done     Outcome = ""
	Repeated Outcome = "repeated" // an earlier command has done the same
	// Short means that a hold has not got its units, or that a balance was not deleted because it is not empty. The nodes now report
	// and return what they have, so another attempt may succeed. From DatesLevel on, it can also mean that the command's dates do not
	// fit the log's time. The command has moved that time, so its proposer can compute them again. The same holds for an outdated [Refund].
	Short Outcome = "short"
	// NotEmpty takes the place of Short for a balance that is not empty, from NoticesLevel on.
	NotEmpty Outcome = "not_empty"
)

// These outcomes are refusals. The caller must discard what the command has written.
const (
	Invalid         Outcome = "invalid_command"
	NotFound        Outcome = "not_found"
	ReferenceReused Outcome = "reference_reused" // the reference names a grant with another amount or expiry
	AlreadyExpired  Outcome = "grant_expired"    // a new grant's expiry has passed
	TooManyGrants   Outcome = "grant_limit"      // the balance has no room for another open grant
	TooMuch         Outcome = "grant_too_large"  // the total would exceed balance.MaxTotal
	NoRoom          Outcome = "balance_limit"    // the tenant has as many balances, entries and holds as it may
	Irrevocable     Outcome = "irrevocable"      // a negative grant cannot be revoked
	Stale           Outcome = "stale"            // below DatesLevel, the refill is no longer what a RefillChange has assumed
	HoldSettled     Outcome = "hold_settled"
	HoldExpired     Outcome = "hold_expired"
)

// Refused reports whether o is a refusal.
func (o Outcome) Refused() bool { return o != Done && o != Repeated && o != Short && o != NotEmpty }

// BalanceChange is a command for one balance. At most one of Create, Grant, Revoke, Clear and Delete may be set. Any command also
// ends the grants that are due and brings the refill.
type BalanceChange struct {
	Name BalanceName `cbor:"1,keyasint"`
	// Dates are the present period of the balance's refill, or of the field Refill if that is set.
	Dates *RefillDates `cbor:"2,keyasint,omitempty"`
	// Refill and LowAt replace the balance's settings, unless they are nil. Create leaves an existing balance as it is.
	Refill *Refill `cbor:"3,keyasint,omitzero"`
	LowAt  *int64  `cbor:"4,keyasint,omitzero"`
	// NewRefill takes the place of Refill from TermsLevel on. Unlike Refill, it also changes the running period.
	NewRefill *RefillChange `cbor:"90,keyasint,omitempty"`
	// Now is the proposer's clock, or 0. See [Book.Lags].
	Now int64 `cbor:"140,keyasint,omitempty"`

	Create bool             `cbor:"5,keyasint,omitempty"`
	Grant  *NewGrant        `cbor:"6,keyasint,omitempty"`
	Revoke *balance.GrantID `cbor:"7,keyasint,omitempty"`
	Clear  bool             `cbor:"8,keyasint,omitempty"`
	Delete bool             `cbor:"9,keyasint,omitempty"`
}

// NewGrant asks for a grant. A balance takes each Reference once. From TermsLevel on, a negative Amount withdraws units.
type NewGrant struct {
	Reference string `cbor:"1,keyasint"`
	Amount    int64  `cbor:"2,keyasint"`
	ExpiresAt int64  `cbor:"3,keyasint,omitempty"` // 0 means never
	// Refund requires a negative Amount, and RefundLevel.
	Refund *Refund `cbor:"160,keyasint,omitempty"`
}

func (g *NewGrant) valid() bool {
	if g.Reference == "" || len(g.Reference) > MaxReference {
		return false
	}
	withdraws := g.Amount < 0 && g.Amount >= -balance.MaxTotal && g.ExpiresAt == 0
	if g.Refund != nil {
		return withdraws && g.Refund.Lapsed >= 0 && g.Refund.Lapsed <= -g.Amount
	}
	return g.Amount > 0 || withdraws
}

func (f Refill) valid() bool {
	if f == (Refill{}) {
		return true
	}
	return f.Amount > 0 && rule.ValidWindow(f.Window) && f.Month >= 0 && f.Month <= 12
}

func (c *BalanceChange) valid() bool {
	switch {
	case c.Name.Organization == "" || c.Name.Policy == "",
		c.LowAt != nil && *c.LowAt < NeverLow,
		c.Grant != nil && !c.Grant.valid(),
		c.Refill != nil && !c.Refill.valid(),
		c.NewRefill != nil && !c.NewRefill.New.valid():
		return false
	}
	return true
}

// Level returns RefundLevel or TermsLevel if the command needs it, and otherwise 0.
func (c *BalanceChange) Level() uint64 {
	if c.Grant != nil && c.Grant.Refund != nil {
		return RefundLevel
	}
	withdraws := c.Grant != nil && c.Grant.Amount < 0
	if c.NewRefill != nil || withdraws {
		return TermsLevel
	}
	return 0
}

// ChangeBalance applies a command. room is how many balances, entries and holds the organization may have together.
func (s *Rules) ChangeBalance(c *BalanceChange, room int64) Outcome {
	if !c.valid() || c.Level() > s.level {
		return Invalid
	}
	id := c.Name.ID()
	number := s.book.next() // the counter also tells which of two nodes' views is newer
	if s.isOutdated(id, c) {
		return Short
	}
	r := s.openWindowless(id, c.Dates)
	outcome := Done
	switch {
	case r == nil && !c.Create:
		return NotFound
	case r == nil && s.stored(id[:]) >= room:
		return NoRoom
	case r == nil:
		r = &Record{Since: number, Balance: &Balance{Name: c.Name, CreatedAt: s.book.Time, First: number, LowAt: NeverLow}}
		r.Balance.Account.InOrder = s.keepsTerms()
		s.countRecords(id, 1)
		s.putCounted(ListKey(id), Encode(c.Name))
	case c.Create:
		outcome = Repeated
	case c.Grant != nil:
		outcome = s.grant(id, r.Balance, c.Grant, room)
	case c.Revoke != nil:
		outcome = s.revoke(id, r.Balance, *c.Revoke)
	case c.Clear:
		r.Balance.Account.Clear()
	case c.Delete && r.Balance.Account.Left() == 0 && len(r.Holds) == 0:
		s.deleteBalance(id)
		return Done
	case c.Delete:
		// The nodes may have spent the rest without reporting it yet. After a recall, the next attempt knows.
		r.Short = number
		outcome = NotEmpty
		if s.level < NoticesLevel {
			outcome = Short
		}
	}

	// The settings change only if all that came before is Done.
	if outcome == Done && c.NewRefill != nil {
		outcome = s.changeRefill(id, r.Balance, c.NewRefill)
	}
	if outcome == Done && c.LowAt != nil {
		r.Balance.LowAt = *c.LowAt
	}
	if outcome == Done && c.Refill != nil {
		r.Balance.Refill = *c.Refill
		r.Balance.CatchesUp = false
		s.refill(id, r.Balance, c.Dates, false)
	}
	s.saveWindowless(id, r)
	return outcome
}

// grant adds units to a balance, or withdraws them if the amount is negative. room is as for ChangeBalance.
func (s *Rules) grant(id ID, b *Balance, c *NewGrant, room int64) Outcome {
	g := balance.Grant{
		ID: GrantIDOf(id, c.Reference), Reference: c.Reference, Amount: c.Amount, CreatedAt: s.book.Time, ExpiresAt: c.ExpiresAt,
	}
	// The reference is checked first. So a retried payment is neither granted twice, nor refused for what has happened since.
	first := read[Entry](s, GrantKey(id, g.ID))
	if b.Has(first) {
		if !s.repeats(c, &first.Grant) {
			return ReferenceReused
		}
		if s.off.Keeps(ReferenceOnce) {
			return Repeated
		}
	}
	if g.ExpiresAt != 0 && g.ExpiresAt <= s.book.Time {
		return AlreadyExpired
	}
	a := &b.Account
	if c.Refund != nil && !c.Refund.fits(a) {
		return Short
	}
	pooled := g.Amount > 0 && len(a.Open()) >= balance.MaxGrants
	if pooled {
		canPool := s.keepsTerms() && a.CanPool(g.ExpiresAt)
		if !canPool {
			return TooManyGrants
		}
	}
	if s.stored(id[:]) >= room {
		return NoRoom
	}

	var fits bool
	e := Entry{Kind: EntryGranted, Amount: g.Amount, Grant: g}
	switch {
	case g.Amount < 0:
		e, fits = c.Withdraw(a, g)
		if s.level < TakenFromLevel {
			e.TakenFrom = nil
		}
	case pooled:
		fits = a.AddToPool(&e.Grant) // only the entry remembers this grant and its pool
	default:
		fits = a.Add(g)
	}
	if !fits {
		return TooMuch
	}
	s.addEntry(id, e)
	return Done
}

// takenFrom returns [Entry.TakenFrom] for an account's grants before and after a withdrawal.
func takenFrom(before, after []balance.Grant) *[]balance.Grant {
	var taken []balance.Grant
	for i, g := range slices.Backward(before) {
		if units := g.Left - after[i].Left; units > 0 {
			taken = append(taken, balance.Grant{ID: g.ID, Reference: g.Reference, Amount: units})
		}
	}
	if taken == nil {
		return nil
	}
	return &taken
}

// repeats reports whether c asks again for the grant first, which has the same reference.
func (s *Rules) repeats(c *NewGrant, first *balance.Grant) bool {
	if c.Amount != first.Amount {
		return false
	}
	bothExpire := c.ExpiresAt != 0 && first.ExpiresAt != 0
	if bothExpire && s.keepsTerms() {
		return true // a retry may have computed its expiry from a later time
	}
	return c.ExpiresAt == first.ExpiresAt
}

// revoke ends a grant. The outcome is Repeated if the grant has ended before, or is used up.
func (s *Rules) revoke(id ID, b *Balance, grant balance.GrantID) Outcome {
	e := read[Entry](s, GrantKey(id, grant))
	wasOpen := b.Account.Revoke(grant)
	switch {
	case wasOpen:
		return Done
	case !b.Has(e):
		return NotFound
	case e.Grant.Amount < 0:
		return Irrevocable
	}
	wasInPool := b.Account.RevokeInPool(&e.Grant)
	if !wasInPool {
		return Repeated
	}
	s.put(GrantKey(id, grant), Encode(e)) // now marked as revoked, so a retry takes no other grant's units from the pool
	return Done
}

// deleteBalance deletes a balance if it exists. Its entries may be many, so the leader deletes them later.
func (s *Rules) deleteBalance(id ID) {
	r := read[Record](s, RecordKey(id))
	if r.Balance == nil {
		return
	}
	for _, a := range r.Allowances {
		s.book.countAllowance(a.Holder, a.Out, 0)
	}
	s.store.Delete(RecordKey(id))
	s.deleteCounted(ListKey(id))
	s.countRecords(id, -1)
}

// tenantBytes is the length of the tenant's hash, with which every ID and HoldID begins.
const tenantBytes = 8

// storedKey returns the key that counts the balances, entries and holds of a tenant. id begins with the tenant's hash.
func storedKey(id []byte) []byte { return append([]byte{StoredPrefix}, id[:tenantBytes]...) }

// stored returns how many balances, entries and holds a tenant has. id is as for storedKey.
func (s *Rules) stored(id []byte) int64 { return read[Tenant](s, storedKey(id)).Records }

// putCounted stores a value that counts against its tenant's room.
func (s *Rules) putCounted(key, value []byte) {
	if s.store.Get(key) == nil {
		s.count(storedKey(key[1:]), 1)
	}
	s.put(key, value)
}

// deleteCounted deletes a value that putCounted has stored, if it still exists.
func (s *Rules) deleteCounted(key []byte) {
	if s.store.Get(key) != nil {
		s.count(storedKey(key[1:]), -1)
		s.store.Delete(key)
	}
}
