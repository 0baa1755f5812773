package allowance

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/limiter/quota"
)

// The file of a Journal is a list of records. Numbers are little-endian.
//
//	CRC-32 of the rest (4) · length of the item (4) · units (8) · encoded quota.Item · zeros up to a multiple of 16
//
// Only the header changes after the first write. It lies within one sector, so neither kill -9 nor a power cut can tear it.
const (
	recordHeader = 16
	maxRecord    = 64 << 10
	// writeStep is the size of the steps in which the kernel copies a write. kill -9 can end a write between two of them.
	writeStep = 4096
)

// JournalFile has the methods of *os.File that a Journal needs.
type JournalFile interface {
	io.WriterAt
	Truncate(size int64) error
	Sync() error
}

// Journal keeps a node's bookings until the log has them. Unlike a [File], it stays valid after a power cut: a lost write loses its
// own units, and cannot make any count twice. The zero value is only in memory.
type Journal struct {
	file     JournalFile
	seed     uint32 // of the checksums, so that a node with a new ID does not send the bookings again
	count    atomic.Int64
	unsynced atomic.Bool
	failure  atomic.Pointer[error] // of a write since the last Flush

	mu     sync.Mutex // taken after shard.mu
	queue  []*booking // in the order of their IDs
	number uint64     // of this process's last booking
	size   int64
}

// booking is a quota.Booking on its way to the log. The lock of its quota's shard guards Units, sent and record.
type booking struct {
	*quota.Booking
	item   *quota.Item
	sent   bool // the log may have it, so it must not change any more
	record []byte
	offset int64
}

// OpenJournal returns the journal of a node. data is the content of file. It skips damaged records, and reports whether there were any.
func OpenJournal(node string, file JournalFile, data []byte) (j *Journal, damaged bool, err error) {
	j = &Journal{file: file, seed: crc32.ChecksumIEEE([]byte(node))}
	for at := 0; at+recordHeader <= len(data); {
		it, size := j.decode(data[at:], int64(at))
		if it == nil {
			at += recordHeader // each record begins at a multiple of this
			continue
		}
		// The previous process may have sent the booking, so this one must not add to it.
		j.queue = append(j.queue, &booking{Booking: it.Booking, item: it, sent: true})
		if int64(at) != j.size { // bytes were skipped since the last valid record
			damaged = true
		}
		at += size
		j.size = int64(at)
	}
	// After a power cut, records from before a truncation may follow newer ones.
	slices.SortFunc(j.queue, func(a, b *booking) int { return a.ID.Compare(b.ID) })
	j.count.Store(int64(len(j.queue)))
	j.unsynced.Store(len(data) > 0)
	rest := data[j.size:]
	if len(rest) == 0 {
		return j, damaged, nil
	}
	// A record that kill -9 has cut off is not damage, because its request was not answered. The file then ends at a step
	// of the write, before the end that the record's header announces.
	interrupted := len(data)%writeStep == 0 && recordSize(int(binary.LittleEndian.Uint32(rest[4:]))) > len(rest)
	if !interrupted {
		damaged = true
	}
	return j, damaged, file.Truncate(j.size)
}

// recordSize returns the bytes of a record's header and item, rounded up to a multiple of recordHeader.
func recordSize(itemLength int) int { return (2*recordHeader + itemLength - 1) &^ (recordHeader - 1) }

// checksum returns the value for a record's first four bytes. It is valid only for this node and at this offset.
func (j *Journal) checksum(record []byte, offset int64) uint32 {
	return crc32.Update(j.seed+uint32(offset), crc32.IEEETable, record[4:])
}

// decode returns the item and the size of the record at the beginning of data. The item is nil if there is no valid record.
func (j *Journal) decode(data []byte, offset int64) (it *quota.Item, size int) {
	length := int(min(binary.LittleEndian.Uint32(data[4:]), maxRecord))
	size = recordSize(length)
	if size > min(len(data), maxRecord) || binary.LittleEndian.Uint32(data) != j.checksum(data[:size], offset) {
		return nil, 0
	}
	it, err := quota.Decode[quota.Item](data[recordHeader:][:length])
	if err != nil || it.Booking == nil {
		return nil, 0
	}
	// The item has only the units of the first write. The header has those that were added since, too.
	it.Booking.Units = int64(binary.LittleEndian.Uint64(data[8:]))
	return it, size
}

// add gives the item's booking its ID, and appends it to the queue and the file.
func (j *Journal) add(incarnation uint64, it *quota.Item) *booking {
	j.mu.Lock()
	j.number++
	it.Booking.ID = quota.BookingID{Incarnation: incarnation, Number: j.number}
	encoded := quota.Encode(it)
	b := &booking{Booking: it.Booking, item: it, record: make([]byte, recordSize(len(encoded))), offset: j.size}
	binary.LittleEndian.PutUint32(b.record[4:], uint32(len(encoded)))
	copy(b.record[recordHeader:], encoded)
	j.queue = append(j.queue, b)
	j.size += int64(len(b.record))
	j.count.Add(1)
	j.write(b) // under the lock, so that kill -9 leaves no hole
	j.mu.Unlock()
	return b
}

// write hands a booking to the kernel. If that fails, the booking still reaches the log, unless the process ends first.
func (j *Journal) write(b *booking) {
	if j.file == nil {
		return
	}
	binary.LittleEndian.PutUint64(b.record[8:], uint64(b.Units))
	binary.LittleEndian.PutUint32(b.record, j.checksum(b.record, b.offset))
	if _, err := j.file.WriteAt(b.record, b.offset); err != nil {
		j.failure.Store(new(err))
	}
	j.unsynced.Store(true)
}

// Len returns the number of bookings that the log does not have yet.
func (j *Journal) Len() int { return int(j.count.Load()) }

// oldest returns up to limit bookings.
func (j *Journal) oldest(limit int) []*booking {
	if j.Len() == 0 {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.queue[:min(len(j.queue), limit)])
}

// take removes and returns the bookings up to last. They stay in the file until Flush empties it. If a new process
// sends them again, the log knows their IDs and does not count them twice.
func (j *Journal) take(last quota.BookingID) (taken []*booking) {
	if j.Len() == 0 {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for len(j.queue) > 0 && j.queue[0].ID.Compare(last) <= 0 {
		taken = append(taken, j.queue[0])
		j.queue[0] = nil
		j.queue = j.queue[1:]
	}
	j.count.Store(int64(len(j.queue)))
	return taken
}

// Flush writes the bookings to the disk, or empties the file if the log has them all. It also returns the error of a failed write.
func (j *Journal) Flush() (err error) {
	if j.file == nil {
		return nil
	}
	j.mu.Lock()
	if len(j.queue) == 0 && j.size > 0 {
		err = j.file.Truncate(0)
		j.size = 0
	}
	j.mu.Unlock()
	failure := j.failure.Swap(nil)
	if failure != nil {
		err = errors.Join(err, *failure)
	}
	unsynced := j.unsynced.Swap(false) // before Sync, so that the next Flush covers a write that comes meanwhile
	if unsynced {
		err = errors.Join(err, j.file.Sync())
	}
	return err
}
