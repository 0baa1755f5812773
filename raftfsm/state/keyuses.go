package state

import (
	"bytes"
	"encoding/binary"
	"math"
	"net/netip"
)

// From level 5 on, the uses of keys are a table with one row for each key, sorted by the key's id. Its rows have the format of
// usage.go. The name is the id. In place of the cells stands a UseTally: the count, the time, and an address of 0, 4 or 16 bytes.

// UseTally sums up some uses of one key. The zero value means no use.
type UseTally struct {
	Count   uint64
	LastAt  int64      // Unix milliseconds, not negative
	Address netip.Addr // of the client of the last use; zero if it is unknown
}

// Add adds more uses to t. A time after now comes from a clock that was ahead, and does not hide the uses that follow.
func (t *UseTally) Add(more UseTally, now int64) {
	if more.Count == 0 {
		return
	}
	t.Count = min(t.Count+min(more.Count, maxUsageCount), maxUsageCount)
	if at := max(min(more.LastAt, now), 0); at >= t.LastAt || t.LastAt > now {
		t.LastAt, t.Address = at, more.Address
	}
}

// AppendTally appends the encoding of t.
func (c UsageCells) AppendTally(t UseTally) UsageCells {
	c = binary.AppendUvarint(binary.AppendUvarint(c, t.Count), uint64(t.LastAt))
	switch {
	case t.Address.Is4():
		address := t.Address.As4()
		return append(c, address[:]...)
	case t.Address.Is6():
		address := t.Address.As16()
		return append(c, address[:]...)
	}
	return c
}

// Tally decodes what AppendTally wrote. It returns the zero value if c is empty or malformed.
func (c UsageCells) Tally() UseTally {
	count, size := binary.Uvarint(c)
	if size <= 0 || count > maxUsageCount {
		return UseTally{}
	}
	c = c[size:]
	at, size := binary.Uvarint(c)
	if size <= 0 || at > math.MaxInt64 {
		return UseTally{}
	}
	address, ok := netip.AddrFromSlice(c[size:])
	if !ok && len(c) > size {
		return UseTally{}
	}
	return UseTally{Count: count, LastAt: int64(at), Address: address}
}

// ValidKeyUseName reports whether a row of uses can have this name.
func ValidKeyUseName(id []byte) bool {
	return len(id) > 0 && len(id) <= MaxUsageName && id[0] != 0xff // 0xff is the bound of the last page
}

// ValidKeyUses reports whether rows of uses are well-formed and in order.
func ValidKeyUses(rows []byte) bool {
	var last []byte
	r := UsageReader{Rest: rows}
	for r.Next() {
		if bytes.Compare(last, r.Name) >= 0 || !ValidKeyUseName(r.Name) || r.Cells.Tally().Count == 0 {
			return false
		}
		last = append(last[:0], r.Name...)
	}
	return len(r.Rest) == 0
}
