// Package stamps notes when a node has admitted the units of a sliding window, in about two bytes for each request.
//
// The guarantee: a [Log] never shows a unit as earlier than it was admitted. Where it saves memory, it shows units as later, but
// within their subwindow. So a limit that frees units by their stamps is never exceeded.
//
// Times are Unix milliseconds, and amounts are whole units.
package stamps

import (
	"encoding/binary"
	"math"
	"slices"

	"sluice/limiter/internal/rule"
)

const (
	// perLimit is how many stamps make up a limit. So a limit of up to that many units has an exact log.
	perLimit = 1024
	// maxBytes is the size above which a log gets only one more stamp for each subwindow. A larger bucket could not be packed.
	maxBytes = 3200
	// maxScanned is how many bytes of stamps Unpack reads to find the last one's time. A longer packed log states that time.
	maxScanned = 48
	// maxEncoded is the greatest size of one encoded stamp.
	maxEncoded = 2 * binary.MaxVarintLen64
)

// Stamp says that Units were admitted in the subwindow of the time Millis, and no later than at that time.
type Stamp struct{ Millis, Units int64 }

// Log holds stamps in the order of their times. The zero value is empty.
type Log struct {
	// older holds all stamps before newest. Each is encoded as: the milliseconds since the previous stamp, or since 0, <<1 | 1 unless it
	// has one unit · its units, in that case.
	older []byte
	// olderMillis is the time of the last stamp in older, or 0.
	olderMillis int64
	// newest is not encoded, because most admissions change it. It does not exist if its units are 0.
	newest Stamp
}

// Grain returns how many units a stamp takes under a limit, before the next stamp begins.
func Grain(limit int64) int64 { return rule.CeilDiv(limit, perLimit) }

// Empty reports whether l has no stamp.
func (l *Log) Empty() bool { return len(l.older) == 0 && l.newest.Units == 0 }

// Emptied returns an empty log that reuses the memory of l.
func (l *Log) Emptied() Log { return Log{older: l.older[:0]} }

// Latest returns the time of the last stamp, or 0.
func (l *Log) Latest() int64 {
	if l.newest.Units == 0 {
		return l.olderMillis
	}
	return l.newest.Millis
}

// Cursor is a place between two stamps. The zero value is the start of a log. A change of the log makes other values invalid.
type Cursor struct {
	at     int   // an index in Log.older, or one more than its length after Log.newest
	millis int64 // the time of the previous stamp
}

// Next returns the stamp after c, and moves c past it. At the end, it returns 0 units at the time rule.Forever.
func (l *Log) Next(c *Cursor) Stamp {
	if c.at >= len(l.older) {
		if c.at > len(l.older) || l.newest.Units == 0 {
			return Stamp{Millis: rule.Forever}
		}
		c.at++
		return l.newest
	}
	head, n := binary.Uvarint(l.older[c.at:])
	c.at += n
	c.millis += int64(head >> 1)
	if head&1 == 0 {
		return Stamp{c.millis, 1}
	}
	units, n := binary.Uvarint(l.older[c.at:])
	c.at += n
	return Stamp{c.millis, int64(units)}
}

// From returns the first stamp from the time ms on, and the place after it.
func (l *Log) From(ms int64) (s Stamp, after Cursor) {
	s = l.Next(&after)
	for s.Millis < ms && s.Units > 0 {
		s = l.Next(&after)
	}
	return s, after
}

// Sum returns the units of the stamps from the time first to the time last, inclusive.
func (l *Log) Sum(first, last int64) (units int64) {
	for s, c := l.From(first); s.Millis <= last && s.Units > 0; s = l.Next(&c) {
		units += s.Units
	}
	return units
}

// Add notes an admission in subwindow n of g. The newest stamp takes it if that stamp has fewer units than grain.
func (l *Log) Add(g rule.Grid, n int64, s Stamp, grain int64) {
	if s.Millis < l.Latest() {
		l.insert(s, g.End(n))
		return
	}
	hasRoom := l.newest.Units < grain || l.newest.Millis == s.Millis || len(l.older) >= maxBytes
	if hasRoom && l.newest.Millis >= g.Begin(n) {
		l.newest = Stamp{s.Millis, l.newest.Units + s.Units}
		return
	}
	l.closeNewest()
	l.newest = s
}

// closeNewest moves the newest stamp to the older ones.
func (l *Log) closeNewest() {
	if l.newest.Units > 0 {
		l.older = appendStamp(l.older, l.newest, l.olderMillis)
		l.olderMillis = l.newest.Millis
	}
	l.newest = Stamp{}
}

// insert adds a stamp that is earlier than the latest. It joins the next stamp if that is before end, the end of its subwindow.
func (l *Log) insert(s Stamp, end int64) {
	l.closeNewest()
	from, next, to := l.seekOlder(s.Millis)
	if next.Millis < end {
		l.replace(from, to, Stamp{next.Millis, next.Units + s.Units})
	} else {
		l.replace(from, from, s)
	}
}

// seekOlder returns the first stamp in l.older from the time ms on, and the places around it. That stamp must exist.
func (l *Log) seekOlder(ms int64) (from Cursor, s Stamp, to Cursor) {
	for s = l.Next(&to); s.Millis < ms; s = l.Next(&to) {
		from = to
	}
	return from, s, to
}

// Remove takes units out of the earliest stamps from the time first to the time last, inclusive.
func (l *Log) Remove(first, last, units int64) {
	for units > 0 && len(l.older) > 0 && l.olderMillis >= first {
		from, s, to := l.seekOlder(first)
		if s.Millis > last {
			return
		}
		taken := min(s.Units, units)
		l.replace(from, to, Stamp{s.Millis, s.Units - taken})
		units -= taken
	}
	if l.newest.Millis >= first && l.newest.Millis <= last {
		l.newest.Units -= min(l.newest.Units, units)
	}
}

// RemoveAll removes the stamps from the time first to the time last, inclusive.
func (l *Log) RemoveAll(first, last int64) { l.Remove(first, last, math.MaxInt64) }

// Merge joins the stamps up to the time last into one for each subwindow of g, so that they take little time to read.
func (l *Log) Merge(g rule.Grid, last int64) {
	for from := (Cursor{}); from.at < len(l.older); l.Next(&from) {
		to := from
		sum := l.Next(&to)
		if sum.Millis >= last {
			return
		}
		single, end := to, min(g.End(g.At(sum.Millis)), last+1)
		for c := to; c.at < len(l.older); to = c {
			s := l.Next(&c)
			if s.Millis >= end {
				break
			}
			sum = Stamp{s.Millis, sum.Units + s.Units}
		}
		if to != single {
			l.replace(from, to, sum)
		}
	}
}

// replace puts s in the place of the stamps between two places in l.older. If s has no units, it only removes those stamps.
func (l *Log) replace(from, to Cursor, s Stamp) {
	var buf [2 * maxEncoded]byte
	p, previous := buf[:0], from.millis
	if s.Units > 0 {
		p = appendStamp(p, s, previous)
		previous = s.Millis
	}
	if to.at < len(l.older) {
		p = appendStamp(p, l.Next(&to), previous) // its encoding depends on the stamp before it
	} else {
		l.olderMillis = previous
	}
	l.older = slices.Replace(l.older, from.at, to.at, p...)
}

func appendStamp(p []byte, s Stamp, previousMillis int64) []byte {
	p = binary.AppendUvarint(p, uint64(s.Millis-previousMillis)<<1|uint64(rule.Bit(s.Units != 1)))
	if s.Units != 1 {
		p = binary.AppendUvarint(p, uint64(s.Units))
	}
	return p
}

// AppendPacked appends l, which must not be empty. Its stamps must lie between begin and end:
//
//	length in bytes · the newest stamp, counted back from end · the first older stamp, counted from begin ·
//	if the other older stamps take more than maxScanned bytes: the time from the first older stamp to the last · those stamps
func (l *Log) AppendPacked(p []byte, begin, end int64) []byte {
	var buf [3 * maxEncoded]byte
	var c Cursor
	head := appendStamp(buf[:0], Stamp{end, l.newest.Units}, l.Latest())
	if len(l.older) > 0 {
		head = appendStamp(head, l.Next(&c), begin)
	}
	others := l.older[c.at:]
	if len(others) > maxScanned {
		head = binary.AppendUvarint(head, uint64(l.olderMillis-c.millis))
	}
	p = binary.AppendUvarint(p, uint64(len(head)+len(others)))
	return append(append(p, head...), others...)
}

// Unpack reads the stamps that AppendPacked wrote after their length. l must be empty. Unpack checks nothing, so p must not come from
// a file or a packet.
func (l *Log) Unpack(p []byte, begin, end int64) {
	packed, c := Log{older: p}, Cursor{}
	l.newest = packed.Next(&c)
	l.newest.Millis = end - l.newest.Millis
	if c.at == len(p) {
		return
	}
	c.millis = begin
	l.older = appendStamp(l.older, packed.Next(&c), 0)
	others := p[c.at:]
	if len(others) > maxScanned {
		span, n := binary.Uvarint(others)
		others, c = others[n:], Cursor{len(p), c.millis + int64(span)}
	}
	for c.at < len(p) {
		packed.Next(&c)
	}
	l.older, l.olderMillis = append(l.older, others...), c.millis
}
