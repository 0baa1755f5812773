package meter

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"sluice/limiter/base/checksum"
)

// A guard precedes each entry, in the same sector as the entry's counts. It keeps a damaged count out of the invoices. Releases up
// to 0.5.0 write no guards, and skip them like a damaged entry.
type guard struct {
	mark atomic.Uint64 // batchID.mark; written once the entry is complete
	sum  checksum.Word
}

const (
	guardSize  = 16
	sectorSize = 512
)

// mark returns the value by which the guards of a batch are recognized. It is never 0.
func (id batchID) mark() uint64 { return ^(id.random+id.number)<<1 | 1 }

// guarded is an entry with its guard.
type guarded struct {
	entry
	*guard
}

// guarded returns the entry at an offset. The guard is meaningless unless it has the mark of the entry's batch.
func (j *journal) guarded(at uint32) guarded {
	return guarded{j.entry(at), j.entry(at - guardSize).asGuard()}
}

// words returns the entry's 12 bytes of counts as two numbers, each of which changes in one store.
func (e entry) words() [2]uint64 { return [2]uint64{uint64(e.word(1).Load()), e.units().Load()} }

// addRequest counts a request with this outcome.
func (g guarded) addRequest(outcome int) {
	i := min(outcome, 1) // refused and failed requests share the second of entry.words
	old := g.words()[i]
	g.sum.Change(i, old, old+requestSteps[outcome], func() { g.word(1 + outcome).Add(1) })
}

// requestSteps has, for each outcome, what one request adds to its element of entry.words. That depends on the machine's byte order.
var requestSteps = [...]uint64{
	1,
	binary.NativeEndian.Uint64(append(binary.NativeEndian.AppendUint32(nil, 1), 0, 0, 0, 0)),
	binary.NativeEndian.Uint64(binary.NativeEndian.AppendUint32([]byte{0, 0, 0, 0}, 1)),
}

func (g guarded) addUnits(n uint64) {
	old := g.units().Load()
	units := min(old+n, maxUnits)
	g.sum.Change(1, old, units, func() { g.units().Store(units) })
}

// dropDamaged erases the damaged entries of a closed batch, and notes a gap for them. No request in the batch is later than now.
// After a power cut, an incomplete entry is not damage: the gap for the power cut covers it.
func (m *Meter) dropDamaged(b batch, now time.Time, powerLoss bool) {
	for n := range m.journal.pagesOf(b) {
		for at := n*pageSize + pageHeader + guardSize; at < (n+1)*pageSize; at += guardSize {
			g := m.journal.guarded(at)
			if g.mark.Load() != b.id.mark() {
				continue
			}
			words := g.words()
			valid := g.valid(b.id)
			switch {
			case valid && g.sum.Fits(checksum.Of(words[:])):
				continue
			case valid: // only the counts are damaged, so the entry still tells its hour
				m.noteDamage(g.began(), min(g.began()+3599, now.Unix()))
			case !powerLoss: // the hour is unknown, so the gap begins with the run
				m.noteDamage(int64(b.id.started), now.Unix())
			}
			g.word(0).Store(0)
			g.mark.Store(0)
		}
	}
}

// dropDamagedPages notes a gap for the pages that were in use, and that count as free because their header is damaged.
func (m *Meter) dropDamagedPages(now time.Time) {
	for n := range m.journal.pagesOf(m.journal.free) {
		if sum := m.journal.headerSum(n); sum.Load() != 0 {
			m.noteDamage(m.journal.entry(n*pageSize+pageHeader+guardSize).mayHaveBegun(), now.Unix())
			sum.Store(0)
		}
	}
}

// mayHaveBegun is like began for bytes that need not be an entry.
func (e entry) mayHaveBegun() int64 {
	return int64(binary.BigEndian.Uint16(e[entryHeader:]))*86400 + int64(e.hour())*3600
}

// noteDamage notes that counts between two Unix seconds are lost.
func (m *Meter) noteDamage(from, until int64) {
	m.damaged.Add(1)
	m.status.lose(time.Unix(min(from, until), 0))
	m.status.lose(time.Unix(until, 0))
}

// Damaged returns how many entries and pages of the journal the meter has dropped, because they did not match their checksums.
func (m *Meter) Damaged() uint64 { return m.damaged.Load() }
