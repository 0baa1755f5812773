package debt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"sluice/limiter/base/durable"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// The debt file is an array of slots of equal size, each for one debt. Slot i of the file belongs to shard i modulo
// rule.ShardCount. A slot lies within one disk sector and is overwritten in place. Its format is, in the notation of package
// wire:
//
//	CRC-32 of the rest (4) · version (1) · origin's node hash (8) · incarnation · sequence number · note · tenant · zero padding
//
// The origin is the node that owes the debt. The note describes the debt, in the format given in packets.go. The incarnation (the
// origin's process number) and the sequence number tell how recent the note is. A slot with a wrong checksum is free. A program
// that knows no tenants skips that field as padding, and its own padding is read as the tenant 0.

const (
	// DebtsName is the name of the debt file in the limiter's directory.
	DebtsName = "limits.debts"
	// debtsVersion is the version of a slot's format.
	debtsVersion = 1
	// debtSlotLen is the size of a slot in bytes.
	debtSlotLen = 128
	// debtSyncNanos is the shortest time between two syncs of the file.
	debtSyncNanos = int64(1e9)
)

// slotFile has the methods of *os.File that a DebtFile needs. The simulator supplies its own implementation.
type slotFile interface {
	io.WriterAt
	io.Closer
	Sync() error
}

// DebtFile is the open file in which a node stores its debts.
type DebtFile struct {
	F        slotFile
	log      *slog.Logger
	unsynced atomic.Bool // true if a slot was written since the last sync
	failing  atomic.Bool // true if the last write or sync failed
	syncedAt int64       // the monotonic time of the last sync; only the goroutine that pays debts uses it
}

// encodeDebt returns the slot that stores d. If d is nil or paid, it returns a free slot, which is all zeros.
func encodeDebt(d *debt) (slot [debtSlotLen]byte) {
	if d == nil || d.Units == 0 {
		return slot
	}
	b := binary.LittleEndian.AppendUint64([]byte{debtsVersion}, d.Origin)
	b = binary.AppendUvarint(b, d.Inc)
	b = binary.AppendUvarint(b, d.Seq)
	copy(slot[4:], wire.AppendTenantNote(b, &d.DebtNote))
	binary.LittleEndian.PutUint32(slot[:], crc32.ChecksumIEEE(slot[4:]))
	return slot
}

// decodeDebt returns the debt that slot stores. It returns nil if the slot is free or damaged.
func decodeDebt(slot [debtSlotLen]byte) *debt {
	if slot[4] != debtsVersion || binary.LittleEndian.Uint32(slot[:]) != crc32.ChecksumIEEE(slot[4:]) {
		return nil
	}
	r := wire.Reader{B: slot[5:]}
	d := &debt{Origin: r.Fixed64(), Inc: r.Uvarint(), Seq: r.Uvarint(), DebtNote: r.TenantNote()}
	if r.Bad {
		return nil
	}
	return d
}

// Open initializes ds, opens or creates the debt file in dir, and loads the debts of earlier processes. If dir is "", debts are
// kept only in memory. maxBuckets determines how many debts ds can hold.
func (ds *Debts) Open(dir string, maxBuckets int, log *slog.Logger) error {
	ds.PerShard = max(maxBuckets/rule.ShardCount, 32)
	ds.Wake = make(chan struct{}, 1)
	if dir == "" {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(dir, DebtsName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("open debts: %w", err)
	}
	ds.File = &DebtFile{F: f, log: log}
	data, err := io.ReadAll(f)
	if err != nil {
		return fmt.Errorf("read debts: %w", err)
	}
	ds.Load(data)
	return durable.Sync(dir)
}

// Load adds the debts in data, the contents of a debt file, to ds. It skips damaged slots. It takes no locks, so it must be
// called before ds is used.
func (ds *Debts) Load(data []byte) {
	for i := range len(data) / debtSlotLen {
		d := decodeDebt([debtSlotLen]byte(data[i*debtSlotLen:]))
		sh := &ds.Shards[i%rule.ShardCount]
		if d == nil || ds.Shard(&d.Bucket) != sh {
			continue
		}
		// A debt that was removed and added again can be in the file twice, if the process crashed before it cleared the old
		// slot. Keep the higher amount, because that admits less.
		if duplicate := sh.Find(d.Bucket, d.Origin); duplicate != nil {
			d.Units = max(d.Units, duplicate.Units)
			ds.remove(sh, duplicate)
		}
		d.slot = i / rule.ShardCount
		ds.Put(d)
	}
	for i := range ds.Shards {
		sh := &ds.Shards[i]
		sh.free = nil
		for slot, d := range slices.Backward(sh.slots) {
			if d == nil {
				sh.free = append(sh.free, slot)
			}
		}
	}
}

// save writes the changed slots of a shard to the file. It releases the mutex sh.mu before it writes, so other requests need not
// wait for the disk. If a write fails, the next call tries again.
func (ds *Debts) save(shard int) {
	sh := &ds.Shards[shard]
	sh.fileMu.Lock()
	defer sh.fileMu.Unlock()
	sh.mu.Lock()
	if len(sh.unsaved) == 0 {
		sh.mu.Unlock()
		return
	}
	slots := make(map[int][debtSlotLen]byte, len(sh.unsaved))
	for i := range sh.unsaved {
		slots[i] = encodeDebt(sh.slots[i])
	}
	clear(sh.unsaved)
	sh.mu.Unlock()
	if ds.File == nil {
		return
	}
	for i, slot := range slots {
		_, err := ds.File.F.WriteAt(slot[:], int64(i*rule.ShardCount+shard)*debtSlotLen)
		ds.File.report(err)
		if err == nil {
			ds.File.unsynced.Store(true)
			continue
		}
		sh.mu.Lock()
		sh.unsaved[i] = struct{}{}
		sh.mu.Unlock()
	}
}

// report logs err, unless err is nil or the previous operation on the file failed too.
func (f *DebtFile) report(err error) {
	wasFailing := f.failing.Swap(err != nil)
	if err != nil && !wasFailing {
		f.log.Error("debts cannot be saved; a restart would forget the newest", "error", err)
	}
}

// syncSometimes syncs the file if it has unsynced writes, but at most once every debtSyncNanos. The parameter mono is the current
// time in monotonic nanoseconds. f may be nil.
func (f *DebtFile) syncSometimes(mono int64) {
	if f == nil || mono-f.syncedAt < debtSyncNanos {
		return
	}
	unsynced := f.unsynced.Swap(false)
	if unsynced {
		f.syncedAt = mono
		f.report(f.F.Sync())
	}
}

// Close writes the unsaved debts, and syncs and closes the file.
func (ds *Debts) Close() (err error) {
	if ds.File == nil {
		return nil
	}
	for i := range ds.Shards {
		ds.save(i)
	}
	if ds.File.unsynced.Load() {
		err = ds.File.F.Sync()
	}
	return errors.Join(err, ds.File.F.Close())
}
