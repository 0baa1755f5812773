package quota

import (
	"cmp"
	"slices"
)

// Proposers give their commands dates with this file. It reads the table of time zones, so the state machine must not use it.

// settlementMargin is how far before the proposer's clock a settlement dates its quotas, in milliseconds. The log ignores dates
// in its future, and can take one step from older ones. So the two clocks need not agree about the end of a period. The dates
// of a period that begins within this margin follow, because a notice needs them.
const settlementMargin = 3600 * 1000

// Proposer computes the dates for one attempt of a command. If the outcome is Short, the caller tries again with a new Proposer.
type Proposer struct {
	// At is the time for which to plan the command.
	At int64

	read func(key []byte) ([]byte, error)
	now  int64
}

// NewProposer returns a Proposer for a node's state and its clock. again means that the previous attempt was
// Short. That attempt has moved the log's time, which then takes the place of the clock.
func NewProposer(read func(key []byte) ([]byte, error), now int64, again bool) (Proposer, error) {
	p := Proposer{At: now, read: read, now: now}
	book, err := lookUp[Book](p, BookKey())
	if err != nil {
		return p, err
	}
	recent := again && !book.Lags(now)
	if recent || book.Time > now {
		p.At = book.Time
	}
	return p, nil
}

func lookUp[T any](p Proposer, key []byte) (*T, error) {
	value, err := p.read(key)
	if err != nil {
		return nil, err
	}
	return Decode[T](value)
}

// DateBalance completes a command for b.
func (p Proposer) DateBalance(c *BalanceChange, b *Balance) {
	c.Name = b.Name
	c.Dates = cmp.Or(c.Refill, &b.Refill).Dates(p.At)
	c.Now = p.now
	if plan := c.NewRefill; plan != nil {
		plan.Next = plan.New.Dates(plan.Until)
	}
}

// DateHold completes the renewal or the settlement of h.
func (p Proposer) DateHold(c *HoldChange, h *Hold) (err error) {
	c.Now = p.now
	if c.Cost > 0 {
		c.Dates, err = p.appendDates(nil, h)
	}
	return err
}

// DateSweep adds the dates for the holds that cost something when they expire.
func (p Proposer) DateSweep(c *Sweep) error {
	for _, id := range c.Holds {
		h, err := lookUp[Hold](p, HoldKey(id))
		if err == nil && h.ExpiryCost > 0 && len(c.Dates)+2*len(h.Parts) <= MaxItems {
			c.Dates, err = p.appendDates(c.Dates, h)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// appendDates appends an item with the present dates for each part of h that has left the period in which the hold was opened.
func (p Proposer) appendDates(items []Item, h *Hold) ([]Item, error) {
	for i := range h.Parts {
		opening := &h.Parts[i].Item
		id := opening.Quota
		hasDates := IsBalance(id) || HasPeriods(id)
		if !hasDates || slices.ContainsFunc(items, func(it Item) bool { return it.Quota == id }) {
			continue
		}
		r, err := lookUp[Record](p, RecordKey(id))
		if err != nil {
			return nil, err
		}
		if r.Balance.RefillDue(p.At) {
			items = append(items, Item{Quota: id, Refill: r.Balance.Refill.Dates(p.At)})
		}
		if !HasPeriods(id) {
			continue
		}
		parts := PartsOf(id, r.Cycle)
		dates := parts.Dates(p.now - settlementMargin)
		if dates.Part > opening.Dates.Part || r.Cycle.Version > opening.Cycle.Version {
			items = append(items, Item{Quota: id, Dates: dates, Cycle: r.Cycle})
		}
		if dates.End <= p.now+settlementMargin {
			items = append(items, Item{Quota: id, Dates: parts.Dates(dates.End), Cycle: r.Cycle})
		}
	}
	return items, nil
}
