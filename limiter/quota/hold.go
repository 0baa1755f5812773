package quota

import (
	"encoding/binary"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota/balance"
)

const (
	// MaxTTL is the longest that a hold lasts without a renewal, in milliseconds.
	MaxTTL = rule.DayMillis
	// keepHold is how long an ended hold is remembered, in milliseconds.
	keepHold = 3600 * 1000
	// LateSettlementLevel is the level from which a hold that has expired without a cost can still be settled.
	LateSettlementLevel = 16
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
	// At is the time from which the proposer computed the dates of Parts. An ended hold has no Parts, unless it [Hold.awaitsCost].
	At    int64      `cbor:"2,keyasint,omitempty"`
	Parts []HoldPart `cbor:"3,keyasint,omitempty"`
	// ExpiryCost is charged if the hold expires.
	ExpiryCost int64 `cbor:"4,keyasint,omitempty"`
	// Note is for the caller, and means nothing here.
	Note []byte `cbor:"5,keyasint,omitempty"`
	// Now is the proposer's clock, or 0. It is not stored. See [Book.Lags].
	Now int64 `cbor:"140,keyasint,omitempty"`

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

// awaitsCost reports whether the hold has expired, and can still be settled. Its Parts then need no units.
func (h *Hold) awaitsCost() bool { return h.End == HoldExpired && len(h.Parts) > 0 }

// dueKey returns the key that lists a hold under the time at which it is due. The leader scans these keys.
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
	// Now is as in a Hold, for a renewal or a settlement. Dates has the Dates and Cycle, or the Refill, of the parts whose period has
	// ended since the opening. Both require DatesLevel.
	Now   int64  `cbor:"140,keyasint,omitempty"`
	Dates []Item `cbor:"141,keyasint,omitempty"`
}

func (c *HoldChange) valid() bool {
	if c.Open != nil {
		if c.TTL == 0 || !c.Open.valid() {
			return false
		}
	}
	return c.Organization != "" && c.TTL >= 0 && c.TTL <= MaxTTL && c.Cost >= 0 && c.Cost <= rule.MaxCost && len(c.Dates) <= MaxItems
}

// valid checks the fields that a proposer sets.
func (h *Hold) valid() bool {
	for i := range h.Parts {
		p := &h.Parts[i]
		if !p.Item.valid() || p.Item.Need < max(p.Least, 1) {
			return false
		}
		// setAside reads all records before it writes one, so a second part of the same record would overwrite the first.
		if slices.ContainsFunc(h.Parts[:i], func(other HoldPart) bool { return other.Item.Quota == p.Item.Quota }) {
			return false
		}
	}
	return len(h.Parts) <= MaxItems && h.ExpiryCost >= 0 && h.ExpiryCost <= rule.MaxCost
}

// ChangeHold applies a command, and returns the hold's expiry. room is as for ChangeBalance.
func (s *Rules) ChangeHold(c *HoldChange, room int64) (outcome Outcome, expiresAt int64) {
	if !c.valid() {
		return Invalid, 0
	}
	s.book.next() // the counter tells which of two nodes' views is newer
	h := read[Hold](s, HoldKey(c.ID))
	oldDue := h.due()
	isNew := h.Organization == "" && c.Open != nil
	sameSettlement := h.End == HoldSettled && c.TTL == 0 && c.Cost == h.Cost
	switch {
	case isNew && s.stored(c.ID[:]) >= room:
		return NoRoom, 0
	case isNew:
		h = &Hold{
			Organization: c.Organization, At: c.Open.At, Parts: slices.Clone(c.Open.Parts),
			ExpiryCost: c.Open.ExpiryCost, Note: c.Open.Note, ExpiresAt: s.book.Time + c.TTL,
		}
		if ok := s.setAside(h, c.Open.Now); !ok {
			return Short, 0
		}
	case h.Organization != c.Organization: // the hold is unknown, or belongs to another organization
		return NotFound, 0
	case c.Open != nil, sameSettlement: // a retry must neither hold nor charge twice
		return Repeated, h.ExpiresAt
	case h.End != Done && (c.TTL > 0 || !h.awaitsCost()): // the hold has ended, and was charged then
		return h.End, h.ExpiresAt
	case s.lags(c.Now), s.costAwaitsRefill(h, c.Cost, c.Dates):
		return Short, h.ExpiresAt
	case c.TTL > 0:
		h.ExpiresAt = max(h.ExpiresAt, s.book.Time+c.TTL)
	default:
		s.endHold(h, HoldSettled, c.Cost, c.Dates)
	}
	s.saveHold(c.ID, h, oldDue)
	return Done, h.ExpiresAt
}

// saveHold stores a hold, and moves its dueKey. oldDue is when the hold was due before the command, or 0 for a new hold.
func (s *Rules) saveHold(id HoldID, h *Hold, oldDue int64) {
	if oldDue != 0 {
		s.store.Delete(dueKey(oldDue, id))
	}
	s.store.Put(dueKey(h.due(), id), Encode(true))
	s.putCounted(HoldKey(id), Encode(h))
}

// setAside takes the units of all parts, or of none. It marks each record that has too few as short. now is Hold.Now.
func (s *Rules) setAside(h *Hold, now int64) (ok bool) {
	records := make([]*Record, len(h.Parts))
	ok = !s.lags(now)
	for i := range h.Parts {
		it := new(h.Parts[i].Item)
		it.Label = s.undated(it.Label) // the hold may still be refused
		r, free := s.openForHold(h.At, it)
		records[i] = r
		if r != nil && s.lacksRefill(r.Balance, it.Refill) {
			ok = false
		}
		if free < it.Need {
			ok = false
			if r != nil {
				r.Short = s.book.next()
			}
		}
	}
	// The records are stored even if the hold fails. They have the marks for the recall, and opening them has changed other keys.
	for i, r := range records {
		if r == nil {
			continue
		}
		p := &h.Parts[i]
		if ok {
			p.Era = r.Era()
			r.addHold(balance.Claim{Units: p.Item.Need, Era: p.Era})
		}
		if Windowless(p.Item.Quota) {
			s.saveWindowless(p.Item.Quota, r)
			continue
		}
		if ok && s.level >= AdvancesLevel {
			s.setLabel(p.Item.Quota, r, p.Item.Label)
			t := r.Tally(p.Item.Quota, s.book, s.off)
			s.notify(r, &t, &p.Item) // what is spent may reach a percentage of a new limit
		}
		s.store.Put(RecordKey(p.Item.Quota), Encode(r))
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
	r = s.openWindowless(it.Quota, it.Refill)
	if r == nil {
		return nil, 0
	}
	r.Limit = it.Limit // for slots; free replaces the limit of a balance
	return r, s.free(it.Quota, r)
}

// endHold releases the units of a hold, and charges the cost to each of its parts. end is HoldSettled or HoldExpired, and
// dates are as in HoldChange.
func (s *Rules) endHold(h *Hold, end Outcome, cost int64, dates []Item) {
	for _, p := range h.Parts {
		id := p.Item.Quota
		partCost := SettledCost(cost, p.Least)
		if !Windowless(id) {
			// The opening's dates move a record by one period at most. Future ones would end a period early.
			for _, it := range dates {
				if it.Quota == id && it.Dates.Begin <= s.book.Time && s.off.Keeps(SettlementHasDates) {
					p.Item.Dates = it.Dates
					p.Item.Cycle = it.Cycle
				}
			}
			s.settleQuota(h.At, p.Item, partCost)
			continue
		}
		r := s.openWindowless(id, itemFor(dates, id).Refill)
		if r == nil { // the balance was deleted
			continue
		}
		if h.awaitsCost() { // the grants that have ended since the opening no longer wait for this cost
			p.Era = r.Era()
			if r.Balance != nil && r.Balance.CreatedAt >= h.EndedAt { // the hold's balance was deleted, and this one only has its name
				partCost = 0
			}
		}
		r.addHold(balance.Claim{Units: -p.Item.Need, Era: p.Era})
		s.spend(r, partCost, p.Era)
		s.saveWindowless(id, r)
	}
	if end == HoldSettled && s.off.Lacks(SettleOnce) {
		return
	}
	// The hold remembers its end, so that nothing is charged twice. Work that outlasts its hold must still be billed.
	if end == HoldExpired && cost == 0 && s.level >= LateSettlementLevel {
		for i := range h.Parts {
			h.Parts[i].Item.Need = 0
		}
	} else {
		h.Parts = nil
	}
	h.End = end
	h.EndedAt = s.book.Time
	h.Cost = cost
}

// settleQuota releases a hold's part of a quota. The cost counts in the present part, because the period of the hold may be closed.
func (s *Rules) settleQuota(at int64, it Item, cost int64) {
	// The hold's limit and label may be out of date, and must not replace those of the record.
	admittedUnder := it.Limit
	it.Limit = read[Record](s, RecordKey(it.Quota)).Limit
	it.Label = nil
	r, t := s.openQuota(at, &it)
	r.addHold(balance.Claim{Units: -it.Need})
	t.Held = r.held()
	if s.level >= DatesLevel {
		t.pay(it.Limit) // an older debt comes first, as it does if a request has come in this part
	}

	// The cost begins as a debt, and the present part pays what it can.
	t.Owed = min(t.Owed+cost, MaxUnits)
	if s.keepsTerms() {
		// A limit that was lowered since must not turn admitted work into a debt. So what was set aside is paid whatever the
		// limit is, and the rest under the limit that admitted the hold.
		t.payUpTo(min(cost, it.Need), 2*MaxUnits)
		t.payUpTo(cost-it.Need, admittedUnder)
	}
	t.pay(it.Limit)
	s.countInPeriod(it.Quota, r, t.Part, Period{Served: cost})
	s.notify(r, &t, &it)
	s.saveQuota(r, &t, &it)
	s.written += maxWritten / MaxItems // so a Sweep changes no more quotas, with their notices, than a Sync has
}

// sweepHold ends or forgets a hold that has been due for margin milliseconds. dates are as in HoldChange.
func (s *Rules) sweepHold(id HoldID, margin int64, dates []Item) {
	if s.off.Lacks(ExpiryMargin) {
		margin = 0
	}
	h := read[Hold](s, HoldKey(id))
	due := h.due()
	// The hold may have been forgotten, renewed or settled since the leader read it.
	if h.Organization == "" || due > s.book.Time-margin || s.off.Lacks(HoldsExpire) {
		return
	}
	if h.End == Done { // still open
		if !s.costAwaitsRefill(h, h.ExpiryCost, dates) { // otherwise the hold stays due
			s.endHold(h, HoldExpired, h.ExpiryCost, dates)
			s.saveHold(id, h, due)
		}
		return
	}
	s.store.Delete(dueKey(due, id))
	s.deleteCounted(HoldKey(id))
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

// held returns the units of the record's open holds.
func (r *Record) held() (units int64) {
	for _, h := range r.Holds {
		units += h.Units
	}
	return units
}
