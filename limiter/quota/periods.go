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
func (p PeriodID) Bounds() (from, until int64) {
	g := GridOf(p.Quota)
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
// of its last item, and the allowances that were lost since that item.
func (r *Record) Statements(id ID, book *Book, stored []Statement) []Statement {
	add := func(part int64, p Period) {
		i, found := slices.BinarySearchFunc(stored, part, func(s Statement, part int64) int { return cmp.Compare(s.Part, part) })
		if !found {
			stored = slices.Insert(stored, i, Statement{PeriodID: PeriodID{id, part}})
		}
		stored[i].add(p)
	}
	if !HasPeriods(id) {
		return stored
	}
	if r.Period != (Period{}) || len(r.Allowances) > 0 {
		add(r.Part, Period{Limit: r.Limit, Served: r.Period.Served, InDoubt: r.Period.InDoubt})
	}
	for _, a := range r.Allowances {
		if book.IsLost(a.Holder) && a.Out > 0 {
			add(a.Part, Period{InDoubt: a.Out})
		}
	}
	return stored
}
