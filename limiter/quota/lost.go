package quota

import "slices"

// What lost holders take of balances. Customers have paid for these units, so each loss is announced and added up.

// MaxLosses is the number of BalanceLosses after which a command leaves further ones to the next command. Their events must fit
// into one transaction.
const MaxLosses = 64

// BalanceLoss says that a balance's units are in doubt permanently, because their holder is lost.
type BalanceLoss struct {
	Name  BalanceName
	Node  string // "" if the Book no longer remembers the holder
	Units int64
}

// Losses returns the losses of balances that the command has booked.
func (s *Rules) Losses() []BalanceLoss { return s.losses }

// HasLostUnits reports whether the record's next change will book a loss.
func (r *Record) HasLostUnits(book *Book) bool {
	return slices.ContainsFunc(r.Allowances, func(a Allowance) bool { return a.Out > 0 && book.IsLost(a.Holder) })
}

// loseAllowance books the rest of a lost allowance. The lost node may have spent these units. If they became free, the balance
// could be overspent.
func (s *Rules) loseAllowance(id ID, b *Balance, a Allowance) {
	b.Account.Lose(a.Out, a.lastEra())
	s.addEntry(id, Entry{Kind: EntryInDoubt, Amount: a.Out})
	if s.level < LossesLevel {
		return
	}
	loss := BalanceLoss{Name: b.Name, Units: a.Out}
	if h := s.book.lostHolder(a.Holder); h != nil {
		h.Balances++
		h.Prepaid = min(h.Prepaid+a.Out, MaxUnits)
		loss.Node = h.Node
	}
	s.losses = append(s.losses, loss)
}

// postponesLoss reports whether the record has a loss for which the command has no room.
func (s *Rules) postponesLoss(id ID) bool {
	return len(s.losses) >= MaxLosses && IsBalance(id) && read[Record](s, RecordKey(id)).HasLostUnits(s.book)
}

// sweepLosses applies Sweep.Lost and Sweep.Booked.
func (s *Rules) sweepLosses(c *Sweep) {
	for _, id := range c.Lost {
		if !IsBalance(id) || s.written > maxWritten || s.postponesLoss(id) {
			continue
		}
		if r := s.openWindowless(id, nil); r != nil {
			s.saveWindowless(id, r)
		}
	}
	for _, holder := range c.Booked {
		if h := s.book.lostHolder(holder); h != nil && h.BookedAt == 0 {
			h.BookedAt = s.book.Time
		}
	}
}

// lostHolder returns the entry of Lost with this ID, or nil.
func (b *Book) lostHolder(id uint64) *LostHolder {
	if i := slices.IndexFunc(b.Lost, func(h LostHolder) bool { return h.ID == id }); i >= 0 {
		return &b.Lost[i]
	}
	return nil
}

// lostBefore reports whether a holder is known to have been lost before a time.
func (b *Book) lostBefore(holder uint64, at int64) bool {
	h := b.lostHolder(holder)
	return h != nil && h.At < at
}

// Unbooked returns the IDs of the lost holders whose losses some balances may not have booked yet.
func (b *Book) Unbooked() (holders []uint64) {
	for _, h := range b.Lost {
		if h.Allowances > 0 && h.BookedAt == 0 {
			holders = append(holders, h.ID)
		}
	}
	return holders
}
