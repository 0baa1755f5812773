package raftfsm

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"

	"sluice/limiter/base/durable"
)

// Names inside Config.Dir. The database lives in a subdirectory, named by CURRENT; a restore makes another one and then
// replaces CURRENT, which is the one moment when the new state takes over.
const (
	currentFile = "CURRENT"
	runningFile = "RUNNING"
	dbPrefix    = "db-"
)

// handle is an open database with the number of its users: the FSM itself, and running reads and snapshots. It is closed when
// the last one lets go, so a read begun before a restore ends on the state that it began on.
type handle struct {
	db   *badger.DB
	dir  string
	refs atomic.Int64
	idle chan struct{} // closed when refs has come to 0

	readers readers
	keys    *hashIndex  // follows the commits
	plans   *planIndex  // likewise
	quotas  *quotaCache // likewise
	touched atomic.Bool // there are, or were, records of record.KeyUse, which only logs older than KeyUsage make
}

func newHandle(db *badger.DB, dir string) *handle {
	h := &handle{db: db, dir: dir, idle: make(chan struct{}), keys: new(hashIndex), plans: newPlanIndex()}
	h.quotas = newQuotaCache(quotaCacheBytes)
	h.refs.Store(1)
	return h
}

// close waits for the last user, then closes the database.
func (h *handle) close() error {
	<-h.idle
	h.readers.clear()
	return h.db.Close()
}

// retain reports false if the handle is past use.
func (h *handle) retain() bool {
	for {
		n := h.refs.Load()
		if n == 0 {
			return false
		}
		if h.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (h *handle) release() {
	if h.refs.Add(-1) == 0 {
		close(h.idle)
	}
}

// blockCache holds blocks of tables as they are once decompressed, in bytes: some for keys that are looked up again before
// authapi has them in its own cache, and for what rules read while a batch is applied.
const blockCache = 16 << 20

// openDB opens one database directory with settings for some million small records.
//
// Snappy halves the tables, and adds about 20 µs to the lookup of an uncached key. ZSTD would save another fifth, but double
// the time of compactions. Compressed and uncompressed tables may coexist. Records have no TTL, because Badger would read the
// wall clock for it.
func openDB(dir string, logger *slog.Logger) (_ *badger.DB, err error) {
	defer func() {
		if r := recover(); r != nil { // Badger's way to say that it cannot make sense of a file
			err = damagedf(dir, "%v", r)
		}
	}()
	opts := badger.DefaultOptions(dir)
	opts.Logger = badgerLogger{logger}
	opts.MetricsEnabled = false
	opts.DetectConflicts = false     // one writer
	opts.MemTableSize = memtableSize // never less: a memtable that a larger setting left on the disk would not fit, and end the process
	opts.NumMemtables = 2
	opts.TableSizeMultiplier = 1 // a table in the making takes several times its size in memory, and some are at a time
	opts.NumCompactors = 2       // the fewest that Badger takes; each wakes an idle node 20 times a second
	opts.NumGoroutines = 2
	// Tables are mapped files, and all of them are in memory after an import or a snapshot: half the size is half the memory.
	opts.Compression = options.Snappy
	opts.BlockCacheSize = blockCache
	opts.IndexCacheSize = 0
	// A read asks every table that may have the key, and each false positive decompresses a block. Badger's filters are smaller
	// than this rate implies: the default gives 7 bits per record and about 4 % of false positives. This gives 14 bits and 0.1 %.
	opts.BloomFalsePositive = 0.0001
	opts.ValueLogFileSize = 32 << 20 // holds values above 1 MiB only, of which there are none
	opts.NumVersionsToKeep = 1
	// Apply's durability comes from the Raft log; see Sync before snapshots and the RUNNING file.
	opts.SyncWrites = false
	db, err := openOnceUnlocked(opts)
	if errors.Is(err, badger.ErrEncryptionKeyMismatch) { // nothing is encrypted: the file is not what was written
		return nil, damagedf(filepath.Join(dir, badger.KeyRegistryFileName), "%v", err)
	}
	if err != nil {
		return nil, fmt.Errorf("open database: %w", err)
	}
	return db, nil
}

// lockTimeout is how long a database may stay locked after it was closed.
const lockTimeout = 2 * time.Second

// openOnceUnlocked waits for the lock of the database. Badger unlocks by closing a file, and a child process, such as a password
// hasher, shares that file until it runs its own program. Badger's error keeps only the text of its cause.
func openOnceUnlocked(opts badger.Options) (*badger.DB, error) {
	for waited := time.Duration(0); ; waited += lockTimeout / 100 {
		db, err := badger.Open(opts)
		if err == nil || !strings.HasSuffix(err.Error(), syscall.EWOULDBLOCK.Error()) || waited >= lockTimeout {
			return db, err
		}
		time.Sleep(lockTimeout / 100) //nolint:forbidigo // it decides when the database opens, and nothing in the state
	}
}

// badgerLogger passes warnings and errors on; Badger's informational lines are debug lines here.
type badgerLogger struct{ logger *slog.Logger }

func (l badgerLogger) Errorf(format string, args ...any) {
	l.logger.Error("badger", "text", strings.TrimSpace(fmt.Sprintf(format, args...)))
}

// Warningf leaves what Badger says of its caches to debug: that of blocks is small on purpose, and a backup reads past it.
func (l badgerLogger) Warningf(format string, args ...any) {
	if strings.Contains(format, "might be too small") || strings.HasPrefix(format, "Cache life expectancy") {
		l.Infof(format, args...)
		return
	}
	l.logger.Warn("badger", "text", strings.TrimSpace(fmt.Sprintf(format, args...)))
}

func (l badgerLogger) Infof(format string, args ...any) {
	l.logger.Debug("badger", "text", strings.TrimSpace(fmt.Sprintf(format, args...)))
}

func (l badgerLogger) Debugf(string, ...any) {}

// syncDatabase makes everything written so far survive a power loss. db.Sync alone covers only the active memtable's
// log: one that is being flushed at this moment has neither a synced log nor a table yet.
func syncDatabase(db *badger.DB, dir string) error {
	if err := db.Sync(); err != nil {
		return fmt.Errorf("sync database: %w", err)
	}
	return syncFiles(dir)
}

// syncFiles syncs every file of a directory and the directory itself. A file that vanishes meanwhile was replaced by a
// synced one.
func syncFiles(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("sync %s: %w", filepath.Base(dir), err)
	}
	for _, entry := range entries {
		if !entry.Type().IsRegular() {
			continue
		}
		if err := durable.Sync(filepath.Join(dir, entry.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("sync %s: %w", entry.Name(), err)
		}
	}
	if err := durable.Sync(dir); err != nil {
		return fmt.Errorf("sync %s: %w", filepath.Base(dir), err)
	}
	return nil
}

// readCurrent returns the name of the database directory in use, or "" before the first start.
func readCurrent(dir string) (string, error) {
	content, err := os.ReadFile(filepath.Join(dir, currentFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	name := strings.TrimSpace(string(content))
	_, ok := dbNumber(name)
	if ok {
		_, err = os.Stat(filepath.Join(dir, name))
	}
	if !ok || errors.Is(err, fs.ErrNotExist) {
		return "", damagedf(filepath.Join(dir, currentFile), "it names %q, which is not a database directory", name)
	}
	return name, err
}

func dbName(number uint64) string { return fmt.Sprintf("%s%06d", dbPrefix, number) }

func dbNumber(name string) (uint64, bool) {
	digits, ok := strings.CutPrefix(name, dbPrefix)
	if !ok {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, err == nil
}

// removeStale deletes the database directories that a restore began and did not finish, or left behind.
func removeStale(dir, current string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if _, ok := dbNumber(entry.Name()); ok && entry.Name() != current {
			if err := os.RemoveAll(filepath.Join(dir, entry.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

// RemoveUnfinished removes what a crash left of an unfinished restore in the directory of a state that is not open. Open does so too, but
// needs room for its own files.
func RemoveUnfinished(dir string) error {
	current, err := readCurrent(dir)
	if err == nil {
		err = removeStale(dir, current)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged) { // Open reports the damage
		return nil
	}
	return err
}

// nextDB is the directory for a new database: a name that no directory has.
func nextDB(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	var highest uint64
	for _, entry := range entries {
		if number, ok := dbNumber(entry.Name()); ok {
			highest = max(highest, number)
		}
	}
	return dbName(highest + 1), nil
}

// BootID tells one run of the operating system from another; "" if that is not known.
func BootID() string {
	id, err := durable.BootID()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(id)
}

// waiters lets goroutines wait for an index.
type waiters struct {
	mu      sync.Mutex
	waiting map[chan struct{}]uint64
}

func (w *waiters) add(index uint64) chan struct{} {
	done := make(chan struct{})
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting == nil {
		w.waiting = make(map[chan struct{}]uint64)
	}
	w.waiting[done] = index
	return done
}

func (w *waiters) remove(done chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.waiting, done)
}

func (w *waiters) wake(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for done, wanted := range w.waiting {
		if wanted <= index {
			close(done)
			delete(w.waiting, done)
		}
	}
}
