package limiter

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
)

// The file of debts is a row of slots, which the shards have in turn. A slot lies within one sector and is overwritten in place:
//
//	CRC-32 of the rest (4) · version (1) · nodeHash of the origin (8) · incarnation · sequence · note · zeros
//
// A slot with a wrong checksum is free.
const (
	debtsName    = "limits.debts"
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

type debtFile struct {
	f                 slotFile
	log               *slog.Logger
	unsynced, failing atomic.Bool
	syncedAt          int64 // monotonic; the collector's own
}

func encodeDebt(d *debt) (slot [debtSlotLen]byte) {
	if d == nil || d.units == 0 {
		return slot
	}
	b := binary.LittleEndian.AppendUint64([]byte{debtsVersion}, d.origin)
	b = binary.AppendUvarint(binary.AppendUvarint(b, d.inc), d.seq)
	copy(slot[4:], appendNote(b, &d.debtNote))
	binary.LittleEndian.PutUint32(slot[:], crc32.ChecksumIEEE(slot[4:]))
	return slot
}

// decodeDebt returns nil for a free slot.
func decodeDebt(slot [debtSlotLen]byte) *debt {
	if slot[4] != debtsVersion || binary.LittleEndian.Uint32(slot[:]) != crc32.ChecksumIEEE(slot[4:]) {
		return nil
	}
	r := reader{b: slot[5:]}
	d := &debt{origin: r.fixed64(), inc: r.uvarint(), seq: r.uvarint(), debtNote: r.note()}
	if r.bad {
		return nil
	}
	return d
}

// open prepares ds, and reads the debts of earlier starts.
func (ds *debts) open(cfg *Config) error {
	ds.perShard, ds.wake = max(cfg.MaxBuckets/shardCount, 32), make(chan struct{}, 1)
	if cfg.Dir == "" {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(cfg.Dir, debtsName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("open debts: %w", err)
	}
	ds.file = &debtFile{f: f, log: cfg.Logger}
	data, err := io.ReadAll(f)
	if err != nil {
		return fmt.Errorf("read debts: %w", err)
	}
	ds.load(data)
	return syncDir(cfg.Dir)
}

func (ds *debts) load(data []byte) {
	for i := range len(data) / debtSlotLen {
		d, sh := decodeDebt([debtSlotLen]byte(data[i*debtSlotLen:])), &ds.shards[i%shardCount]
		if d == nil || ds.shard(&d.bucket) != sh {
			continue
		}
		if twin := sh.find(d.bucket, d.origin); twin != nil { // its slot was not cleared before a crash
			d.units = max(d.units, twin.units)
			sh.remove(twin)
		}
		d.slot = i / shardCount
		ds.put(d)
	}
}

// save writes the changed slots of a shard. Requests do not wait for it. After an error, the next call tries again.
func (ds *debts) save(shard int) {
	sh := &ds.shards[shard]
	sh.fileMu.Lock()
	defer sh.fileMu.Unlock()
	sh.mu.Lock()
	slots := make(map[int][debtSlotLen]byte, len(sh.unsaved))
	for i := range sh.unsaved {
		slots[i] = encodeDebt(sh.slots[i])
	}
	clear(sh.unsaved)
	sh.mu.Unlock()
	if ds.file == nil {
		return
	}
	for i, slot := range slots {
		_, err := ds.file.f.WriteAt(slot[:], int64(i*shardCount+shard)*debtSlotLen)
		if ds.file.report(err); err == nil {
			ds.file.unsynced.Store(true)
			continue
		}
		sh.mu.Lock()
		sh.unsaved[i] = struct{}{}
		sh.mu.Unlock()
	}
}

// report logs the first of a series of errors.
func (f *debtFile) report(err error) {
	if !f.failing.Swap(err != nil) && err != nil {
		f.log.Error("debts cannot be saved; a restart would forget the newest", "error", err)
	}
}

func (f *debtFile) syncSometimes(mono int64) {
	if f != nil && mono-f.syncedAt >= debtSyncNanos && f.unsynced.Swap(false) {
		f.syncedAt = mono
		f.report(f.f.Sync())
	}
}

func (ds *debts) close() (err error) {
	if ds.file == nil {
		return nil
	}
	for i := range ds.shards {
		ds.save(i)
	}
	if ds.file.unsynced.Load() {
		err = ds.file.f.Sync()
	}
	return errors.Join(err, ds.file.f.Close())
}
