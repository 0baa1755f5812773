package quota

import (
	"sluice/limiter/balance"
	"sluice/limiter/internal/rule"
)

// Outcome is the result of a BalanceChange or a HoldChange. The texts cross the wire between nodes.
type Outcome string

// These outcomes must be committed.
const (
	Done     Outcome = ""
	Repeated Outcome = "repeated" // an earlier command has done the same
	// Short means that a hold has not got its units, or that a balance was not deleted because it is not empty. The nodes now report
	// and return what they have, so another attempt may succeed.
	Short Outcome = "short"
)

// These outcomes are refusals. The caller must discard what the command has written.
const (
	Invalid         Outcome = "invalid_command"
	NotFound        Outcome = "not_found"
	ReferenceReused Outcome = "reference_reused" // the reference names a grant with another amount or expiry
	AlreadyExpired  Outcome = "grant_expired"    // a new grant's expiry has passed
	TooManyGrants   Outcome = "grant_limit"      // the balance has balance.MaxGrants open grants
	TooMuch         Outcome = "grant_too_large"  // the total would exceed balance.MaxTotal
	NoRoom          Outcome = "balance_limit"    // the tenant has as many balances, entries and holds as it may
	HoldSettled     Outcome = "hold_settled"
	HoldExpired     Outcome = "hold_expired"
)

// Refused reports whether o is a refusal.
func (o Outcome) Refused() bool { return o != Done && o != Repeated && o != Short }

// BalanceChange is a command for one balance. At most one of Create, Grant, Revoke, Clear and Delete may be set. Any command also
// ends the grants that are due and brings the refill.
type BalanceChange struct {
	Name BalanceName `cbor:"1,keyasint"`
	// Dates are the present period of the balance's Refill, or of the new one.
	Dates *RefillDates `cbor:"2,keyasint,omitempty"`
	// Refill and LowAt replace the balance's settings, unless they are nil. Create leaves an existing balance as it is.
	Refill *Refill `cbor:"3,keyasint,omitzero"`
	LowAt  *int64  `cbor:"4,keyasint,omitzero"`

	Create bool             `cbor:"5,keyasint,omitempty"`
	Grant  *NewGrant        `cbor:"6,keyasint,omitempty"`
	Revoke *balance.GrantID `cbor:"7,keyasint,omitempty"`
	Clear  bool             `cbor:"8,keyasint,omitempty"`
	Delete bool             `cbor:"9,keyasint,omitempty"`
}

// NewGrant asks for a grant. A balance takes each Reference once.
type NewGrant struct {
	Reference string `cbor:"1,keyasint"`
	Amount    int64  `cbor:"2,keyasint"`
	ExpiresAt int64  `cbor:"3,keyasint,omitempty"` // 0 means never
}

func (c *BalanceChange) valid() bool {
	g, f := c.Grant, c.Refill
	return c.Name.Organization != "" && c.Name.Policy != "" && (c.LowAt == nil || *c.LowAt >= NeverLow) &&
		(g == nil || g.Amount > 0 && g.Reference != "" && len(g.Reference) <= MaxReference) &&
		(f == nil || *f == Refill{} || f.Amount > 0 && rule.ValidWindow(f.Window))
}

// ChangeBalance applies a command. room is how many balances, entries and holds the organization may have together.
func (s *Rules) ChangeBalance(c *BalanceChange, room int64) (outcome Outcome) {
	if !c.valid() {
		return Invalid
	}
	id, number := c.Name.ID(), s.book.next() // the counter also tells which of two nodes' views is newer
	r := s.openWindowless(id, c.Dates)
	switch {
	case r == nil && !c.Create:
		return NotFound
	case r == nil && s.stored(id[:]) >= room:
		return NoRoom
	case r == nil:
		r = &Record{Since: number, Balance: &Balance{Name: c.Name, CreatedAt: s.book.Time, First: number, LowAt: NeverLow}}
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
		r.Short, outcome = number, Short
	}
	if outcome == Done && c.LowAt != nil {
		r.Balance.LowAt = *c.LowAt
	}
	if outcome == Done && c.Refill != nil {
		r.Balance.Refill = *c.Refill
		s.refill(id, r.Balance, c.Dates)
	}
	s.saveWindowless(id, r)
	return outcome
}

func (s *Rules) grant(id ID, b *Balance, c *NewGrant, room int64) Outcome {
	g := balance.Grant{ID: GrantIDOf(id, c.Reference), Reference: c.Reference, Amount: c.Amount, CreatedAt: s.book.Time, ExpiresAt: c.ExpiresAt}
	switch first := read[Entry](s, GrantKey(id, g.ID)); {
	case b.Has(first) && (first.Amount != g.Amount || first.Grant.ExpiresAt != g.ExpiresAt):
		return ReferenceReused
	case b.Has(first) && !s.off.Lacks(ReferenceOnce):
		return Repeated
	case g.ExpiresAt != 0 && g.ExpiresAt <= s.book.Time:
		return AlreadyExpired
	case len(b.Account.Open()) >= balance.MaxGrants:
		return TooManyGrants
	case s.stored(id[:]) >= room:
		return NoRoom
	case !b.Account.Add(g):
		return TooMuch
	}
	s.addEntry(id, Entry{Kind: EntryGranted, Amount: g.Amount, Grant: g})
	return Done
}

func (s *Rules) revoke(id ID, b *Balance, grant balance.GrantID) Outcome {
	switch {
	case b.Account.Revoke(grant):
		return Done
	case b.Has(read[Entry](s, GrantKey(id, grant))):
		return Repeated
	}
	return NotFound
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

func (s *Rules) stored(id []byte) int64 { return read[Tenant](s, storedKey(id)).Records }

// putCounted stores a value that counts against its tenant's room.
func (s *Rules) putCounted(key, value []byte) {
	if s.store.Get(key) == nil {
		s.count(storedKey(key[1:]), 1)
	}
	s.put(key, value)
}

func (s *Rules) deleteCounted(key []byte) {
	if s.store.Get(key) != nil {
		s.count(storedKey(key[1:]), -1)
		s.store.Delete(key)
	}
}
