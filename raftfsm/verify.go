package raftfsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
)

// Badger takes a block that it cannot read for one without records, ignores a table with a damaged index, and cuts a log where
// it is damaged. What is missing then looks as if it had never been there: a revoked key is valid again. So the files are
// checked before the node relies on them: at the start, and before a snapshot or a backup is made of them.
//
// The tables are read as files, not through Badger: it would answer from its cache, and it panics on some damage without naming the file.

// ErrDamaged means that a file of the state is damaged. After [SetAside], Raft's snapshot and log can build the state again.
var ErrDamaged = errors.New("the replicated state is damaged")

func damagedf(path, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", ErrDamaged, path, fmt.Sprintf(format, args...))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// verifyStopped checks the files of a database that is not open.
func verifyStopped(dir string) error {
	tables, err := readManifest(dir, false)
	if err != nil {
		return err
	}
	if err := verifyTables(dir, tables, min(runtime.GOMAXPROCS(0), 4)); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		switch path := filepath.Join(dir, entry.Name()); {
		case err != nil:
		case strings.HasSuffix(path, ".mem"):
			err = cmp.Or(verifyHeader(path), verifyMemtable(path))
		case strings.HasSuffix(path, ".vlog"):
			err = verifyHeader(path)
		case entry.Name() == badger.KeyRegistryFileName:
			_, err = readStart(path, keyRegistrySize)
		}
	}
	return err
}

const (
	logHeader       = 20 // of a memtable's log and a value log: the id of a key, which is 0, and its nonce
	keyRegistrySize = 28 // without keys
)

// verifyHeader checks the header of a log. Badger would refuse a wrong one too, but its errors do not tell damage from a full disk.
func verifyHeader(path string) error {
	header, err := readStart(path, logHeader)
	if err == nil && binary.BigEndian.Uint64(header) != 0 {
		return damagedf(path, "its header names an encryption key")
	}
	return err
}

// readStart returns the first bytes of a file. A shorter file is damaged.
func readStart(path string, size int) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	start := make([]byte, size)
	if _, err = file.ReadAt(start, 0); errors.Is(err, io.EOF) {
		return nil, damagedf(path, "it is cut off")
	}
	return start, err
}

// verifyRunning checks the tables of a database that is open. Those that it replaces meanwhile do not count.
func verifyRunning(dir string) error {
	for {
		tables, err := readManifest(dir, true)
		if err != nil {
			return err
		}
		damage := verifyTables(dir, tables, 1) // requests need the other processors
		if damage == nil {
			return nil
		}
		now, err := readManifest(dir, true)
		if err != nil {
			return err
		}
		if maps.Equal(tables, now) {
			return damage
		}
	}
}

// verify checks the tables of a database in use. Damage ends the process: see Config.Fatal.
func (f *FSM) verify(h *handle) error {
	err := verifyRunning(h.dir)
	if errors.Is(err, ErrDamaged) {
		f.fail(fmt.Errorf("%w; the node rebuilds the state at its next start", err))
	}
	return err
}

// readManifest lists the tables of a database. Badger stops at a record that seems to be cut off, and deletes the tables that it has not
// found by then. In a running database the last record may be in the making.
func readManifest(dir string, running bool) (map[uint64]badger.TableManifest, error) {
	path := filepath.Join(dir, badger.ManifestFilename)
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, damagedf(path, "it is missing")
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	const magic, header = 8, 8
	for at := magic; at < len(data); {
		rest := data[at:]
		if len(rest) < header || uint64(len(rest)-header) < uint64(binary.BigEndian.Uint32(rest)) {
			if running {
				break
			}
			return nil, damagedf(path, "the record at byte %d is cut off", at)
		}
		size := int(binary.BigEndian.Uint32(rest))
		record := rest[header : header+size]
		// Only the first one, of a new database, names no table.
		if crc32.Checksum(record, castagnoli) != binary.BigEndian.Uint32(rest[4:]) || size == 0 && at > magic {
			return nil, damagedf(path, "the record at byte %d does not match its checksum", at)
		}
		at += header + size
	}
	manifest, _, err := badger.ReplayManifestFile(file, 0, badger.DefaultOptions(dir).WithLogger(nil))
	if err != nil {
		return nil, damagedf(path, "%v", err)
	}
	return manifest.Tables, nil
}

// verifyTables reads every table whole, so many at a time, and compares the checksums of its index and its blocks.
func verifyTables(dir string, tables map[uint64]badger.TableManifest, atOnce int) error {
	ids := make(chan uint64)
	errs := make([]error, atOnce)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			for id := range ids {
				if errs[i] == nil {
					errs[i] = verifyTable(table.NewFilename(id, dir), id, tables[id])
				}
			}
		})
	}
	for _, id := range slices.Sorted(maps.Keys(tables)) {
		ids <- id
	}
	close(ids)
	wg.Wait()
	return errors.Join(errs...)
}

func verifyTable(path string, id uint64, info badger.TableManifest) (err error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return damagedf(path, "it is missing")
	}
	if errors.Is(err, syscall.EIO) {
		return damagedf(path, "%v", err)
	}
	if err != nil { // such as a missing permission, or too many open files
		return err
	}
	defer func() {
		if r := recover(); r != nil { // Badger's way to say that it cannot make sense of a length
			err = damagedf(path, "it cannot be read")
		}
	}()
	options := table.Options{Compression: info.Compression, BlockSize: 4 << 10}
	t, err := table.OpenInMemoryTable(data, id, &options)
	if err == nil {
		err = t.VerifyChecksum()
	}
	if err != nil {
		return damagedf(path, "a checksum does not match")
	}
	return nil
}

// verifyMemtable checks the log of a memtable, which a killed process leaves behind: entries, one of which may be unfinished, and zeros up
// to the end. Entries after a gap are those that Badger would drop.
func verifyMemtable(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	const maxHeader = 22
	at := min(logHeader, len(data))
	for {
		size, whole := walEntry(data[at:])
		if whole {
			at += size
			continue
		}
		end := min(at+max(size, maxHeader), len(data))
		if len(bytes.TrimLeft(data[end:], "\x00")) > 0 && !lacksOnlyItsStart(data[at:]) {
			return damagedf(path, "the entry at byte %d cannot be read", at)
		}
		return nil
	}
}

// lacksOnlyItsStart reports whether rest can be a last entry whose first bytes were not written yet. Go copies the aligned part of
// a large entry first, so a killed process can leave the entry without its header.
func lacksOnlyItsStart(rest []byte) bool {
	const alignment = 64
	start := len(rest) - len(bytes.TrimLeft(rest, "\x00"))
	if start == 0 || start > alignment {
		return false
	}
	for at := range len(bytes.TrimRight(rest, "\x00")) {
		if _, whole := walEntry(rest[at:]); whole {
			return false
		}
	}
	return true
}

// walEntry measures the entry at the beginning of data: two bytes, three numbers (the lengths of key and value, and the end of
// its life), key, value, CRC-32C. whole is false if that is not a complete entry; size is then what its header says, as far as
// that can be read.
func walEntry(data []byte) (size int, whole bool) {
	if len(data) < 2 {
		return 0, false
	}
	at := 2
	var numbers [3]uint64
	for i := range numbers {
		n, length := binary.Uvarint(data[at:])
		if length <= 0 {
			return 0, false
		}
		numbers[i], at = n, at+length
	}
	key, value := numbers[0], numbers[1]
	if key == 0 || key > 1<<16 || value > uint64(len(data)) {
		return 0, false
	}
	body := at + int(key) + int(value)
	if body+crc32.Size > len(data) {
		return 0, false
	}
	return body + crc32.Size, crc32.Checksum(data[:body], castagnoli) == binary.BigEndian.Uint32(data[body:])
}
