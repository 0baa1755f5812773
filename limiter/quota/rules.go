package quota

import (
	"cmp"
	"slices"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
)

// MaxItems is the maximum number of items in a Sync.
const MaxItems = 256

// Full reports whether a command must take no further item. size is the encoded size of its items. Until then, even the largest
// item still fits into one entry of the log.
func Full(items []Item, size int) bool { return len(items) >= MaxItems || size >= 52<<10 }

// Sync is a node's report and request to the log. A node has at most one Sync under way, and retries it until it is applied.
type Sync struct {
	// Incarnation and Number order a node's Syncs. The state machine ignores a Sync that is not newer than the last one.
	Incarnation uint64 `cbor:"1,keyasint"`
	Number      uint64 `cbor:"2,keyasint"`
	// File is the ID of the file in which the node counts. Every Sync names it, because the first Sync can be lost in another crash.
	File uint64 `cbor:"3,keyasint"`
	// At is the Book's time from which the node computed the items' dates.
	At    int64  `cbor:"4,keyasint,omitempty"`
	Items []Item `cbor:"5,keyasint,omitempty"`
	// Recount sets a new Book.Recount. Counted answers one.
	Recount bool   `cbor:"6,keyasint,omitempty"`
	Counted uint64 `cbor:"7,keyasint,omitempty"`
	// Lease is how long after sending this Sync the node may use slots. It is 0 if the node has neither slots nor balances.
	Lease time.Duration `cbor:"75,keyasint,omitempty"`
	// Books is true if the node serves while the log does not answer, and sends a Booking afterwards.
	Books bool `cbor:"80,keyasint,omitempty"`
	// The node has its first Taken offers in its file, and accepts Accepts further ones.
	Accepts uint64 `cbor:"81,keyasint,omitempty"`
	Taken   uint64 `cbor:"82,keyasint,omitempty"`
}

// Item reports on the node's allowance of one quota, and resizes it.
type Item struct {
	Quota ID `cbor:"1,keyasint"`
	// Bucket is the ID under which the ledger would count the quota. It is zero if no request has named it since the node's start.
	Bucket rule.BucketID `cbor:"2,keyasint"`
	Limit  int64         `cbor:"3,keyasint,omitempty"`
	Dates  Dates         `cbor:"4,keyasint"`

	// Allowance is the ID of the allowance that the totals Spent and Refunded belong to, or 0. The increase in Refunded is
	// credited to the part RefundPart.
	Allowance  uint64 `cbor:"5,keyasint,omitempty"`
	Spent      int64  `cbor:"6,keyasint,omitempty"`
	Refunded   int64  `cbor:"7,keyasint,omitempty"`
	RefundPart int64  `cbor:"8,keyasint,omitempty"`

	// The node keeps Keep units of the allowance, and returns the rest. It asks for Need units for waiting requests, and for Spare
	// units for later ones.
	Keep  int64 `cbor:"9,keyasint,omitempty"`
	Need  int64 `cbor:"10,keyasint,omitempty"`
	Spare int64 `cbor:"11,keyasint,omitempty"`
	// Close deletes the allowance, if it is empty.
	Close bool `cbor:"12,keyasint,omitempty"`

	// A reset deletes the allowances, but what nodes served from them still counts in the calendar period. Rise and RefundRise are
	// the increases in Spent and Refunded, and are used only if the allowance is gone. Late was served from an allowance that the
	// node already knows to be gone.
	Rise       Units `cbor:"13,keyasint,omitempty"`
	Late       Units `cbor:"14,keyasint,omitempty"`
	RefundRise int64 `cbor:"15,keyasint,omitempty"`

	// Cycle is the one from which Dates were computed. Label is nil unless it has changed. Running is as in an Allowance.
	Cycle   calendar.Cycle `cbor:"55,keyasint,omitzero"`
	Label   *Label         `cbor:"56,keyasint,omitempty"`
	Running Units          `cbor:"57,keyasint,omitzero"`
	// Refill takes the place of Dates for a balance that has a refill.
	Refill *RefillDates `cbor:"75,keyasint,omitempty"`
	// If Booking is set, the item does not concern an allowance.
	Booking *Booking `cbor:"80,keyasint,omitempty"`
	// Refused is the cost of a request that the node has refused for lack of units. It may cause a notice.
	Refused int64 `cbor:"90,keyasint,omitempty"`
	// AdmittedUnder is set if Spent includes costs of requests that were admitted under a higher limit than Limit.
	AdmittedUnder int64 `cbor:"91,keyasint,omitempty"`
}

// Dates are the part that contains a time, and the bounds of that part. The proposer computes them, because the replicas' tables of
// time zones may differ.
type Dates struct {
	Part  int64 `cbor:"1,keyasint"`
	End   int64 `cbor:"2,keyasint"`
	Begin int64 `cbor:"3,keyasint,omitempty"`
}

// DatesOf returns the dates of a quota without a cycle at a time.
func DatesOf(id ID, at int64) Dates { return PartsOf(id, calendar.Cycle{}).Dates(at) }

// Units is an amount in a part.
type Units struct {
	Part  int64 `cbor:"1,keyasint,omitempty"`
	Units int64 `cbor:"2,keyasint,omitempty"`
}

func (it *Item) valid() bool {
	if b := it.Booking; b != nil && (Windowless(it.Quota) || b.Units < -MaxUnits || b.Units > MaxUnits) {
		return false
	}
	amounts := [...]int64{it.Spent, it.Refunded, it.Keep, it.Need, it.Spare, it.Running.Units, it.Refused, it.AdmittedUnder}
	return ValidLimit(it.Quota, it.Limit) && slices.Min(amounts[:]) >= 0 && slices.Max(amounts[:]) <= 2*MaxUnits
}

// Store is the replicated state as the rules see it. Get returns nil for a missing key. Values are never changed in place.
type Store interface {
	Get(key []byte) []byte
	Put(key, value []byte)
	Delete(key []byte)
}

// Change is a key of the replicated state with its new value. The value is nil if the key was deleted.
type Change struct{ Key, Value []byte }

// Rules apply one command to a Store. Call [Open], the command's methods, and [Rules.Close].
type Rules struct {
	store Store
	off   Safeguards
	level uint64
	book  *Book
	err   error // the first value that could not be decoded

	capped    bool     // the horizon has kept the log's time behind the leader's clock
	upgrading *Upgrade // read when it is first needed
	notices   []Notice
	lows      []Low
	offers    [][]byte // the IDs for listOffers, in the order of Book.Holders
	written   int      // bytes of balances, slots, entries and holds; see maxWritten
	spare     *Record  // that an item has finished with; readRecord reuses its memory
}

// Open begins a command. Only tests switch safeguards off.
func Open(store Store, off Safeguards) *Rules {
	s := &Rules{store: store, off: off}
	s.book = read[Book](s, BookKey())
	return s
}

// TermsLevel is the level from which a cost is booked under the terms that admitted its request. It also brings negative and pooled
// grants, RefillChange, notices for refusals, and the plan of a period.
const TermsLevel = 6

// SetLevel gives the rules the cluster's level at this entry of the log. Without it, they are those of the first release with quotas.
func (s *Rules) SetLevel(level uint64) { s.level = level }

func (s *Rules) keepsTerms() bool { return s.level >= TermsLevel }

// Close ends the command. An error means that the state is damaged, and that nothing may be committed.
func (s *Rules) Close() error {
	if s.book.Counter != 0 { // a cluster has no Book before its first Sync
		s.store.Put(BookKey(), Encode(s.book))
	}
	return s.err
}

func read[T any](s *Rules, key []byte) *T {
	v, err := Decode[T](s.store.Get(key))
	s.err = cmp.Or(s.err, err)
	return v
}

func (s *Rules) readRecord(id ID) *Record {
	r := s.spare
	if s.spare = nil; r == nil {
		r = new(Record)
	}
	s.err = cmp.Or(s.err, DecodeInto(r, s.store.Get(RecordKey(id))))
	return r
}

// maxPause is the longest that the log's time waits for a leader's clock to catch up, in milliseconds.
const maxPause = 10 * 60 * 1000

// Advance sets the log's time from the leader's timestamp on the log entry. The horizon caps the time, because only a leader with a
// checked clock raises the horizon.
//
// The time does not fall when a leader with a slower clock takes over. It falls only if stamp is more than maxPause behind.
// Without that exception, no window would end for years after a whole cluster has run with a date in the future.
func (s *Rules) Advance(stamp, horizon int64) {
	if !s.off.Lacks(HorizonCaps) {
		stamp, s.capped = min(stamp, horizon), stamp > horizon
	}
	if stamp > s.book.Time || stamp < s.book.Time-maxPause || s.off.Lacks(TimeNeverFalls) {
		s.book.Time = stamp
	}
}

// Sync applies a Sync of a node that is a member. If it returns ErrInvalid, it has changed nothing.
func (s *Rules) Sync(node string, c *Sync) error {
	if c.File == 0 || len(c.Items) > MaxItems || slices.ContainsFunc(c.Items, func(it Item) bool { return !it.valid() }) {
		return ErrInvalid
	}
	b := s.book
	h := b.Holder(node)
	if h != nil && cmp.Or(cmp.Compare(c.Incarnation, h.Incarnation), cmp.Compare(c.Number, h.Number)) <= 0 && !s.off.Lacks(IgnoreRepeats) {
		return nil
	}
	if h == nil || h.File != c.File && !s.off.Lacks(NewFileLoses) {
		old := *cmp.Or(h, new(Holder))
		s.lose(node, CauseFile)
		b.Holders = append(b.Holders, Holder{ID: b.next(), Node: node, File: c.File, Booked: old.Booked, BooksFrom: old.BooksFrom})
		h, b.ID = b.Holder(node), cmp.Or(b.ID, c.File)
	}
	h.Incarnation, h.Number, h.Counted = c.Incarnation, c.Number, max(h.Counted, c.Counted)
	h.Lease, h.Lapsed = c.Lease, false
	h.noteBooks(c, b.Time)
	s.acceptOffers(h, c)
	s.tidyUpgrade()
	inOrder := true
	for i := range c.Items {
		switch it := &c.Items[i]; {
		case it.Booking != nil:
			inOrder = inOrder && s.bookingItem(h, c.At, it)
		case Windowless(it.Quota):
			s.windowlessItem(h.ID, it)
		default:
			s.item(h.ID, c.At, it)
		}
	}
	s.listOffers()
	if c.Recount {
		b.Recount, b.RecountAt = b.next(), b.Time
	}
	return nil
}

// openQuota reads or makes an item's record, and brings it up to date. The parameter at is as for catchUp.
func (s *Rules) openQuota(at int64, it *Item) (*Record, Tally) {
	id, r := it.Quota, s.readRecord(it.Quota)
	if r.Since == 0 {
		r.Since = s.book.next()
		s.countRecords(id, 1)
	}
	s.setCycle(id, r, it.Cycle)
	t := s.catchUp(id, r, at, r.datesFor(it), it.Limit)
	s.setLabel(id, r, it.Label)
	return r, t
}

// saveQuota stores the record that openQuota has returned.
func (s *Rules) saveQuota(r *Record, t *Tally, it *Item) {
	s.notify(r, t, it)
	r.store(t)
	s.store.Put(RecordKey(it.Quota), Encode(r))
}

// item counts what a node has spent, and resizes its allowance.
func (s *Rules) item(holder uint64, at int64, it *Item) {
	id := it.Quota
	r, t := s.openQuota(at, it)
	s.adopt(r, &t, it)
	mayOffer := s.mayOffer(r, it)
	a := r.AllowanceOf(holder)
	if a == nil {
		r.Dropped = slices.DeleteFunc(r.Dropped, func(a Allowance) bool { return a.Holder == holder || s.book.IsLost(a.Holder) })
		r.Allowances = append(r.Allowances, Allowance{Holder: holder})
		a = r.AllowanceOf(holder)
	}
	before, owed := a.Out, t.Owed
	if a.ID != 0 && a.ID == it.Allowance {
		s.countTotals(r, &t, a, it)
	} else {
		t.Allow(a.Part, -a.Out)
		*a = Allowance{ID: s.book.next(), Holder: holder, Part: t.Part}
		s.countInPeriod(id, r, it.Rise.Part, Period{Served: it.Rise.Units})
		s.countInPeriod(id, r, it.RefundPart, Period{Served: -it.RefundRise})
		if s.off.Lacks(ItemNamesAllowance) {
			s.countTotals(r, &t, a, it)
		}
	}
	s.countInPeriod(id, r, it.Late.Part, Period{Served: it.Late.Units})
	a.Running = it.Running

	t.Allow(a.Part, -a.Out)
	if a.Out > it.Keep || s.off.Lacks(KeepWithinOut) {
		a.Out = it.Keep
	}
	if it.Keep == 0 || s.off.Lacks(OnlyEmptyMoves) {
		a.Part = t.Part
	}
	t.Allow(a.Part, a.Out)
	t.payUpTo(t.Owed-owed, it.AdmittedUnder)
	t.pay(it.Limit)
	var left int64 // the free units after the draw
	if free := max(it.Limit-t.Load(), 0); a.Part == t.Part && at <= s.book.Time {
		a.Out += min(it.Need+it.Spare, free)
		left = free - it.Need - it.Spare
		if it.Need > free {
			r.Short = s.book.next()
		}
	}
	s.book.countAllowance(holder, before, a.Out)
	if it.Close && it.Keep == 0 && a.Out == 0 {
		r.Allowances = slices.DeleteFunc(r.Allowances, func(a Allowance) bool { return a.Holder == holder })
	}
	if mayOffer {
		s.offer(r, it, left)
	}
	s.saveQuota(r, &t, it)
	s.spare = r
}

// countTotals counts the increase in an allowance's totals.
func (s *Rules) countTotals(r *Record, t *Tally, a *Allowance, it *Item) {
	spent, refunded, refundPart := max(it.Spent-a.Spent, 0), max(it.Refunded-a.Refunded, 0), it.RefundPart
	covered := t.Spend(a, spent)
	a.Spent, a.Refunded, a.Out = a.Spent+spent, a.Refunded+refunded, a.Out-covered
	if s.off.Lacks(RefundToItsPart) {
		refundPart = t.Part
	}
	t.Book(refundPart, -refunded)
	s.countInPeriod(it.Quota, r, a.Part, Period{Served: covered})
	s.countInPeriod(it.Quota, r, t.Part, Period{Served: spent - covered})
	s.countInPeriod(it.Quota, r, refundPart, Period{Served: -refunded})
}

// catchUp counts a record's lost allowances as spent, advances the record to the log's time, and returns its window. The caller must
// store the window in the record afterwards. The parameter at is the time for which dates were computed.
//
// If the command was delayed for longer than a calendar period, the record stays behind the log's time. No node uses an allowance
// of such a part.
func (s *Rules) catchUp(id ID, r *Record, at int64, dates Dates, limit int64) Tally {
	t, misplaced := r.Tally(id, s.book, s.off), int64(0)
	r.Allowances = slices.DeleteFunc(r.Allowances, func(a Allowance) bool {
		lost := s.book.IsLost(a.Holder)
		if lost && a.Out > 0 {
			r.Losses = append(r.Losses[max(len(r.Losses)+1-maxLost, 0):], Loss{a.Holder, a.Part, a.Out})
			s.countInPeriod(id, r, a.Part, Period{InDoubt: a.Out})
			if s.off.Lacks(LostIsSpent | LostInItsPart) {
				t.Book(a.Part, -a.Out)
			}
			if s.off.Lacks(LostInItsPart) {
				misplaced += a.Out
			}
		}
		return lost
	})
	if now := s.book.Time; at <= now { // otherwise the log's time has fallen, and the dates are in the future
		part := dates.Part + int64(rule.Bit(now >= dates.End))
		if !HasPeriods(id) {
			part = GridOf(id).At(now)
		}
		if now < r.At && part < r.Part {
			r.moveBack(r.Part - part)
			t.Part = part
		}
		if part > r.Part {
			s.closePeriod(id, r)
		}
		if s.off.Lacks(PayAtNewLimit) {
			t.Roll(part, r.Limit)
		}
		t.Roll(part, limit)
		r.At, r.Part = now, t.Part
	}
	t.Book(t.Part, misplaced)
	r.Limit = limit
	r.Losses = slices.DeleteFunc(r.Losses, func(l Loss) bool { return !t.inWindow(l.Part) })
	return t
}

// moveBack shifts a record to an earlier part after the log's time has fallen. What was spent stays spent.
func (r *Record) moveBack(parts int64) {
	r.Part -= parts
	for i := range r.Allowances {
		r.Allowances[i].Part -= parts
	}
	for i := range r.Losses {
		r.Losses[i].Part -= parts
	}
}

// countInPeriod adds to what a calendar period has served.
func (s *Rules) countInPeriod(id ID, r *Record, part int64, p Period) {
	switch {
	case p == Period{} || !HasPeriods(id):
	case part == r.Part:
		rest := r.Period.Served + p.Served
		if r.Period.add(p); rest < 0 { // the refunded advance moved to the period's key when an earlier record was deleted
			s.addToStoredPeriod(id, r, part, Period{Served: rest})
		}
	default:
		s.addToStoredPeriod(id, r, part, p)
	}
}

// closePeriod moves the record's period to its own key.
func (s *Rules) closePeriod(id ID, r *Record) {
	if r.Period != (Period{}) || HasPeriods(id) && len(r.Allowances) > 0 { // the allowances may have unreported counts
		r.Period.Limit, r.Period.Plan, r.Period.Cycle = r.lastLimit(), r.Label.plan(), r.Cycle
		s.addToStoredPeriod(id, r, r.Part, r.Period)
	}
	r.Period = Period{}
}

func (s *Rules) addToStoredPeriod(id ID, r *Record, part int64, p Period) {
	closed := read[Period](s, PeriodKey(id, part))
	if *closed == (Period{}) {
		closed.Cycle = r.Cycle
	}
	closed.add(p)
	s.store.Put(PeriodKey(id, part), Encode(closed))
}

// countRecords changes the number of records of the quota's tenant.
func (s *Rules) countRecords(id ID, change int64) { s.count(TenantKey(id.Tenant()), change) }

// count changes the number in a Tenant.
func (s *Rules) count(key []byte, change int64) {
	if records := read[Tenant](s, key).Records + change; records > 0 {
		s.store.Put(key, Encode(&Tenant{records}))
	} else {
		s.store.Delete(key)
	}
}

// Reset empties a quota, allowances and debts included. What nodes still spend of those allowances counts before the reset.
// It leaves holds, balances and slots alone.
func (s *Rules) Reset(id ID) {
	if Windowless(id) {
		return
	}
	r := read[Record](s, RecordKey(id))
	if r.Since == 0 {
		if !s.book.Upgrading() {
			return
		}
		s.countRecords(id, 1) // a reset record is stored, so that the quota adopts no counts of the ledger
	}
	s.catchUp(id, r, rule.Forever, Dates{}, r.Limit) // only adds the lost allowances to the period
	for _, a := range r.Allowances {
		if s.book.countAllowance(a.Holder, a.Out, 0); HasPeriods(id) {
			r.Dropped = append(r.Dropped, a)
		}
	}
	s.store.Put(RecordKey(id), Encode(Record{
		Since: s.book.next(), Reset: true, At: r.At, Part: r.Part, Limit: r.Limit, Period: r.Period,
		Cycle: r.Cycle, Label: r.Label, Notified: r.Notified, Imported: r.Imported, Holds: r.Holds, Dropped: r.Dropped,
	}))
}

// Remove gives up the allowances of a node that was removed. The caller must refuse the node's later Syncs.
func (s *Rules) Remove(node string) {
	if h := s.book.Holder(node); h != nil && h.leased() && !s.off.Lacks(RemovalKeepsSlots) {
		s.book.Removed = append(s.book.Removed, *h)
	}
	s.lose(node, CauseRemoved)
	s.giveUpReport(node)
}
