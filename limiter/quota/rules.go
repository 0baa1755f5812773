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
	// Held is the part of Keep that running requests hold as advances. It requires AdvancesLevel.
	Held int64 `cbor:"100,keyasint,omitempty"`
	// Ahead is the size that the allowance's successor should have. Renewal is zero unless the node has renewed since its last item.
	// Both require RenewalsLevel. For a balance, Ahead is the most that the allowance may take into the next refill.
	Ahead   int64   `cbor:"110,keyasint,omitempty"`
	Renewal Renewal `cbor:"111,keyasint,omitzero"`
	// NextRefill is for Balance.Next. It requires RenewalsLevel too.
	NextRefill *RefillDates `cbor:"112,keyasint,omitempty"`
	// SpentAt is when Spent last rose, or 0 if the node does not know that. Only a sliding window has it, from StrictLevel on.
	SpentAt int64 `cbor:"160,keyasint,omitempty"`
	// Margin is how many units must stay free after the spare ones are drawn. If fewer do, the other nodes return their allowances.
	// It requires StrictLevel.
	Margin int64 `cbor:"161,keyasint,omitempty"`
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

// valid reports whether the item's amounts are in the range in which the rules' sums cannot overflow.
func (it *Item) valid() bool {
	if b := it.Booking; b != nil {
		if Windowless(it.Quota) || b.Units < -MaxUnits || b.Units > MaxUnits {
			return false
		}
	}
	amounts := [...]int64{
		it.Spent, it.Refunded, it.Keep, it.Need, it.Spare, it.Running.Units, it.Refused, it.AdmittedUnder, it.Held, it.Ahead, it.Renewal.Spent,
		it.Margin,
	}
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
	losses    []BalanceLoss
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

// NewestLevel is the highest level that a cluster of this version can have. The simulators run at it.
const NewestLevel = StrictLevel

// SetLevel gives the rules the cluster's level at this entry of the log. Without it, they are those of the first release with quotas.
func (s *Rules) SetLevel(level uint64) { s.level = level }

// keepsTerms reports whether the rules of TermsLevel apply to this entry of the log.
func (s *Rules) keepsTerms() bool { return s.level >= TermsLevel }

// Close ends the command. An error means that the state is damaged, and that nothing may be committed.
func (s *Rules) Close() error {
	if s.book.Counter != 0 { // a cluster has no Book before its first Sync
		s.store.Put(BookKey(), Encode(s.book))
	}
	return s.err
}

// read returns a stored value, or the zero T if the key is missing. If the value is damaged, Close returns the error.
func read[T any](s *Rules, key []byte) *T {
	v, err := Decode[T](s.store.Get(key))
	s.err = cmp.Or(s.err, err)
	return v
}

// readRecord is like read, but reuses the memory of the previous item's record.
func (s *Rules) readRecord(id ID) *Record {
	r := s.spare
	s.spare = nil
	if r == nil {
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
	if s.off.Keeps(HorizonCaps) {
		s.capped = stamp > horizon
		stamp = min(stamp, horizon)
	}
	farBehind := stamp < s.book.Time-maxPause
	if stamp > s.book.Time || farBehind || s.off.Lacks(TimeNeverFalls) {
		s.book.Time = stamp
	}
	s.book.Behind = s.capped && s.level >= PeriodEndLevel
	s.book.Strict = s.level >= StrictLevel
	s.forgetDistantEnd()
}

// NoteUnstamped follows Advance if the leader gave the entry no time, so that the stamp was that of an earlier entry.
func (s *Rules) NoteUnstamped() { s.book.Behind = s.level >= PeriodEndLevel }

// Sync applies a Sync of a node that is a member. If it returns ErrInvalid, it has changed nothing.
func (s *Rules) Sync(node string, c *Sync) error {
	if c.File == 0 || len(c.Items) > MaxItems || slices.ContainsFunc(c.Items, func(it Item) bool { return !it.valid() }) {
		return ErrInvalid
	}
	b := s.book
	h := b.Holder(node)
	if h != nil && h.hasApplied(c) && s.off.Keeps(IgnoreRepeats) {
		// An old item would take away units that the node has drawn since. They would be spent twice, or their charges lost.
		return nil
	}
	// With another file, the node no longer knows what it has spent, and could spend its old allowances again.
	lostFile := h != nil && h.File != c.File && s.off.Keeps(NewFileLoses)
	if h == nil || lostFile {
		h = s.newHolder(node, c.File)
	}
	h.Incarnation = c.Incarnation
	h.Number = c.Number
	h.Counted = max(h.Counted, c.Counted)
	h.Lease = c.Lease
	h.Lapsed = false
	h.noteBooks(c, b.Time)
	s.acceptOffers(h, c)
	s.tidyUpgrade()

	// After one booking is put off, the later ones must wait too. Otherwise Holder.Booked would pass it, and it would never count.
	takesBookings := true
	for i := range c.Items {
		it := &c.Items[i]
		switch {
		case it.Booking != nil:
			if takesBookings {
				takesBookings = s.bookingItem(h, c.At, it)
			}
		case Windowless(it.Quota):
			s.windowlessItem(h.ID, it)
		default:
			s.item(h.ID, c.At, it)
		}
	}
	s.listOffers()
	if c.Recount {
		b.Recount = b.next()
		b.RecountAt = b.Time
	}
	return nil
}

// hasApplied reports whether the log already has c, or a later Sync of the holder's node.
func (h *Holder) hasApplied(c *Sync) bool {
	return cmp.Or(cmp.Compare(c.Incarnation, h.Incarnation), cmp.Compare(c.Number, h.Number)) <= 0
}

// newHolder gives a node a holder for this file. If the node has a holder already, that one is lost.
func (s *Rules) newHolder(node string, file uint64) *Holder {
	b := s.book
	h := Holder{ID: b.next(), Node: node, File: file}
	if old := b.Holder(node); old != nil {
		// The node's journal outlasts its file. Without these fields, its bookings would be charged twice.
		h.Booked = old.Booked
		h.BooksFrom = old.BooksFrom
	}
	s.lose(node, CauseFile)
	b.Holders = append(b.Holders, h)
	b.ID = cmp.Or(b.ID, file)
	return b.Holder(node)
}

// openQuota reads or makes an item's record, and brings it up to date. It returns the record and its window. The parameter at is
// the time for which the item's dates were computed.
func (s *Rules) openQuota(at int64, it *Item) (*Record, Tally) {
	id := it.Quota
	r := s.readRecord(id)
	if r.Since == 0 {
		r.Since = s.book.next()
		s.countRecords(id, 1)
	}
	s.setCycle(id, r, it.Cycle)
	t := s.catchUp(id, r, at, r.datesFor(it), it.Limit)
	s.setLabel(id, r, it.Label) // after catchUp, so that a period that has ended keeps its own limit and plan
	return r, t
}

// saveQuota stores the record and the window that openQuota has returned.
func (s *Rules) saveQuota(r *Record, t *Tally, it *Item) {
	r.store(t)
	s.store.Put(RecordKey(it.Quota), Encode(r))
}

// item counts what a node has spent, and resizes its allowance.
func (s *Rules) item(holder uint64, at int64, it *Item) {
	r, t := s.openQuota(at, it)
	s.adopt(r, &t, it)
	mayOffer := s.mayOffer(r, it) // now, because the item's own allowance would hide that this is the first draw
	outBefore := r.outOf(holder)
	passedBefore, endedOutBefore := r.passedDebt(), r.outIn(t.Part-1)
	s.renew(r, &t, holder, it)
	a := r.AllowanceOf(holder)
	if a == nil || s.level >= PeriodEndLevel {
		s.updateDropped(r, holder, it)
	}
	if a == nil {
		r.Allowances = append(r.Allowances, Allowance{Holder: holder})
		a = r.AllowanceOf(holder)
	}
	owedBefore := t.Owed
	notifies := s.level < NoticesLevel || r.reportsRequests(a, it)

	if a.ID != 0 && a.ID == it.Allowance {
		s.countTotals(r, &t, a, it)
	} else {
		s.replaceAllowance(r, &t, a, it)
	}
	s.countInPeriod(it.Quota, r, it.Late.Part, Period{Served: it.Late.Units})
	a.Running = it.Running
	a.Held = it.Held
	if it.Allowance != 0 && it.Allowance != a.ID && s.level >= PeriodEndLevel {
		a.Held = 0 // the advances are from before a reset
	}
	s.shrink(&t, a, it.Keep)
	r.shrinkSuccessor(&t, a, it.Ahead)

	// The new costs first get the limit that admitted them. Otherwise a lowered limit would turn admitted work into a debt.
	t.payUpTo(t.Owed-owedBefore, it.AdmittedUnder)
	// What the previous window gets back pays its debt. Otherwise the present one would pay for advances and refunded costs.
	s.countInEnded(r, &t, t.Part-1, r.outIn(t.Part-1)-endedOutBefore)
	t.changeDebt(r.passedDebt() - passedBefore)
	t.pay(it.Limit)

	// An allowance grows only in the present part, and only if the item's dates are not in the log's future.
	var freeAfterDraw int64
	free := max(it.Limit-t.Load(), 0)
	grows := a.Part == t.Part && at <= s.book.Time
	if grows {
		needed := min(it.Need, free)
		a.Out += needed + min(it.Spare, max(free-needed-it.Margin, 0))
		freeAfterDraw = free - it.Need - it.Spare - it.Margin
	}
	// A draw whose part has ended on its way starts the recall too. Otherwise its request would wait for units that nobody returns.
	mayRecall := grows || s.level >= RenewalsLevel
	// Remaining leaves out the other nodes' allowances. They come back before it reaches 0, or a client that stops there would lose them.
	nearEnd := it.Margin > 0 && freeAfterDraw < 0 && r.othersMaySpare(holder, &t)
	if nearEnd || (mayRecall && it.Need > free) {
		r.Short = s.book.next()
	}
	if it.closes(a) {
		r.deleteAllowance(holder)
	}
	s.drawAhead(r, &t, holder, at, it)
	s.book.countAllowance(holder, outBefore, r.outOf(holder))
	if mayOffer {
		s.offer(r, &t, at, it, freeAfterDraw)
	}
	if notifies {
		s.notify(r, &t, it)
	}
	s.saveQuota(r, &t, it)
	s.spare = r
}

// othersMaySpare reports whether another holder has units of the window t that no running request holds.
func (r *Record) othersMaySpare(holder uint64, t *Tally) bool {
	return slices.ContainsFunc(r.Allowances, func(a Allowance) bool { return a.Holder != holder && a.Out > a.Held && t.inWindow(a.Part) })
}

// updateDropped deletes a holder's dropped allowances, and those of lost holders. But if the item still names one, its node has not
// seen the reset, and may spend more. The allowance then stays with the item's totals, in case the node crashes.
func (s *Rules) updateDropped(r *Record, holder uint64, it *Item) {
	i := slices.IndexFunc(r.Dropped, func(a Allowance) bool { return a.ID == it.Allowance })
	if i >= 0 && !it.Close && s.level >= PeriodEndLevel {
		r.Dropped[i].Spent = it.Spent
		r.Dropped[i].Refunded = it.Refunded
		return
	}
	r.Dropped = slices.DeleteFunc(r.Dropped, func(a Allowance) bool { return a.Holder == holder || s.book.IsLost(a.Holder) })
}

// closes reports whether the item deletes a, which it has already resized.
func (it *Item) closes(a *Allowance) bool { return it.Close && it.Keep == 0 && a.Out == 0 }

// replaceAllowance makes a into a new and empty allowance, because the item does not name it. Either the holder had no allowance, or
// a is one that the node has not used, such as an offer.
//
// The item's totals belong to an allowance that is gone, so they do not count against the limit. But the customer was served, and
// so their increase counts in the calendar period.
func (s *Rules) replaceAllowance(r *Record, t *Tally, a *Allowance, it *Item) {
	t.Allow(a.Part, -a.Out)
	*a = Allowance{ID: s.book.next(), Holder: a.Holder, Part: t.Part}
	if s.off.Keeps(ResetSplitsTotal) {
		s.countInPeriod(it.Quota, r, it.Renewal.Rise.Part, Period{Served: it.Renewal.Rise.Units})
	}
	s.countInPeriod(it.Quota, r, it.Rise.Part, Period{Served: it.Rise.Units})
	s.countInPeriod(it.Quota, r, it.RefundPart, Period{Served: -it.RefundRise})
	if s.off.Lacks(ItemNamesAllowance) {
		s.countTotals(r, t, a, it)
	}
}

// shrink frees all but keep units of an allowance. If the node keeps nothing, the allowance moves to the present part.
func (s *Rules) shrink(t *Tally, a *Allowance, keep int64) {
	t.Allow(a.Part, -a.Out)
	// Keep never raises Out. Only a draw does that, because only a draw checks that the units are free.
	if a.Out > keep || s.off.Lacks(KeepWithinOut) {
		a.Out = keep
	}
	// Kept units were drawn in their own part. If they moved, the present part would pay for them.
	// Advances may move within a sliding window, where that changes no load. Otherwise one long request would stop all draws.
	onlyAdvances := keep <= a.Held && t.inWindow(a.Part)
	if keep == 0 || onlyAdvances || s.off.Lacks(OnlyEmptyMoves) {
		a.Part = t.Part
	}
	t.Allow(a.Part, a.Out)
}

// countTotals counts by how much the item's Spent and Refunded exceed the totals that the allowance already has.
func (s *Rules) countTotals(r *Record, t *Tally, a *Allowance, it *Item) {
	spent := max(it.Spent-a.Spent, 0)
	payer := *a
	if s.level >= AdvancesLevel {
		// A high cost must not take the units that other requests hold, or their costs would no longer be covered.
		payer.Out = max(a.Out-it.Keep, 0)
	}
	covered := t.Spend(&payer, spent, cmp.Or(it.SpentAt, s.book.Time))
	a.Spent += spent
	a.Out -= covered

	// A refund goes to the part of its advance. In the present part, it would free units that were never spent there.
	refunded := max(it.Refunded-a.Refunded, 0)
	refundPart := it.RefundPart
	if s.off.Lacks(RefundToItsPart) {
		refundPart = t.Part
	}
	a.Refunded += refunded
	t.Book(refundPart, -refunded)

	s.countInEnded(r, t, a.Part, covered)
	s.countInEnded(r, t, refundPart, -refunded)
	s.countInPeriod(it.Quota, r, a.Part, Period{Served: covered})
	billedIn := s.countExcess(r, t, it, a.Part, spent-covered)
	s.countInPeriod(it.Quota, r, billedIn, Period{Served: spent - covered})
	s.countInPeriod(it.Quota, r, refundPart, Period{Served: -refunded})
}

// catchUp counts a record's lost allowances as spent, advances the record to the log's time, and returns its window.
// The caller must store the window in the record afterwards. The parameter at is the time for which dates were computed.
//
// If the command was delayed for longer than a calendar period, the record stays behind the log's time. No node uses an allowance
// of such a part.
func (s *Rules) catchUp(id ID, r *Record, at int64, dates Dates, limit int64) Tally {
	t := r.Tally(id, s.book, s.off) // has the lost allowances as spent, each in its own part
	var misplaced int64             // 0 unless the simulator has switched LostInItsPart off
	r.Allowances = slices.DeleteFunc(r.Allowances, func(a Allowance) bool {
		lost := s.book.IsLost(a.Holder)
		if lost && s.book.inDoubt(&a) > 0 {
			if a.isSuccessor() {
				s.keepTerms(id, r, a.Part)
			}
			// The units may not have been served, so the invoice shows them apart.
			r.Losses = appendBounded(r.Losses, Loss{a.Holder, a.Part, a.Out}, maxLost)
			s.countInPeriod(id, r, a.Part, Period{InDoubt: a.Out})
			if s.off.Lacks(LostIsSpent) || s.off.Lacks(LostInItsPart) {
				t.Book(a.Part, -a.Out)
			}
			if s.off.Lacks(LostInItsPart) {
				misplaced += a.Out
			}
		}
		return lost
	})
	if at <= s.book.Time { // otherwise the log's time has fallen, and the dates are in the future
		s.moveToPresent(id, r, &t, dates, limit)
	}
	t.Book(t.Part, misplaced)
	r.Limit = limit
	r.Losses = slices.DeleteFunc(r.Losses, func(l Loss) bool { return !t.keeps(l) })
	return t
}

// moveToPresent moves a record and its window t to the part that contains the log's time.
func (s *Rules) moveToPresent(id ID, r *Record, t *Tally, dates Dates, limit int64) {
	now := s.book.Time
	part := dates.Part
	switch {
	case !HasPeriods(id):
		part = GridOf(id).At(now)
	case now >= dates.End: // the period has ended while the command was on its way
		part++
	}
	fallen := now < r.At && part < r.Part
	s.notePeriodEnd(id, r, dates, fallen)
	if fallen && !s.staysAhead(id, r, part) {
		// The log's time has fallen. The record must follow, or its window would not end until that future date.
		r.moveBack(r.Part - part)
		t.Part = part
	}
	if part > r.Part {
		s.closePeriod(id, r)
	}
	if s.off.Lacks(PayAtNewLimit) {
		t.Roll(part, r.Limit)
	}
	past := r.PastLimit(s.book, limit)
	s.roll(r, t, part, past)
	t.Expire(now)
	if past > limit { // this part has begun under the previous limit too
		t.pay(past)
	}
	r.At = now
	r.Part = t.Part
}

// countLosses adds a record's lost allowances to its periods, and leaves the record in its part. It is for a record whose window is
// about to be discarded.
func (s *Rules) countLosses(id ID, r *Record) { s.catchUp(id, r, rule.Forever, Dates{}, r.Limit) }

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

// countInPeriod adds the counts of p to a calendar period, which is what invoices read. It does not change the load.
func (s *Rules) countInPeriod(id ID, r *Record, part int64, p Period) {
	if p == (Period{}) || !HasPeriods(id) {
		return
	}
	if part != r.Part {
		s.addToStoredPeriod(id, r, part, p)
		return
	}
	rest := r.Period.Served + p.Served
	r.Period.add(p)
	if rest < 0 {
		// The refunded advance moved to the period's key when an earlier record was deleted. It would stay on the invoice there.
		s.addToStoredPeriod(id, r, part, Period{Served: rest})
	}
}

// closePeriod moves the record's period to its own key.
func (s *Rules) closePeriod(id ID, r *Record) {
	// Counts that are reported later must find the period's limit, plan and bounds, even if it is empty so far.
	awaitsDropped := len(r.Dropped) > 0 && s.level >= RenewalsLevel
	mayReport := len(r.Allowances) > 0 || awaitsDropped
	awaitsCounts := HasPeriods(id) && mayReport
	if r.Period != (Period{}) || awaitsCounts {
		r.Period.Limit = r.lastLimit()
		r.Period.Plan = r.Label.plan()
		r.Period.Cycle = r.Cycle
		s.addToStoredPeriod(id, r, r.Part, r.Period)
	}
	r.Period = Period{}
}

// addToStoredPeriod adds p to the period that is stored under its own key. A new period gets the record's cycle.
func (s *Rules) addToStoredPeriod(id ID, r *Record, part int64, p Period) {
	stored := read[Period](s, PeriodKey(id, part))
	if *stored == (Period{}) {
		stored.Cycle = r.Cycle
	}
	stored.add(p)
	s.store.Put(PeriodKey(id, part), Encode(stored))
}

// countRecords changes the number of records of the quota's tenant.
func (s *Rules) countRecords(id ID, change int64) { s.count(TenantKey(id.Tenant()), change) }

// count adds change to the number in a Tenant, and deletes the Tenant at 0.
func (s *Rules) count(key []byte, change int64) {
	records := read[Tenant](s, key).Records + change
	if records > 0 {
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
	s.countLosses(id, r)
	s.book.uncountAllowances(r)
	if HasPeriods(id) {
		r.Dropped = append(r.Dropped, r.Allowances...) // or a node that crashes now could not bring its last counts to the invoice
	}
	s.store.Put(RecordKey(id), Encode(Record{
		Since: s.book.next(), Reset: true, At: r.At, Part: r.Part, Limit: r.Limit, Period: r.Period,
		Cycle: r.Cycle, Label: r.Label, Notified: r.Notified, Imported: r.Imported, Holds: r.Holds, Dropped: r.Dropped,
	}))
}

// Remove gives up the allowances of a node that was removed. The caller must refuse the node's later Syncs.
func (s *Rules) Remove(node string) {
	h := s.book.Holder(node)
	if h != nil && h.leased() && s.off.Keeps(RemovalKeepsSlots) {
		// The node may still run requests. If its slots were free now, more than the limit would be in use.
		s.book.Removed = append(s.book.Removed, *h)
	}
	s.lose(node, CauseRemoved)
	s.giveUpReport(node)
}
