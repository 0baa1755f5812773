package quota

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// PeriodID names one calendar period of a quota.
type PeriodID struct {
	Quota ID    `cbor:"1,keyasint"`
	Part  int64 `cbor:"2,keyasint"`
}

// PeriodsOf returns the key prefix of a quota's periods.
func PeriodsOf(id ID) []byte { return append([]byte{PeriodPrefix}, id[:]...) }

// parsePeriodKey is the inverse of PeriodKey.
func parsePeriodKey(key []byte) PeriodID {
	return PeriodID{ID(key[1:]), int64(binary.BigEndian.Uint64(key[1+len(ID{}):]))}
}

// Bounds returns when the period begins and ends. It reads the table of time zones, so the state machine must not call it.
func (p Statement) Bounds() (from, until int64) {
	g := PartsOf(p.Quota, p.Cycle)
	return g.Begin(p.Part), g.End(p.Part)
}

// Statement is what a quota has served in one calendar period, as far as the nodes have reported it.
type Statement struct {
	PeriodID
	Period
}

// DecodeStatement reads a key that begins with PeriodPrefix, and its value.
func DecodeStatement(key, value []byte) (Statement, error) {
	p, err := Decode[Period](value)
	return Statement{parsePeriodKey(key), *p}, err
}

// Statements returns all periods of a quota, the oldest first. To the stored periods it adds what only the record has: the period
// of its last item, those that successors have begun, and the allowances that were lost since that item.
func (r *Record) Statements(id ID, book *Book, stored []Statement) []Statement {
	if !HasPeriods(id) {
		return stored
	}
	of := func(part int64) *Statement {
		i, found := slices.BinarySearchFunc(stored, part, func(s Statement, part int64) int { return cmp.Compare(s.Part, part) })
		if !found {
			stored = slices.Insert(stored, i, Statement{PeriodID: PeriodID{id, part}, Period: Period{Cycle: r.Cycle}})
		}
		return &stored[i]
	}
	if r.Period != (Period{}) || len(r.Allowances) > 0 { // as in closePeriod, so an invoice is the same before and after that
		of(r.Part).add(Period{Limit: r.lastLimit(), Plan: r.Label.plan(), Cycle: r.Cycle, Served: r.Period.Served, InDoubt: r.Period.InDoubt})
	}
	for _, a := range r.Allowances {
		mayHaveRenewed := a.isSuccessor() && a.From <= book.Time && book.inDoubt(&a) > 0
		if mayHaveRenewed && of(a.Part).Limit == 0 { // as in keepTerms
			of(a.Part).add(Period{Limit: r.lastLimit(), Plan: r.Label.plan()})
		}
		if book.IsLost(a.Holder) && book.inDoubt(&a) > 0 {
			of(a.Part).add(Period{InDoubt: a.Out})
		}
	}
	return stored
}

// History is a quota with all its periods, as of one entry of the log.
type History struct {
	Quota      ID
	Book       *Book
	Record     *Record
	Statements []Statement
}

// Pending says what a period's Statement may lack. A node is silent if it has answered no recount after the mark. inDoubt is what
// silent nodes may have spent of their allowances. final is true if no node can change the period once it has ended.
func (h *History) Pending(part int64, mark uint64) (inDoubt int64, final bool) {
	r := h.Record
	awaitsLedgers := r.Adoption.Reserved != 0 && r.Adoption.Part == part
	final = !awaitsLedgers
	for _, holder := range h.Book.Holders {
		a, next := r.AllowanceOf(holder.ID), r.SuccessorOf(holder.ID)
		silent := holder.Counted <= mark
		// A reset drops the allowances that keep a period open. Only an answer after it says which requests still run.
		keptOpen := func(dropped Allowance) bool { return dropped.Holder == holder.ID && dropped.keepsOpen(part) }
		if holder.Counted < r.Since && slices.ContainsFunc(r.Dropped, keptOpen) {
			final = false
		}
		switch {
		case a == nil:
			// The node may still report on an allowance that a reset has deleted, for the record's period or the one before it.
			if silent && r.Reset && part >= r.Part-1 {
				final = false
			}
		case silent && a.Part == part:
			inDoubt += a.Out
			final = false
		case silent && next != nil && next.Part == part:
			inDoubt += next.Out
			final = false
		case a.keepsOpen(part):
			final = false
		}
	}
	return inDoubt, final
}

// keepsOpen reports whether a running request of the allowance's node may still change a period.
func (a *Allowance) keepsOpen(part int64) bool { return a.Running != Units{} && a.Running.Part <= part }

// Silent reports whether a silent node has an allowance for a period. Even an empty one may have unreported charges.
func (h *History) Silent(part int64, mark uint64) bool {
	return slices.ContainsFunc(h.Book.Holders, func(holder Holder) bool {
		if holder.Counted > mark {
			return false
		}
		matches := func(a Allowance) bool { return a.Holder == holder.ID && a.Part == part }
		return slices.ContainsFunc(h.Record.Allowances, matches) || slices.ContainsFunc(h.Record.Dropped, matches)
	})
}
