package quota

import "slices"

// Prune is the leader's command to delete records that hold nothing, and old periods. It also tells idle debtors of their limits.
// It names at most MaxItems in total.
type Prune struct {
	// At is the proposer's time, from which it computed the dates.
	At      int64      `cbor:"1,keyasint"`
	Records []Unused   `cbor:"2,keyasint,omitempty"`
	Periods []PeriodID `cbor:"3,keyasint,omitempty"`
	// Index has the keys of the index whose quotas had neither a record nor a period.
	Index [][]byte `cbor:"55,keyasint,omitempty"`
	// Relimits have the Limit and the Dates of records that pay a debt at another limit than their customer has now. They need StrictLevel.
	Relimits []Item `cbor:"160,keyasint,omitempty"`
}

// Unused names a record that held nothing when the proposer read it.
type Unused struct {
	Quota ID    `cbor:"1,keyasint"`
	Dates Dates `cbor:"2,keyasint"`
	Cycle int64 `cbor:"55,keyasint,omitempty"` // the version of the cycle that Dates are from
}

// Len returns the number of records and periods in the command. A key of the index can be long, so it counts as several.
func (c *Prune) Len() int { return len(c.Records) + len(c.Periods) + 8*len(c.Index) + len(c.Relimits) }

// Relimit adds a stored record to the command if it has a debt, and its limit has changed. limitOf returns the present limit.
func (c *Prune) Relimit(book *Book, key, value []byte, limitOf func(ID, *Label) (limit int64, ok bool)) error {
	r, err := Decode[Record](value)
	if err != nil || r.Owed == 0 || r.Label == nil || !book.Strict {
		return err
	}
	id := ID(key[1:])
	if limit, ok := limitOf(id, r.Label); ok && limit != r.Limit {
		c.Relimits = append(c.Relimits, Item{Quota: id, Limit: limit, Dates: PartsOf(id, r.Cycle).Dates(c.At), Cycle: r.Cycle})
	}
	return nil
}

// Consider adds a stored key to the command if it can be deleted at c.At. A period can be deleted if it ended before keepFrom.
func (c *Prune) Consider(book *Book, key, value []byte, keepFrom int64) error {
	switch key[0] {
	case RecordPrefix:
		r, err := Decode[Record](value)
		if err != nil {
			return err
		}
		id := ID(key[1:])
		dates := PartsOf(id, r.Cycle).Dates(c.At)
		if r.holdsNothing(id, book, dates.Part, 0) {
			c.Records = append(c.Records, Unused{id, dates, r.Cycle.Version})
		}
	case PeriodPrefix:
		p, err := DecodeStatement(key, value)
		if err != nil {
			return err
		}
		_, until := p.Bounds()
		if until < keepFrom {
			c.Periods = append(c.Periods, p.PeriodID)
		}
	}
	return nil
}

// holdsNothing reports whether the quota would be the same without its record, from the given part on. Debts are paid at the limit
// of the last item.
func (r *Record) holdsNothing(id ID, book *Book, part int64, off Safeguards) bool {
	if r.Balance != nil || len(r.Holds) > 0 {
		return false
	}
	// Even an empty or old allowance keeps the record, because its node may still report a charge. That charge would be lost.
	mayReport := slices.ContainsFunc(r.Allowances, func(a Allowance) bool { return !book.Ended(id, &a) })
	if mayReport && off.Keeps(PruneSparesAllowances) {
		return false
	}
	if r.keptForUpgrade(book) {
		return false
	}
	t := r.Tally(id, book, off)
	t.Roll(part, r.Limit)
	if slices.ContainsFunc(r.Dropped, func(a Allowance) bool { return t.inWindow(a.Part) }) {
		return false // a node needs these totals to report what the period lacks
	}
	if t.Owed != 0 && off.Keeps(PruneSparesDebts) {
		return false
	}
	return sum(t.spent[:])+t.next.spent == 0 && !r.hasNoticeOrImport(&t)
}

// Prune deletes the periods, and those of the records that still hold nothing. It returns how many records and periods it has
// deleted. If it returns ErrInvalid, it has changed nothing.
func (s *Rules) Prune(c *Prune) (deleted int, err error) {
	invalid := func(u Unused) bool { return u.Dates.Part < 0 || u.Dates.Part > 2*MaxUnits }
	unfit := func(it Item) bool { return !it.valid() || Windowless(it.Quota) || s.level < StrictLevel }
	if c.Len() > MaxItems || slices.ContainsFunc(c.Records, invalid) || slices.ContainsFunc(c.Relimits, unfit) {
		return 0, ErrInvalid
	}
	if c.At > s.book.Time { // the proposer's clock is ahead, and its dates may be in the future
		return 0, nil
	}
	for i := range c.Relimits {
		if it := &c.Relimits[i]; read[Record](s, RecordKey(it.Quota)).Owed > 0 {
			r, t := s.openQuota(c.At, it)
			t.pay(it.Limit)
			s.saveQuota(r, &t, it)
		}
	}
	for _, p := range c.Periods {
		s.store.Delete(PeriodKey(p.Quota, p.Part))
		deleted++
	}
	for _, key := range c.Index {
		// The quota may have got a record since the proposer read it. Without the index, invoices would not find that record.
		if isIndexKey(key) && s.store.Get(RecordKey(IndexedQuota(key))) == nil {
			s.store.Delete(key)
			deleted++
		}
	}
	for _, u := range c.Records {
		id := u.Quota
		r := read[Record](s, RecordKey(id))
		if r.Since == 0 {
			continue
		}
		if r.Cycle.Version != u.Cycle {
			continue // a new billing day may have extended the period that has ended by the command's dates
		}
		if s.off.Keeps(PruneChecksAgain) && !r.holdsNothing(id, s.book, u.Dates.Part, s.off) {
			continue // the quota was used since the proposer read it, and those charges would be lost
		}
		// The invoice outlives the record.
		s.countLosses(id, r)
		s.closePeriod(id, r)
		s.store.Delete(RecordKey(id))
		s.countRecords(id, -1)
		deleted++
	}
	return deleted, nil
}
