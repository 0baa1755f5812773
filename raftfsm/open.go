package raftfsm

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"

	"sluice/limiter/base/durable"
	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Config is what Open needs. It is taken by value and not changed afterwards.
type Config struct {
	// Dir holds the database. It is made if it does not exist; nothing else may write into it.
	Dir string
	// ClusterID, if set, is the only cluster whose snapshots Restore accepts. If it is "", the cluster id in the state decides,
	// once InitCluster has set it.
	ClusterID string
	// Logger receives background messages. The default is slog.Default().
	Logger *slog.Logger
	// Fatal ends the process when the state cannot continue without differing from other replicas. The default logs the error
	// and calls os.Exit(3). If Fatal returns, as in tests, the FSM applies nothing more and returns ErrFailed.
	Fatal func(error)
	// Room waits until the disk has space for what an entry or a snapshot may make Badger write. If it gives up, it returns
	// false; the FSM then applies nothing more and returns ErrFailed. With nil, the FSM never waits.
	Room func() bool
	// IndexBytes bounds the memory of the index that speeds up look-ups of API keys. 0 means no bound.
	IndexBytes int64

	boot func() string           // BootID, except in tests
	step func(name string) error // called between the steps of a restore; an error is a crash there
}

// FSM is the replicated state. It implements raft.FSM, raft.BatchingFSM and raft.ConfigurationStore; Raft calls these
// methods from one goroutine. All others are safe for concurrent use.
type FSM struct {
	config Config
	logger *slog.Logger

	current atomic.Pointer[handle] // nil once closed
	retired sync.WaitGroup         // closing of databases that were replaced

	epochs   record.Epochs
	index    atomic.Uint64
	time     atomic.Int64
	limiter  atomic.Pointer[state.LimiterState]
	nodes    atomic.Pointer[[]state.NodeInfo]
	resets   atomic.Pointer[[]state.Reset]
	settings atomic.Pointer[[]state.Settings]
	level    atomic.Uint64
	keyring  atomic.Pointer[state.GossipKeyring]
	view     *View
	waiting  waiters
	closed   chan struct{}
	closing  sync.Once
	ended    error // Close's result; read after closing

	failOnce sync.Once
	failed   atomic.Bool

	subscribersMu  sync.Mutex
	subscribers    map[uint64]func()
	nextSubscriber uint64
	quotaFollower  atomic.Pointer[func([]quota.Change) error]

	checkpointFollower atomic.Pointer[func(*Moment)]

	// Only Raft's goroutine looks at these.
	log      Log // see UseLog
	at       record.Applied
	unlooked int // bytes written since memtables were last looked for
	requests batch.Requests
}

// Open opens the state in config.Dir, or begins an empty one.
//
// What a crash left of an unfinished restore is removed. After a crash of the machine (not of the process) the database is
// thrown away: its last writes were never synced, and a hole in them could not be seen. AppliedIndex is then 0 and Raft's
// snapshot and log, which are synced, build it again. If the system does not tell one boot from another, every crash counts as
// one of the machine.
//
// Errors: ErrSchema, ErrDamaged, and errors of the file system or Badger, for example if the directory is already open.
func Open(config Config) (*FSM, error) {
	if config.Dir == "" {
		return nil, errors.New("open state: no directory")
	}
	config.Logger = cmp.Or(config.Logger, slog.Default())
	if config.boot == nil {
		config.boot = BootID
	}
	if config.step == nil {
		config.step = func(string) error { return nil }
	}
	f := &FSM{config: config, logger: config.Logger, closed: make(chan struct{}), subscribers: make(map[uint64]func())}
	f.view = record.NewView(viewed{f})
	if f.config.Fatal == nil {
		f.config.Fatal = func(err error) {
			f.logger.Error("replicated state failed, ending the process", "error", err)
			os.Exit(3)
		}
	}
	if err := f.open(); err != nil {
		return nil, fmt.Errorf("open state: %w", err)
	}
	return f, nil
}

func (f *FSM) open() error {
	dir := f.config.Dir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	name, err := readCurrent(dir)
	if err != nil {
		return err
	}
	boot := f.config.boot()
	running, err := os.ReadFile(filepath.Join(dir, runningFile))
	switch {
	case errors.Is(err, os.ErrNotExist):
	case err != nil:
		return err
	case name != "" && (boot == "" || string(running) != boot): // if the boot is not known, it may be another one
		f.logger.Warn("the machine may have stopped while the state was open: building it again from the raft snapshot and log")
		if err := os.Remove(filepath.Join(dir, currentFile)); err != nil {
			return err
		}
		if err := durable.Sync(dir); err != nil {
			return err
		}
		name = ""
	}
	// A database directory without CURRENT never came to hold an applied entry, or was just thrown away.
	if err := removeStale(dir, name); err != nil {
		return err
	}
	fresh := name == ""
	if fresh {
		if name, err = nextDB(dir); err != nil {
			return err
		}
	}
	if err := durable.WriteFile(filepath.Join(dir, runningFile), ".tmp", []byte(boot)); err != nil {
		return err
	}
	path := filepath.Join(dir, name)
	if !fresh {
		if err := verifyStopped(path); err != nil {
			return err
		}
	}
	db, err := openDB(path, f.logger)
	if err != nil {
		return err
	}
	f.reserveMemtables(path)
	if fresh {
		err = f.begin(db, path, name)
	}
	if err == nil {
		err = f.adopt(newHandle(db, path))
	}
	if err != nil {
		return errors.Join(err, db.Close())
	}
	return nil
}

// begin makes an empty database the current one.
func (f *FSM) begin(db *badger.DB, path, name string) error {
	err := db.Update(func(txn *badger.Txn) error {
		return txn.Set(record.AtSchema, binary.BigEndian.AppendUint16(nil, record.SchemaVersion))
	})
	if err != nil {
		return err
	}
	if err := syncDatabase(db, path); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(f.config.Dir, currentFile), ".tmp", []byte(name))
}

// adopt reads what is kept in memory beside the database and makes it the one in use. It returns without a change if the
// database is not fit.
func (f *FSM) adopt(h *handle) error {
	var at record.Applied
	var limiter *state.LimiterState
	var nodes []state.NodeInfo
	var resets []state.Reset
	var settings []state.Settings
	var level uint64
	var keyring *state.GossipKeyring
	err := h.db.View(func(txn *badger.Txn) error {
		r := stored{txn}
		schema, err := r.Get(record.AtSchema)
		if err != nil {
			return err
		}
		if schema == nil {
			return damagedf(h.dir, "its first record is missing")
		}
		if len(schema) != 2 || binary.BigEndian.Uint16(schema) != record.SchemaVersion {
			return fmt.Errorf("%w: %x, this one reads %d", ErrSchema, schema, record.SchemaVersion)
		}
		value, err := r.Get(record.AtApplied)
		if err != nil {
			return err
		}
		if value != nil {
			var ok bool
			if at, ok = record.DecodeApplied(value); !ok {
				return fmt.Errorf("applied index is garbled: %x", value)
			}
		}
		if limiter, err = record.ReadLimiter(r); err != nil {
			return err
		}
		if nodes, err = record.All[state.NodeInfo](r, record.Node); err != nil {
			return err
		}
		if resets, err = record.All[state.Reset](r, record.Reset); err != nil {
			return err
		}
		if settings, err = record.All[state.Settings](r, record.Settings); err != nil {
			return err
		}
		if level, err = record.ReadLevel(r); err != nil {
			return err
		}
		if keyring, err = record.ReadGossipKeyring(r); err != nil {
			return err
		}
		return r.Ascend(record.KeyUse.Prefix(), nil, func(_, _ []byte) (bool, error) {
			h.touched.Store(true)
			return false, nil
		})
	})
	if err != nil {
		return err
	}
	h.keys.maxBytes = f.config.IndexBytes
	filling := h.db.NewTransaction(false) // before anything is committed that the index has to follow
	f.at = at
	f.requests = batch.Requests{}
	if old := f.current.Swap(h); old != nil {
		f.retire(old)
	}
	// The order is that of a commit. Whoever reads the new level reads the new state, and whoever reads the new horizon reads the new level.
	f.resets.Store(&resets)
	f.settings.Store(&settings)
	f.level.Store(level)
	f.keyring.Store(keyring)
	f.nodes.Store(&nodes)
	f.limiter.Store(limiter)
	// After the swap: whoever reads the new epoch reads the new state.
	f.epochs.Raise(state.OnEverything)
	f.time.Store(at.Time)
	f.index.Store(at.Index)
	f.waiting.wake(at.Index)
	if !h.retain() {
		filling.Discard() // closed meanwhile
		return nil
	}
	go f.fillIndexes(h, filling)
	return nil
}

// fillIndexes fills the indexes of a database, as long as that is the one in use. It releases h, for which whoever closes the
// database waits.
func (f *FSM) fillIndexes(h *handle, txn *badger.Txn) {
	defer h.release()
	defer txn.Discard()
	going := func() bool { return f.current.Load() == h }
	defer func() {
		if err := h.plans.fill(txn, going); err != nil && going() {
			f.logger.Warn("plans of organizations not indexed, each organization is looked up in the database", "error", err)
		}
	}()
	n, err := h.keys.fill(txn, going)
	switch {
	case err != nil:
		f.logger.Warn("hashes of keys not indexed, each is looked up in the database", "error", err)
	case h.keys.abandoned.Load():
		f.logger.Info("too many keys for their index, each is looked up in the database at its first use")
	case h.keys.complete():
		f.logger.Debug("hashes of keys indexed", "hashes", n)
	}
}

// retire closes a replaced database and removes its directory once the last reader is done.
func (f *FSM) retire(old *handle) {
	old.release()
	f.retired.Go(func() {
		if err := old.close(); err != nil {
			f.logger.Warn("close replaced database", "error", err)
		}
		if err := os.RemoveAll(old.dir); err != nil {
			f.logger.Warn("remove replaced database", "error", err)
		}
	})
}

// acquire returns the database in use, retained. The caller releases it.
func (f *FSM) acquire() (*handle, error) {
	for {
		h := f.current.Load()
		if h == nil {
			return nil, ErrClosed
		}
		if h.retain() {
			return h, nil
		}
	}
}

// Close waits for running reads and snapshots, then closes the database. Raft must have been shut down. Idempotent.
func (f *FSM) Close() error {
	f.closing.Do(func() {
		close(f.closed)
		h := f.current.Swap(nil)
		h.release()
		if !f.room() {
			// Badger would write what it has in memory into a new table, and die of the first page without a block. The process ends here
			// as a kill would end it: all that was committed is in the memtable's log.
			f.logger.Warn("no room to close the state: the next start finds it as after a kill")
			return
		}
		err := h.close()
		f.retired.Wait()
		if err == nil {
			err = syncFiles(h.dir)
		}
		// Only a database that is closed and on disk may be trusted after a reboot.
		if err == nil {
			if err = os.Remove(filepath.Join(f.config.Dir, runningFile)); err == nil {
				err = durable.Sync(f.config.Dir)
			}
		}
		if err != nil {
			f.ended = fmt.Errorf("close state: %w", err)
		}
	})
	return f.ended
}

// fail ends the process; see Config.Fatal.
func (f *FSM) fail(err error) {
	f.failed.Store(true)
	f.failOnce.Do(func() { f.config.Fatal(err) })
}

// AppliedIndex returns the index of the last log entry in the state: the newest command or configuration applied. Raft's own
// entries (no-ops, barriers) do not reach the state and do not raise it.
func (f *FSM) AppliedIndex() uint64 { return f.index.Load() }

// Time returns the log's time as of the last applied entry, Unix milliseconds; 0 before the first command. Wait-free.
func (f *FSM) Time() int64 { return f.time.Load() }

// Epoch returns a number that rises with each entry that may end or narrow what a credential can do, and with each restore. It
// rises after the change is readable and before the proposer gets its answer. So a credential that was read after Epoch
// returned e stays correct as long as Epoch returns e.
func (f *FSM) Epoch() uint64 { return f.epochs.Now() }

// WaitApplied returns once the entry at index is applied here. index is a command's or a configuration's; see
// AppliedIndex. Errors: the context's cause, ErrClosed, ErrFailed.
func (f *FSM) WaitApplied(ctx context.Context, index uint64) error {
	if f.index.Load() >= index {
		return nil
	}
	done := f.waiting.add(index)
	defer f.waiting.remove(done)
	// It may have been applied between the look and the entry in the list.
	if f.index.Load() >= index {
		return nil
	}
	if f.failed.Load() {
		return ErrFailed
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-f.closed:
		return ErrClosed
	}
}
