package quota

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota/balance"
)

// The values of BalanceName.By.
const (
	ByOrganization = "organization"
	ByOwner        = "owner"
	ByKey          = "key"
	ByCheck        = "check"
)

// MaxReference is the longest reference of a grant, in bytes.
const MaxReference = 255

// BalanceName says whose balance it is, and which policy spends it.
type BalanceName struct {
	Organization string `cbor:"1,keyasint"`
	Policy       string `cbor:"2,keyasint"`
	By           string `cbor:"3,keyasint"`
	// Subject is the owner, the key's ID or the check key. It is "" for ByOrganization.
	Subject string `cbor:"4,keyasint,omitempty"`
}

// ID returns the balance's ID. It allocates only for subjects of several hundred bytes.
func (n BalanceName) ID() ID {
	subject := make([]byte, 0, 288)
	subject = append(subject, n.By...)
	subject = append(subject, 0)
	subject = append(subject, n.Subject...)
	return rule.NewQuotaID(n.Organization, n.Policy, rule.Rule{Algorithm: BalanceAlgorithm}, subject)
}

// SubjectField returns the API's name for Subject, or "" if there is none.
func (n BalanceName) SubjectField() string {
	return map[string]string{ByOwner: "owner", ByKey: "key_id", ByCheck: "key"}[n.By]
}

// Balance is the part of a Record that only balances have.
type Balance struct {
	Name      BalanceName `cbor:"1,keyasint"`
	CreatedAt int64       `cbor:"2,keyasint,omitempty"`
	// First is the Book's counter at the creation. Entries with lower numbers belong to a deleted balance with the same name.
	First   uint64          `cbor:"3,keyasint,omitempty"`
	Account balance.Account `cbor:"4,keyasint"`
	Refill  Refill          `cbor:"5,keyasint,omitzero"`
	// RefilledUntil is when the last refill expires. The next one is due then.
	RefilledUntil int64 `cbor:"6,keyasint,omitempty"`
	// LowAt is the amount at or below which the balance is low, or NeverLow. Above is true if it had more at its last change.
	LowAt int64 `cbor:"7,keyasint,omitempty"`
	Above bool  `cbor:"8,keyasint,omitempty"`
	// Restored has Account.Granted and Account.Era as they were in the backup that the balance came from. It is nil without a restore.
	Restored *balance.Claim `cbor:"9,keyasint,omitempty"`
	// Last describes the last refill, if Refill and RefilledUntil no longer do.
	Last LastRefill `cbor:"90,keyasint,omitzero"`
	// Warned is Account.Granted at the last Low.
	Warned int64 `cbor:"91,keyasint,omitempty"`
	// ReservesByEra is true if holds and allowances reserve only what their ended grants do not cover. The first change at
	// AdvancesLevel sets it, so that nodes and the log agree on what is free.
	ReservesByEra bool `cbor:"100,keyasint,omitempty"`
	// Next is the period that contains RefilledUntil, unless it is outdated or zero. See [Balance.LacksNextRefill].
	Next RefillDates `cbor:"110,keyasint,omitzero"`
	// CatchesUp is true if Refill has been in force since before RefilledUntil, so that every period from then on is due. It is
	// false until the first command at DatesLevel.
	CatchesUp bool `cbor:"140,keyasint,omitempty"`
}

// NeverLow is the Balance.LowAt of a balance that causes no notices.
const NeverLow = -1

// GrantIDOf returns the ID of a balance's grant with this reference.
func GrantIDOf(id ID, reference string) balance.GrantID {
	sum := sha256.Sum256(append(id[:], reference...))
	return balance.GrantID(sum[:])
}

// Entry is a line in a balance's history. Single costs have no entries.
type Entry struct {
	Number uint64        `cbor:"1,keyasint"` // the Book's counter
	At     int64         `cbor:"2,keyasint"`
	Kind   string        `cbor:"3,keyasint"`
	Amount int64         `cbor:"4,keyasint"`
	Grant  balance.Grant `cbor:"5,keyasint,omitzero"` // zero for EntryInDoubt
	// TakenFrom has the grants that a negative grant has taken from, in that order. Each Amount is what was taken. It is nil if there
	// were no such grants, and below TakenFromLevel.
	TakenFrom *[]balance.Grant `cbor:"120,keyasint,omitempty"`
	Refund    *Refund          `cbor:"160,keyasint,omitempty"`
}

// The kinds of entries. A grant has one entry when it is added, and one when it can take no further cost.
const (
	EntryGranted   = "granted"
	EntryRefilled  = "refilled"
	EntryUsedUp    = "used_up"   // Amount is the whole grant
	EntryExpired   = "expired"   // Amount is what was left
	EntryWithdrawn = "withdrawn" // Amount is what was left, or what a negative grant has taken
	EntryInDoubt   = "in_doubt"  // Amount is the rest of a lost allowance
)

// EntriesOf returns the key prefix of a balance's entries.
func EntriesOf(id ID) []byte { return append([]byte{EntryPrefix}, id[:]...) }

// EntryKey returns the key of an entry. The newest entry sorts first.
func EntryKey(id ID, number uint64) []byte {
	return binary.BigEndian.AppendUint64(EntriesOf(id), ^number)
}

// GrantKey returns the key of a copy of the entry that has added a grant.
func GrantKey(id ID, grant balance.GrantID) []byte {
	return slices.Concat([]byte{GrantPrefix}, id[:], grant[:])
}

// ListKey returns a balance's key in the list of balances.
func ListKey(id ID) []byte { return append([]byte{ListPrefix}, id[:]...) }

// ListOf returns the prefix of the ListKeys of an organization's balances.
func ListOf(organization string) []byte {
	return ListKey(BalanceName{Organization: organization}.ID())[:1+tenantBytes]
}

// Has reports whether an entry belongs to b, which may be nil.
func (b *Balance) Has(e *Entry) bool { return b != nil && e.Number > b.First }

// addEntry numbers and dates an entry, and adds it to a balance's history.
func (s *Rules) addEntry(id ID, e Entry) {
	e.Number = s.book.next()
	e.At = s.book.Time
	s.putCounted(EntryKey(id, e.Number), Encode(e))
	if e.Kind == EntryGranted || e.Grant.Amount < 0 {
		// A retry finds its reference in this copy, even after the grant is used up. So no payment counts twice.
		s.putCounted(GrantKey(id, e.Grant.ID), Encode(e))
	}
}

// finishGrants moves the grants into the history that no allowance or hold can use any more.
func (s *Rules) finishGrants(id ID, r *Record) {
	// An ended grant stays while units that were set aside before its end may still be spent. Otherwise their cost would take
	// other credits, or become a debt.
	oldest := r.Era()
	for _, h := range r.Holds {
		oldest = min(oldest, h.Era)
	}
	for _, a := range r.Allowances {
		if a.Out > 0 {
			oldest = min(oldest, a.Era)
		}
		if a.SpansEras() {
			oldest = min(oldest, a.previousEra())
		}
	}
	for _, g := range r.Balance.Account.Finish(oldest) {
		switch {
		case g.Left == 0:
			s.addEntry(id, Entry{Kind: EntryUsedUp, Amount: g.Amount, Grant: g})
		case g.Revoked:
			s.noteWithdrawn(r.Balance, &g)
			s.addEntry(id, Entry{Kind: EntryWithdrawn, Amount: g.Left, Grant: g})
		default:
			s.addEntry(id, Entry{Kind: EntryExpired, Amount: g.Left, Grant: g})
		}
	}
}

// AccountAt returns a copy of the account, with the expiries and the refill that a command at this time would bring. The state
// machine must not call it.
func (b *Balance) AccountAt(now int64) *balance.Account { return &b.copyAt(now, false).Account }

// copyAt is like AccountAt, for the whole balance. awaitsCosts is the result of Record.awaitsCosts. It does not change what is left.
func (b *Balance) copyAt(now int64, awaitsCosts bool) *Balance {
	later := *b
	later.Account = b.Account.Clone()
	later.advance(now, b.Refill.Dates(now), awaitsCosts)
	return &later
}

// copyBalance returns a copy of a balance's record whose account and allowances can be changed.
func (r *Record) copyBalance() *Record {
	c := *r
	c.Allowances = slices.Clone(r.Allowances)
	c.Balance = new(*r.Balance)
	c.Balance.Account = r.Balance.Account.Clone()
	return &c
}

// BalanceStatement returns the figures of a balance at a time. views has the counts that nodes have not reported yet, and may be
// empty. complete is false if a node that has units of the balance has no view. r.Balance must be set.
func (r *Record) BalanceStatement(book *Book, now int64, views []View) (s balance.Statement, complete bool) {
	now = max(now, book.Time)
	r = r.copyBalance()
	r.RefillForRenewals(book, now)
	r.Balance = r.Balance.copyAt(now, r.awaitsCosts())
	account := &r.Balance.Account
	held := slices.Clone(r.Holds)
	var inDoubt []balance.Claim
	complete = true
	for _, a := range r.Allowances {
		h := book.find(a.Holder)
		i := slices.IndexFunc(views, func(v View) bool { return h != nil && v.Node == h.Node && v.File == h.File })
		switch {
		case book.IsLost(a.Holder): // as the balance's next change will book it
			account.Lose(a.Out, a.lastEra())
		case i < 0:
			if a.Out != 0 {
				complete = false
			}
			if book.lapsed(a.Holder) {
				inDoubt = append(inDoubt, balance.Claim{Units: a.Out, Era: a.lastEra()})
			}
		case views[i].Allowance == a.ID: // the totals of another allowance would be charged twice
			r.renewBalance(&a, views[i].Renewal)
			r.countView(&a, &views[i])
			held = append(held, balance.Claim{Units: views[i].Held, Era: a.Era})
		}
	}
	return account.Statement(held, inDoubt), complete
}

// Newest returns the view whose node has applied the most of the log. It needs at least one view.
func Newest(views []View) View {
	return slices.MaxFunc(views, func(a, b View) int { return a.Book.compare(&b.Book) })
}
