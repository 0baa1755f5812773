package limiter

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/table"
)

const (
	handoffPrefix = "limits.list-"
	// maxStored bounds the lists that wait for the log to say what becomes of them.
	maxStored = 16
	// handoffKeepMillis is how long a list's file is kept by the leaver's clock: no window that it speaks of, nor the one
	// after it, is open any more.
	handoffKeepMillis = 2 * calendar.MaxSeconds * 1000
	// entriesPerBucket is how many entries a list may have for each bucket that this node has room for.
	entriesPerBucket = 2 * table.RingLen
)

// Leave begins this node's permanent departure, which cannot be undone. When it returns nil, the departure is on disk. The node
// then spends and gives nothing, even after a restart, and every Take is Undecided. Its shares go to an heir: see WriteBequest.
//
// Errors: ErrConfig if there is no directory; errors of the mark's file, after which a retry is safe.
func (l *Limiter) Leave() error {
	l.highWaterMu.Lock()
	defer l.highWaterMu.Unlock()
	if l.highWater == nil {
		return fmt.Errorf("%w: a node that keeps no files cannot leave: it would not know at its next start", ErrConfig)
	}
	l.highWater.Leaving = true
	if err := l.highWater.Write(l.ledger.Inc, l.ledger.History.Load()); err != nil {
		return err
	}
	l.ledger.Depart()
	l.left.Store(true)
	return nil
}

// Leaving reports whether Leave was called, in this process or an earlier one.
func (l *Limiter) Leaving() bool { return l.left.Load() }

// WriteBequest writes the list that an heir must store, and returns its description for the log. It holds only a small part in
// memory at a time. After a newer SetState, it may write a different list. Errors: ErrNotLeaving, and errors of w.
func (l *Limiter) WriteBequest(w io.Writer) (Bequest, error) {
	if !l.left.Load() {
		return Bequest{}, ErrNotLeaving
	}
	return ledger.WriteHandoff(w, l.ledger)
}

// StoreBequest durably stores the list that leaver wrote. The list counts once SetState brings a Leave that names it and this
// node. Storing a list twice is harmless. Errors: ErrLeaving, ErrBequest, and file errors.
func (l *Limiter) StoreBequest(leaver string, list [32]byte, r io.Reader) error {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	switch {
	case l.left.Load():
		return ErrLeaving
	case l.cfg.Dir == "":
		return fmt.Errorf("%w: a node that keeps no files cannot be an heir", ErrConfig)
	case l.ledger.Handoff(list) == nil && l.ledger.HandoffCount() >= maxStored+len(l.ledger.View.Load().InheritedLeaves):
		return fmt.Errorf("%w: this node holds %d lists already", ErrLeaving, l.ledger.HandoffCount())
	}
	path := l.handoffPath(list)
	f, err := os.OpenFile(path+".new", os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("store list: %w", err)
	}
	q, name, err := roster.ReadHandoff(io.TeeReader(r, f), entriesPerBucket*l.cfg.MaxBuckets)
	if err == nil && (name != list || q.Lists[0].Leaver != leaver) {
		err = fmt.Errorf("%w: another list than was named, or of another node", ErrBequest)
	}
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	if err == nil {
		err = clock.SyncDir(l.cfg.Dir)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("store list: %w", err), clock.RemoveFile(path+".new"))
	}
	l.ledger.AddHandoff(list, q)
	return nil
}

func (l *Limiter) handoffPath(list [32]byte) string {
	return filepath.Join(l.cfg.Dir, handoffPrefix+hex.EncodeToString(list[:]))
}

// loadHandoffs reads the lists that were stored before. One that cannot be read is lost: in windows that it covered its
// leaver's share stands idle.
func (l *Limiter) loadHandoffs() error {
	if l.cfg.Dir == "" {
		return nil
	}
	files, err := filepath.Glob(filepath.Join(l.cfg.Dir, handoffPrefix+"*"))
	if err != nil {
		return fmt.Errorf("look for lists: %w", err)
	}
	for _, path := range files {
		if strings.HasSuffix(path, ".new") {
			if err := clock.RemoveFile(path); err != nil {
				return fmt.Errorf("remove half a list: %w", err)
			}
			continue
		}
		var list [32]byte
		if n, err := hex.Decode(list[:], []byte(strings.TrimPrefix(filepath.Base(path), handoffPrefix))); n != len(list) || err != nil {
			continue // nothing that this package wrote
		}
		q, err := l.loadHandoff(path, list)
		if err != nil {
			l.log.Error("a leaver's list cannot be read: its share stands idle in windows that are open", "file", path, "error", err)
			continue
		}
		l.ledger.AddHandoff(list, q)
	}
	return nil
}

func (l *Limiter) loadHandoff(path string, list [32]byte) (*roster.Handoff, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	q, name, err := roster.ReadHandoff(f, 1<<30)
	if err == nil && name != list {
		err = ErrBequest
	}
	return q, err
}

// pruneHandoffs removes the files of lists that will never count (their leaver has another heir, or handed over another
// list) or count no more.
func (l *Limiter) pruneHandoffs(leaves []Leave, now int64) {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	for _, list := range l.ledger.HandoffNames() {
		q := l.ledger.Handoff(list)
		if q == nil {
			continue
		}
		over := q.Lists[0].Ended+handoffKeepMillis < now
		for _, f := range leaves {
			over = over || f.Leaver == q.Lists[0].Leaver && (f.List != list || f.Heir != l.cfg.NodeID)
		}
		if !over {
			continue
		}
		if err := clock.RemoveFile(l.handoffPath(list)); err != nil {
			l.log.Warn("a list that counts no more cannot be removed", "error", err)
			continue
		}
		l.ledger.DropHandoff(list)
	}
}
