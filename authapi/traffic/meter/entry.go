package meter

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"net/netip"
	"sync/atomic"
	"unsafe"

	"sluice/raftfsm/state"
)

// An entry counts one row of usage in one hour. The slice runs from the entry to the end of its page.
//
//	 0  checksum of the bytes from 16 to the end of the name, seeded by the batch
//	 4  admitted, refused, failed: 4 bytes each, in the machine's byte order; or 4 bytes of unstated requests and 8 bytes of units
//	16  length of the name
//	18  hour of the day
//	19  the name of its row (state.UsageName)
//
// Entries begin at multiples of 16, so checksum and counts lie in one sector. After a power cut, a page may hold sectors of an
// earlier batch. The seed keeps their entries from counting again. A [guard] has the checksum of the counts.
//
// The entry's [uses] follow at the next multiple of 16. Versions before level 5 do not write them, and skip them like a damaged
// entry. So each version can send the journal of the other.
type entry []byte

// uses are those requests of an entry that count as uses of a key. Numbers are in the machine's byte order.
//
//	 0  the entry's checksum, inverted
//	 4  how many uses the cluster does not have yet
//	 8  time of the last use, in milliseconds from the beginning of the entry's hour; signed
//	12  checksum of the address, seeded by the first 4 bytes
//	16  address of the last use; all zeros if it is unknown
//
// The address has its own checksum, because it takes more than one store and may lie in the next sector.
type uses []byte

const (
	entryHeader = 19
	usesSize    = 32
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// entrySize returns the size of an entry without its uses.
func entrySize(nameLength int) int { return (entryHeader + nameLength + 15) &^ 15 }

// word returns the i-th 4 bytes. They are written in one store, because the process may be killed between any two.
func (e entry) word(i int) *atomic.Uint32 { return (*atomic.Uint32)(unsafe.Pointer(&e[4*i])) }

// asGuard returns the first 16 bytes as a guard.
func (e entry) asGuard() *guard { return (*guard)(unsafe.Pointer(&e[0])) }

func (e entry) length() int { return int(binary.LittleEndian.Uint16(e[16:])) }

func (e entry) hour() uint8 { return e[18] }

func (e entry) name() state.UsageName {
	return state.UsageName(e[entryHeader : entryHeader+e.length()])
}

func (e entry) subject() []byte {
	_, _, subject := e.name().Parts()
	return subject
}

// began returns the beginning of the entry's hour, in Unix seconds.
func (e entry) began() int64 { return int64(e.name().Day())*86400 + int64(e.hour())*3600 }

// units returns the units of an entry with state.MeasureUnits or state.MeasureUnstated.
func (e entry) units() *atomic.Uint64 { return (*atomic.Uint64)(unsafe.Pointer(&e[8])) }

// maxUnits is the highest count that a row can hold.
const maxUnits = 1<<53 - 1

func (e entry) counts() state.UsageCounts {
	switch e.name().Labels().Measure {
	case state.MeasureUnits:
		return state.UsageCounts{min(e.units().Load(), maxUnits)}
	case state.MeasureUnstated:
		return state.UsageCounts{uint64(e.word(1).Load()), min(e.units().Load(), maxUnits)}
	}
	return state.UsageCounts{uint64(e.word(1).Load()), uint64(e.word(2).Load()), uint64(e.word(3).Load())}
}

func (e entry) checksum(id batchID) uint32 {
	return crc32.Update(uint32(id.random+id.number), castagnoli, e[16:entryHeader+e.length()])
}

// write fills an entry of zeros. The checksum comes last. The entry has no count and no use yet.
func (e entry) write(id batchID, name []byte, hour uint8) {
	binary.LittleEndian.PutUint16(e[16:], uint16(len(name)))
	e[18] = hour
	copy(e[entryHeader:], name)
	checksum := e.checksum(id)
	entry(e.uses()).word(0).Store(^checksum)
	e.word(0).Store(checksum)
}

// full reports whether one more request could overflow a count.
func (e entry) full() bool {
	return max(e.word(1).Load(), e.word(2).Load(), e.word(3).Load()) == math.MaxUint32
}

// valid reports whether e begins with a whole entry of the batch.
func (e entry) valid(id batchID) bool {
	if len(e) < entryHeader || e.length() > min(len(e)-entryHeader, state.MaxLabeledUsageName) || e.hour() >= state.WholeDay {
		return false
	}
	organization, _, _ := e.name().Parts()
	return organization != nil && e.word(0).Load() == e.checksum(id)
}

// hasUses reports whether uses follow a valid entry.
func (e entry) hasUses() bool {
	return len(e) >= entrySize(e.length())+usesSize && entry(e.uses()).word(0).Load() == ^e.word(0).Load()
}

func (e entry) uses() uses { return uses(e[entrySize(e.length()):][:usesSize]) }

func (u uses) count() *atomic.Uint32 { return entry(u).word(1) }

func (u uses) last() *atomic.Uint32 { return entry(u).word(2) }

func (u uses) checksum() uint32 { return crc32.Update(entry(u).word(0).Load(), castagnoli, u[16:]) }

// clockSetBack is how far the last use must be ahead before a count takes it for the time of a wrong clock, in milliseconds. Most
// requests are counted with the time at which they began, so counts arrive out of order even if the clock is right.
const clockSetBack = 60_000

// use counts a use. now is the time of the count in Unix milliseconds. The use may be older, if its answer took long.
func (e entry) use(use Use, now int64) {
	u, began := e.uses(), e.began()*1000
	at := min(max(use.At.UnixMilli()-began, math.MinInt32), math.MaxInt32)
	last := int64(int32(u.last().Load()))
	lastIsWrong := began+last > now+clockSetBack
	if at >= last || lastIsWrong || u.count().Load() == 0 {
		u.last().Store(uint32(at))
		if address := use.From.As16(); address != [16]byte(u[16:]) {
			copy(u[16:], address[:])
			entry(u).word(3).Store(u.checksum())
		}
	}
	if u.count().Load() < math.MaxUint32 {
		u.count().Add(1)
	}
}

// tally returns the entry's uses.
func (e entry) tally() state.UseTally {
	u := e.uses()
	tally := state.UseTally{Count: uint64(u.count().Load()), LastAt: max(e.began()*1000+int64(int32(u.last().Load())), 0)}
	if address := [16]byte(u[16:]); address != [16]byte{} && entry(u).word(3).Load() == u.checksum() {
		tally.Address = netip.AddrFrom16(address).Unmap()
	}
	return tally
}
