package quota

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// Adoption tracks which of the ledger's counts a record has adopted.
type Adoption struct {
	// The record has the counts of the parts up to Part, from the reports that were finished when the Book's counter was Taken.
	Taken uint64 `cbor:"1,keyasint,omitempty"`
	Part  int64  `cbor:"2,keyasint,omitempty"`
	// Reserved is what the nodes whose reports are missing may have spent. It is in the load, like an allowance of Part.
	Reserved int64 `cbor:"3,keyasint,omitempty"`
	// Debt is true if the record has adopted a debt. Done is true if nothing is left to adopt.
	Debt bool `cbor:"4,keyasint,omitempty"`
	Done bool `cbor:"5,keyasint,omitempty"`
	// Limit is the highest limit of the record's items. The ledger's own limit is unknown, so missing shares are computed from this one.
	Limit int64 `cbor:"6,keyasint,omitempty"`
}

// Pledges is an optional interface of a Store. Without it, a node's whole share is in doubt if the node's counts are unknown.
type Pledges interface {
	// Pledge returns the units that a node has pledged for the window with this number, or 0. until is when that pledge expires.
	Pledge(node string, bucket [16]byte, number, until int64) int64
	// LastReset returns the generation of a bucket's last reset, or 0, and whether the bucket will return to its original ID.
	LastReset(bucket [16]byte) (generation uint64, returns bool)
}

// keptForUpgrade reports whether an empty record must stay. A new record would adopt again a debt that was paid, or counts that
// were reset.
func (r *Record) keptForUpgrade(book *Book) bool {
	if !book.Upgrading() {
		return false
	}
	return r.Reset || r.Adoption.Debt
}

// Outdated reports whether the record reserves units although a report was completed or given up since its last item.
func (r *Record) Outdated(book *Book) bool {
	return r.Adoption.Reserved > 0 && r.Adoption.Taken < book.Reported
}

// adopt adds to a record what the ledger has counted and the record lacks, and reserves what is unknown. t is the record's window.
func (s *Rules) adopt(r *Record, t *Tally, it *Item) {
	a := &r.Adoption
	// The ledger's counts are from before any reset, and would be charged again after it.
	wasReset := r.Reset && s.off.Keeps(ResetEndsOldCounts)
	if !s.book.Upgrading() || wasReset {
		t.Allow(a.Part, -a.Reserved)
		*a = Adoption{}
		return
	}
	if a.Done {
		return
	}
	knowsBucket := it.Bucket != rule.BucketID{}
	if a.Taken != 0 && !knowsBucket {
		return // an earlier item has named the bucket, and its result stands
	}
	t.Allow(a.Part, -a.Reserved)
	a.Limit = max(a.Limit, it.Limit)
	if knowsBucket {
		s.adoptReports(r, t, it)
	} else {
		a.Reserved = a.Limit // the counts cannot be looked up, so the ledger may have spent everything
	}
	a.Part = t.Part
	t.Allow(a.Part, a.Reserved)
}

// adoptReports counts what the finished reports have for the item's bucket, unless the record has it already. It sets the record's
// Adoption, except for Part and Limit.
func (s *Rules) adoptReports(r *Record, t *Tally, it *Item) {
	u, a, g := s.upgrade(), &r.Adoption, GridOf(it.Quota)
	countsMatter := g.Begin(g.First(t.Part)) <= max(u.Horizon, u.Reported)
	reportsMatter := countsMatter || u.DebtsUntil > s.book.Time
	overflow := rule.OverflowID(&it.Bucket, g.Span, it.Quota.Rule(0).Algorithm)
	var taken, debts []Count
	var lent [rule.MaxReach]int64 // by age
	var ahead int64               // counted in parts that have not begun yet
	a.Done = true
	for i := range u.Sources {
		src := &u.Sources[i]
		if src.Awaited || u.inDoubt(src, g, t.Part+1) { // a report, or a part with unknown counts, is still to come
			a.Done = false
		}
		if !reportsMatter || src.Done == 0 || !src.Paged {
			continue // a finished report has no pages if it was empty, or if tidyUpgrade has deleted them
		}
		counts, owed := countsOf(s.page(i, pageOf(&it.Bucket)), it.Bucket, overflow)
		// Each item reads all reports again. One that the record has seen before must not be charged twice.
		fresh := src.Done > a.Taken || s.off.Lacks(ReportOnce)
		if fresh {
			debts = append(debts, owed...)
		}
		for _, c := range counts {
			switch {
			case u.inDoubt(src, g, c.Part): // mostUnreported covers this part
			case c.Part > t.Part: // the node's clock was ahead. The count is adopted when its part has begun.
				a.Done = false
				if c.Part <= g.Last(t.Part) {
					ahead += c.Used + max(c.Lent, 0)
				}
			default:
				wasAhead := c.Part > a.Part
				if fresh || wasAhead {
					taken = append(taken, c)
				}
				// A node without a report may have spent what the others have lent, on top of its own share.
				if t.inWindow(c.Part) && s.off.Keeps(LoansReported) {
					lent[t.Part-c.Part] += c.Lent
				}
			}
		}
	}
	s.bookLedgerCounts(r, t, it, taken, debts)
	units, part := s.mostUnreported(it, a.Limit, t, &lent)
	a.Taken = s.book.Counter
	a.Reserved = max(units, 0) + ahead
	switch {
	case a.Done && units > 0: // no report will tell any more, so the units count as spent, like a lost allowance
		t.Book(part, units)
		s.countInPeriod(it.Quota, r, part, Period{InDoubt: units})
		r.Losses = append(r.Losses, Loss{Part: part, Units: units})
		a.Reserved = 0
	case a.Done && units < 0: // both the lender and the borrower have counted a loan as used
		t.Book(part, units)
		s.countInPeriod(it.Quota, r, part, Period{Served: units})
	}
}

// bookLedgerCounts adds the ledger's counts and debts to t. The parts that have ended since the debts were reported pay what they can.
func (s *Rules) bookLedgerCounts(r *Record, t *Tally, it *Item, counts, debts []Count) {
	// old is the ledger's window when the first debt was reported. It is rolled to the present apart from t, which is there already.
	old := Tally{Part: t.Part, parts: t.parts, grid: t.grid}
	for _, c := range debts {
		old.Part = min(old.Part, c.Part)
		old.Owed = min(old.Owed+max(c.Used, 0), MaxUnits)
		r.Adoption.Debt = true
	}
	for _, c := range counts {
		if c.Part <= old.Part {
			old.Book(c.Part, c.Used)
		} else {
			t.Book(c.Part, c.Used)
		}
	}
	for _, c := range slices.Concat(counts, debts) {
		if t.inWindow(c.Part) {
			s.countInPeriod(it.Quota, r, c.Part, Period{Served: c.Used})
		}
	}
	old.Roll(t.Part, it.Limit)
	for age, units := range old.spent[:t.parts] {
		t.Book(t.Part-int64(age), units)
	}
	t.Owed = min(t.Owed+old.Owed, MaxUnits)
}

// inDoubt reports whether a source may have spent in a part without a report that says how much.
func (u *Upgrade) inDoubt(src *Source, g rule.Grid, part int64) bool {
	return g.Aligned(part) <= src.Unknown && g.Begin(part) <= u.Horizon
}

// mostUnreported returns the most that the sources with unknown counts can have spent in the window t, and the last part in which
// they can have done so. The units are their shares, or their pledges if those are lower, plus what the other sources have lent.
// lent has those loans by the age of their parts.
//
// The result is negative if all counts are known, and more was borrowed than lent. That happens because the ledger's records of
// level 1 count a loan as used by its lender.
func (s *Rules) mostUnreported(it *Item, limit int64, t *Tally, lent *[rule.MaxReach]int64) (units, part int64) {
	u, g := s.upgrade(), GridOf(it.Quota)
	first := g.First(t.Part)
	last := first // the last part with unknown counts, which may not have begun yet
	var unknown []string
	var pledged int64
	var byPledges int64 // the most that the pledges let these sources spend
	for i := range u.Sources {
		src := &u.Sources[i]
		if !u.inDoubt(src, g, first) || s.off.Lacks(SharesInDoubt) {
			continue
		}
		unknown = append(unknown, src.Node)
		pledge, bounded := s.pledge(src, it, t.Part)
		pledged += pledge
		byPledges += max(pledge, rule.Unpledged)
		if !bounded {
			byPledges += limit
		}
		for last < g.Last(t.Part) && u.inDoubt(src, g, last+1) {
			last++
		}
	}
	if len(unknown) == 0 {
		if t.parts == 1 {
			return min(lent[0], 0), t.Part
		}
		return 0, t.Part
	}
	shares := u.sharesOf(unknown, limit, g.Begin(first), g.Begin(last))

	// The older parts leave a sliding window first. What was borrowed in them must not offset what was lent later.
	part = min(last, t.Part)
	var loans int64
	mostLent := lent[t.Part-part]
	for _, x := range lent[t.Part-part : t.parts] {
		loans += x
		mostLent = max(mostLent, loans)
	}
	units = min(min(shares, byPledges)+mostLent, limit)
	// A pledge is above the share only if the limit has been lowered since.
	return max(units, pledged+mostLent, 0), part
}

// sharesOf returns the most that some nodes together have had of a limit, in any roster between two times.
func (u *Upgrade) sharesOf(nodes []string, limit, from, until int64) (units int64) {
	for i, r := range u.Rosters {
		replaced := i+1 < len(u.Rosters) && u.Rosters[i+1].From <= from
		if replaced || r.From > until {
			continue
		}
		var shares int64
		for _, node := range r.Nodes {
			if slices.Contains(nodes, node) {
				shares++
			}
		}
		units = max(units, shares*rule.CeilDiv(limit, int64(len(r.Nodes))))
	}
	return units
}

// pledge returns what a source has pledged in a window. ok is false if pledges do not bound its spending there.
func (s *Rules) pledge(src *Source, it *Item, number int64) (units int64, ok bool) {
	span := GridOf(it.Quota).Span
	state, ok := s.store.(Pledges)
	if !ok || !src.Pledged || !span.Pledged() {
		return 0, false
	}
	// The node may have counted the quota under any of these IDs, so the highest of their pledges counts.
	ids := []rule.BucketID{rule.OverflowID(&it.Bucket, span, rule.FixedWindow)}
	generation, returns := state.LastReset(it.Bucket)
	if generation != 0 {
		ids = append(ids, roster.GenerationID(it.Bucket, generation))
	}
	if generation == 0 || returns {
		ids = append(ids, it.Bucket)
	}
	for _, id := range ids {
		units = max(units, state.Pledge(src.Node, id, number, rule.PledgedUntil(span, number)))
	}
	return min(units, rule.MaxLimit), true
}

// Preview changes r as if an item had adopted the ledger's counts. It assumes that all pledges are 0. r must not be shared.
func (r *Record) Preview(read func(key []byte) ([]byte, error), book Book, it *Item) {
	t := r.Tally(it.Quota, &book, 0)
	r.dropLost(&book) // t has them as spent, so they would count twice once t is stored
	t.Roll(PartsOf(it.Quota, r.Cycle).At(book.Time), it.Limit)
	t.Expire(book.Time)
	r.Part = t.Part
	rules := &Rules{store: readOnly(read), book: &book}
	rules.adopt(r, &t, it)
	r.store(&t)
}

// readOnly is a node's state as a Store that discards all writes. A key that cannot be read counts as missing.
type readOnly func(key []byte) ([]byte, error)

func (r readOnly) Get(key []byte) []byte {
	value, _ := r(key)
	return value
}

func (readOnly) Put(_, _ []byte)                             {}
func (readOnly) Delete([]byte)                               {}
func (readOnly) Pledge(string, [16]byte, int64, int64) int64 { return 0 }
func (readOnly) LastReset([16]byte) (uint64, bool)           { return 0, false }
