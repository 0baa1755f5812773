package quota

import (
	"encoding/binary"
	"slices"

	"sluice/limiter/balance"
	"sluice/limiter/internal/rule"
)

const (
	// MaxTTL is the longest that a hold lasts without a renewal, in milliseconds.
	MaxTTL = rule.DayMillis
	// keepHold is how long an ended hold is remembered, in milliseconds.
	keepHold = 3600 * 1000
)

// HoldID names a Hold. It begins with the hash of its organization, like an ID.
type HoldID [24]byte

// NewHoldID returns an ID for a new hold of an organization.
func NewHoldID(organization string, random [16]byte) HoldID {
	return HoldID(append(ListOf(organization)[1:], random[:]...))
}

// Hold sets units of quotas, balances and slots aside through the log, so that any node can settle it.
type Hold struct {
	Organization string `cbor:"1,keyasint"`
	// At is the time from which the proposer computed the dates of Parts. An ended hold has no Parts.
	At    int64      `cbor:"2,keyasint,omitempty"`
	Parts []HoldPart `cbor:"3,keyasint,omitempty"`
	// ExpiryCost is charged if the hold expires.
	ExpiryCost int64 `cbor:"4,keyasint,omitempty"`
	// Note is for the caller, and means nothing here.
	Note []byte `cbor:"5,keyasint,omitempty"`

	// The state machine sets the other fields. End is Done while the hold is open, and then HoldSettled or HoldExpired.
	ExpiresAt int64   `cbor:"6,keyasint,omitempty"`
	End       Outcome `cbor:"7,keyasint,omitempty"`
	EndedAt   int64   `cbor:"8,keyasint,omitempty"`
	Cost      int64   `cbor:"9,keyasint,omitempty"`
}

// HoldPart is what a hold takes of one record: Item.Need units.
type HoldPart struct {
	Item Item `cbor:"1,keyasint"`
	// Era is the balance's era when the units were set aside.
	Era uint64 `cbor:"2,keyasint,omitempty"`
	// Least is a fixed price, which a settlement can raise but not lower. It is at most Item.Need, and requires level 6.
	Least int64 `cbor:"9,keyasint,omitempty"`
}

// SettledCost returns what a settlement with this cost charges a part with this Least. A cost of 0 releases the hold.
func SettledCost(cost, least int64) int64 {
	if cost == 0 {
		return 0
	}
	return max(cost, least)
}

// HoldKey returns the key of a Hold.
func HoldKey(id HoldID) []byte { return append([]byte{HoldPrefix}, id[:]...) }

// due returns when the hold expires, or when it may be forgotten if it has ended.
func (h *Hold) due() int64 {
	if h.End != Done {
		return h.EndedAt + keepHold
	}
	return h.ExpiresAt
}

func dueKey(due int64, id HoldID) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{DuePrefix}, uint64(due)), id[:]...)
}

// DuePrefixes returns key prefixes that cover the holds that are due between two times. For a short interval they are narrow, so that
// a scan need not step over the many keys that settlements have deleted.
func DuePrefixes(from, until int64) (prefixes [][]byte) {
	if from > until || until-from > 10_000 {
		return [][]byte{{DuePrefix}}
	}
	for at := from &^ 0xff; at <= until; at += 0x100 {
		prefixes = append(prefixes, dueKey(at, HoldID{})[:8]) // without the last byte of the time
	}
	return prefixes
}

// ParseDueKey reads a key that begins with DuePrefix.
func ParseDueKey(key []byte) (due int64, id HoldID) {
	return int64(binary.BigEndian.Uint64(key[1:])), HoldID(key[9:])
}

// HoldChange is a command for one hold. It opens the hold if Open is set, renews it if only TTL is set, and otherwise settles it.
type HoldChange struct {
	ID           HoldID `cbor:"1,keyasint"`
	Organization string `cbor:"2,keyasint"`
	Open         *Hold  `cbor:"3,keyasint,omitempty"`
	// TTL is the time from now to the expiry, in milliseconds. A renewal never shortens a hold.
	TTL int64 `cbor:"4,keyasint,omitempty"`
	// Cost is charged to each of the hold's quotas and balances, even if it is above what they hold.
	Cost int64 `cbor:"5,keyasint,omitempty"`
}

func (c *HoldChange) valid() bool {
	if h := c.Open; h != nil {
		for i := range h.Parts {
			it := &h.Parts[i].Item
			if !it.valid() || it.Need < max(h.Parts[i].Least, 1) ||
				slices.ContainsFunc(h.Parts[:i], func(p HoldPart) bool { return p.Item.Quota == it.Quota }) {
				return false
			}
		}
		if len(h.Parts) > MaxItems || c.TTL == 0 || h.ExpiryCost < 0 || h.ExpiryCost > rule.MaxCost {
			return false
		}
	}
	return c.Organization != "" && c.TTL >= 0 && c.TTL <= MaxTTL && c.Cost >= 0 && c.Cost <= rule.MaxCost
}

// ChangeHold applies a command, and returns the hold's expiry. room is as for ChangeBalance.
func (s *Rules) ChangeHold(c *HoldChange, room int64) (outcome Outcome, expiresAt int64) {
	if !c.valid() {
		return Invalid, 0
	}
	s.book.next()
	h := read[Hold](s, HoldKey(c.ID))
	due := h.due()
	switch isNew := h.Organization == "" && c.Open != nil; {
	case isNew && s.stored(c.ID[:]) >= room:
		return NoRoom, 0
	case isNew:
		h = &Hold{Organization: c.Organization, At: c.Open.At, Parts: slices.Clone(c.Open.Parts), ExpiryCost: c.Open.ExpiryCost, Note: c.Open.Note}
		if h.ExpiresAt = s.book.Time + c.TTL; !s.setAside(h) {
			return Short, 0
		}
	case h.Organization != c.Organization:
		return NotFound, 0
	case c.Open != nil, h.End == HoldSettled && c.TTL == 0 && c.Cost == h.Cost:
		return Repeated, h.ExpiresAt
	case h.End != Done:
		return h.End, h.ExpiresAt
	case c.TTL > 0:
		h.ExpiresAt = max(h.ExpiresAt, s.book.Time+c.TTL)
	default:
		s.endHold(h, HoldSettled, c.Cost)
	}
	s.saveHold(c.ID, h, due)
	return Done, h.ExpiresAt
}

func (s *Rules) saveHold(id HoldID, h *Hold, oldDue int64) {
	if oldDue != 0 {
		s.store.Delete(dueKey(oldDue, id))
	}
	s.store.Put(dueKey(h.due(), id), Encode(true))
	s.putCounted(HoldKey(id), Encode(h))
}

// setAside takes the units of all parts, or of none. It marks each record that has too few as short.
func (s *Rules) setAside(h *Hold) (ok bool) {
	records, ok := make([]*Record, len(h.Parts)), true
	for i := range h.Parts {
		it := &h.Parts[i].Item
		r, free := s.openForHold(h.At, it)
		if records[i], ok = r, ok && free >= it.Need; r != nil && free < it.Need {
			r.Short = s.book.next()
		}
	}
	for i, r := range records {
		if p := &h.Parts[i]; ok {
			p.Era = r.Era()
			r.addHold(balance.Claim{Units: p.Item.Need, Era: p.Era})
		}
		if id := h.Parts[i].Item.Quota; !Windowless(id) {
			s.store.Put(RecordKey(id), Encode(r))
		} else if r != nil {
			s.saveWindowless(id, r)
		}
	}
	return ok
}

// openForHold returns a record at the log's time, and its free units. The record is nil for a missing balance.
func (s *Rules) openForHold(at int64, it *Item) (r *Record, free int64) {
	if !Windowless(it.Quota) {
		r, t := s.openQuota(at, it)
		s.adopt(r, &t, it)
		r.store(&t)
		return r, it.Limit - t.Load()
	}
	if r = s.openWindowless(it.Quota, it.Refill); r == nil {
		return nil, 0
	}
	r.Limit = it.Limit
	return r, s.free(it.Quota, r)
}

// endHold releases the units of an open hold, and charges its cost.
func (s *Rules) endHold(h *Hold, end Outcome, cost int64) {
	for _, p := range h.Parts {
		id, cost := p.Item.Quota, SettledCost(cost, p.Least)
		if !Windowless(id) {
			s.settleQuota(h.At, p.Item, cost)
		} else if r := s.openWindowless(id, nil); r != nil {
			r.addHold(balance.Claim{Units: -p.Item.Need, Era: p.Era})
			s.spend(r, cost, p.Era)
			s.saveWindowless(id, r)
		}
	}
	if end == HoldExpired || !s.off.Lacks(SettleOnce) {
		h.Parts, h.End, h.EndedAt, h.Cost = nil, end, s.book.Time, cost
	}
}

// settleQuota releases a hold's part of a quota. The cost counts in the present part, because the period of the hold may be closed.
func (s *Rules) settleQuota(at int64, it Item, cost int64) {
	admittedUnder := it.Limit
	it.Limit, it.Label = read[Record](s, RecordKey(it.Quota)).Limit, nil // the hold's own may be out of date
	r, t := s.openQuota(at, &it)
	r.addHold(balance.Claim{Units: -it.Need})
	t.Held, t.Owed = r.held(), min(t.Owed+cost, MaxUnits)
	if s.keepsTerms() {
		t.payUpTo(min(cost, it.Need), 2*MaxUnits) // what was set aside never becomes a debt
		t.payUpTo(cost-it.Need, admittedUnder)
	}
	t.pay(it.Limit)
	s.countInPeriod(it.Quota, r, t.Part, Period{Served: cost})
	s.saveQuota(r, &t, &it)
	s.written += maxWritten / MaxItems // no more quotas, with their notices, than a Sync has
}

// sweepHold ends or forgets a hold that has been due for margin milliseconds.
func (s *Rules) sweepHold(id HoldID, margin int64) {
	if s.off.Lacks(ExpiryMargin) {
		margin = 0
	}
	h := read[Hold](s, HoldKey(id))
	switch due := h.due(); {
	case h.Organization == "" || due > s.book.Time-margin || s.off.Lacks(HoldsExpire):
	case h.End == Done:
		s.endHold(h, HoldExpired, h.ExpiryCost)
		s.saveHold(id, h, due)
	default:
		s.store.Delete(dueKey(due, id))
		s.deleteCounted(HoldKey(id))
	}
}

// addHold adds units, which are negative for a release, to the record's holds.
func (r *Record) addHold(c balance.Claim) {
	if i := slices.IndexFunc(r.Holds, func(h balance.Claim) bool { return h.Era == c.Era }); i >= 0 {
		r.Holds[i].Units += c.Units
	} else {
		r.Holds = append(r.Holds, c)
	}
	r.Holds = slices.DeleteFunc(r.Holds, func(h balance.Claim) bool { return h.Units <= 0 })
}

func (r *Record) held() (units int64) {
	for _, h := range r.Holds {
		units += h.Units
	}
	return units
}
