package meter

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"sync/atomic"
	"unsafe"

	"sluice/raftfsm/state"
)

// An entry counts the requests of one credential in one hour. The slice runs from the entry to the end of its page.
//
//	 0  checksum of the bytes from 16 to the end of the name, seeded by the batch
//	 4  admitted, refused, failed: 4 bytes each, in the machine's byte order
//	16  length of the name
//	18  hour of the day
//	19  the name of its row (state.UsageName)
//
// Entries begin at multiples of 16, so checksum and counts lie in one sector. After a power cut, a page may hold sectors of an
// earlier batch. The seed keeps their entries from counting again.
type entry []byte

const entryHeader = 19

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func nameLength(who *Who) int { return 4 + len(who.Organization) + len(who.Owner) + len(who.Subject) }

func entrySize(nameLength int) int { return (entryHeader + nameLength + 15) &^ 15 }

// word returns the i-th 4 bytes. They are written in one store, because the process may be killed between any two.
func (e entry) word(i int) *atomic.Uint32 { return (*atomic.Uint32)(unsafe.Pointer(&e[4*i])) }

func (e entry) length() int { return int(binary.LittleEndian.Uint16(e[16:])) }

func (e entry) hour() uint8 { return e[18] }

func (e entry) name() state.UsageName {
	return state.UsageName(e[entryHeader : entryHeader+e.length()])
}

func (e entry) counts() state.UsageCounts {
	return state.UsageCounts{uint64(e.word(1).Load()), uint64(e.word(2).Load()), uint64(e.word(3).Load())}
}

func (e entry) checksum(id batchID) uint32 {
	return crc32.Update(uint32(id.random+id.number), castagnoli, e[16:entryHeader+e.length()])
}

// write fills an entry of zeros, and counts its first request. The checksum comes last.
func (e entry) write(id batchID, who *Who, day uint16, hour uint8, outcome int) {
	binary.NativeEndian.PutUint32(e[4+4*outcome:], 1)
	b := append(binary.LittleEndian.AppendUint16(e[:16], uint16(nameLength(who))), hour)
	b = append(binary.BigEndian.AppendUint16(b, day), who.Organization...)
	b = append(append(b, 0), who.Owner...)
	copy(e[len(b)+1:], who.Subject)
	e.word(0).Store(e.checksum(id))
}

// add counts a request, and reports whether the count had room.
func (e entry) add(outcome int) bool {
	count := e.word(1 + outcome)
	if count.Load() == math.MaxUint32 {
		return false
	}
	count.Add(1)
	return true
}

// is reports whether the entry counts these requests.
func (e entry) is(who *Who, day uint16, hour uint8) bool {
	name, owner := e.name(), 3+len(who.Organization)
	return len(name) == nameLength(who) && e.hour() == hour && name.Day() == day && string(name[2:owner-1]) == who.Organization &&
		string(name[owner:owner+len(who.Owner)]) == who.Owner && string(name[len(name)-len(who.Subject):]) == who.Subject
}

// valid reports whether e begins with a whole entry of the batch.
func (e entry) valid(id batchID) bool {
	if len(e) < entryHeader || e.length() > min(len(e)-entryHeader, state.MaxUsageName) || e.hour() >= state.WholeDay {
		return false
	}
	organization, _, _ := e.name().Parts()
	return organization != nil && e.word(0).Load() == e.checksum(id)
}
