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
	"sync/atomic"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// The file of debts is a row of slots, which the shards have in turn. A slot lies within one sector and is overwritten in place:
//
//	CRC-32 of the rest (4) · version (1) · nodeHash of the origin (8) · incarnation · sequence · note · zeros
//
// A slot with a wrong checksum is free.
const (
	DebtsName    = "limits.debts"
	debtsVersion = 1
	debtSlotLen  = 128
	// debtSyncNanos is the least time between two syncs.
	debtSyncNanos = int64(1e9)
)

type slotFile interface {
	io.WriterAt
	io.Closer
	Sync() error
}

type DebtFile struct {
	F                 slotFile
	log               *slog.Logger
	unsynced, failing atomic.Bool
	syncedAt          int64 // monotonic; the collector's own
}

func encodeDebt(d *debt) (slot [debtSlotLen]byte) {
	if d == nil || d.Units == 0 {
		return slot
	}
	b := binary.LittleEndian.AppendUint64([]byte{debtsVersion}, d.Origin)
	b = binary.AppendUvarint(binary.AppendUvarint(b, d.Inc), d.Seq)
	copy(slot[4:], wire.AppendNote(b, &d.DebtNote))
	binary.LittleEndian.PutUint32(slot[:], crc32.ChecksumIEEE(slot[4:]))
	return slot
}

// decodeDebt returns nil for a free slot.
func decodeDebt(slot [debtSlotLen]byte) *debt {
	if slot[4] != debtsVersion || binary.LittleEndian.Uint32(slot[:]) != crc32.ChecksumIEEE(slot[4:]) {
		return nil
	}
	r := wire.Reader{B: slot[5:]}
	d := &debt{Origin: r.Fixed64(), Inc: r.Uvarint(), Seq: r.Uvarint(), DebtNote: r.Note()}
	if r.Bad {
		return nil
	}
	return d
}

// Open prepares ds, and reads the debts of earlier starts.
func (ds *Debts) Open(dir string, maxBuckets int, log *slog.Logger) error {
	ds.PerShard, ds.Wake = max(maxBuckets/rule.ShardCount, 32), make(chan struct{}, 1)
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
	return clock.SyncDir(dir)
}

func (ds *Debts) Load(data []byte) {
	for i := range len(data) / debtSlotLen {
		d, sh := decodeDebt([debtSlotLen]byte(data[i*debtSlotLen:])), &ds.Shards[i%rule.ShardCount]
		if d == nil || ds.Shard(&d.Bucket) != sh {
			continue
		}
		if twin := sh.Find(d.Bucket, d.Origin); twin != nil { // its slot was not cleared before a crash
			d.Units = max(d.Units, twin.Units)
			sh.remove(twin)
		}
		d.slot = i / rule.ShardCount
		ds.Put(d)
	}
}

// save writes the changed slots of a shard. Requests do not wait for it. After an error, the next call tries again.
func (ds *Debts) save(shard int) {
	sh := &ds.Shards[shard]
	sh.fileMu.Lock()
	defer sh.fileMu.Unlock()
	sh.mu.Lock()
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
		if ds.File.report(err); err == nil {
			ds.File.unsynced.Store(true)
			continue
		}
		sh.mu.Lock()
		sh.unsaved[i] = struct{}{}
		sh.mu.Unlock()
	}
}

// report logs the first of a series of errors.
func (f *DebtFile) report(err error) {
	if !f.failing.Swap(err != nil) && err != nil {
		f.log.Error("debts cannot be saved; a restart would forget the newest", "error", err)
	}
}

func (f *DebtFile) syncSometimes(mono int64) {
	if f != nil && mono-f.syncedAt >= debtSyncNanos && f.unsynced.Swap(false) {
		f.syncedAt = mono
		f.report(f.F.Sync())
	}
}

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
