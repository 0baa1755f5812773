package quota

// Sweep is the leader's command to end what is overdue. It names at most MaxItems in total.
type Sweep struct {
	Lapses []Lapse `cbor:"1,keyasint,omitempty"`
	// Holds are ended or forgotten if they have been due for Margin milliseconds. The margin covers the difference between the clocks
	// of two leaders, so that no hold ends before its client expects that.
	Holds  []HoldID `cbor:"2,keyasint,omitempty"`
	Margin int64    `cbor:"3,keyasint,omitempty"`
	// Balances are deleted whatever they hold, because their key or organization is gone.
	Balances []ID `cbor:"4,keyasint,omitempty"`
	// Entries are keys that begin with EntryPrefix or GrantPrefix. They are deleted if their balance is gone.
	Entries [][]byte `cbor:"5,keyasint,omitempty"`
	// Lost are balances that book what lost holders have taken. Booked are lost holders for which all balances have done so. Both
	// need LossesLevel.
	Lost   []ID     `cbor:"6,keyasint,omitempty"`
	Booked []uint64 `cbor:"7,keyasint,omitempty"`
	// Dates are as in a HoldChange, for all Holds.
	Dates []Item `cbor:"140,keyasint,omitempty"`
}

// Len returns the number of things that the command names.
func (c *Sweep) Len() int {
	return len(c.Lapses) + len(c.Holds) + len(c.Balances) + len(c.Entries) + len(c.Lost) + len(c.Booked)
}

// Sweep applies the command. If it returns ErrInvalid, it has changed nothing.
func (s *Rules) Sweep(c *Sweep) error {
	tooNew := len(c.Lost)+len(c.Booked) > 0 && s.level < LossesLevel
	if c.Len() > MaxItems || len(c.Dates) > MaxItems || c.Margin < 0 || tooNew {
		return ErrInvalid
	}
	s.book.next() // the counter tells which of two nodes' views is newer
	for _, l := range c.Lapses {
		s.lapse(l)
	}
	for _, id := range c.Holds {
		if s.written <= maxWritten && len(s.losses) < MaxLosses { // the other holds stay due, and wait for a later Sweep
			s.sweepHold(id, c.Margin, c.Dates)
		}
	}
	s.sweepLosses(c)
	for _, id := range c.Balances {
		s.deleteBalance(id)
	}
	for _, key := range c.Entries {
		if !isEntryKey(key) {
			continue
		}
		// A balance with the same name may have been created since. Without its entries, it would take a reference twice.
		b := read[Record](s, RecordKey(ID(key[1:]))).Balance
		if !b.Has(read[Entry](s, key)) {
			s.deleteCounted(key)
		}
	}
	return nil
}

// isEntryKey reports whether a key is an EntryKey or a GrantKey.
func isEntryKey(key []byte) bool {
	if len(key) <= len(ID{}) {
		return false
	}
	return key[0] == EntryPrefix || key[0] == GrantPrefix
}
