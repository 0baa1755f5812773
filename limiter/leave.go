package limiter

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"sluice/limiter/base/durable"
	"sluice/limiter/calendar"
	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/table"
)

const (
	// handoffPrefix begins the name of a handoff's file. The handoff's SHA-256 follows in hexadecimal.
	handoffPrefix = "limits.list-"
	// maxStored is the maximum number of unconfirmed handoffs that this node stores. A handoff is confirmed once Raft's log names
	// this node as the heir.
	maxStored = 16
	// handoffKeepMillis is how long a handoff's file is kept after its writer has stopped spending. It is twice the longest
	// window. By then, each window in the handoff has ended, and so has the window after it.
	handoffKeepMillis = 2 * calendar.MaxSeconds * 1000
	// entriesPerBucket limits the size of a handoff. This node accepts at most entriesPerBucket × Config.MaxBuckets entries.
	entriesPerBucket = 2 * table.RingLen
)

// Leave begins this node's permanent departure, which cannot be undone. If Leave returns nil, the departure is on disk. The node
// then neither spends nor lends, even after a restart, and every Take is Undecided. Use WriteHandoff to hand its shares to an
// heir.
//
// Leave returns ErrConfig if Config.Dir is empty. If it returns a file error, it is safe to call Leave again.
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

// WriteHandoff writes this node's handoff to w. The handoff lists what the node has spent, and the heir must
// store it with StoreHandoff. The result identifies the handoff. It belongs in the entry of Raft's log that records the departure
// (see [Leave]).
//
// WriteHandoff holds only a small part of the handoff in memory at a time. A second call may write a different handoff if the
// replicated state has changed in between. WriteHandoff returns ErrNotLeaving if Leave has not been called. It also returns any
// error from w.
func (l *Limiter) WriteHandoff(w io.Writer) (HandoffSummary, error) {
	if !l.left.Load() {
		return HandoffSummary{}, ErrNotLeaving
	}
	if l.standIns.Away() || l.ledger.Tokens.Away(l.instant()) {
		return HandoffSummary{}, errors.New("a stand-in may still lend this node's shares")
	}
	return ledger.WriteHandoff(w, l.ledger)
}

// StoreHandoff reads a leaving node's handoff from r, and stores it durably. The parameter leaver is that node's
// ID. The parameter named list is the handoff's SHA-256, from HandoffSummary.List. The handoff takes effect once the replicated state
// names this node as the heir. Storing a handoff twice is harmless.
//
// StoreHandoff returns ErrLeaving, ErrHandoff or a file error if it fails, and ErrConfig if Config.Dir is empty.
func (l *Limiter) StoreHandoff(leaver string, list [32]byte, r io.Reader) error {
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
	var handoff *roster.Handoff
	err = durable.Replace(path, f, func() error {
		received, sum, err := roster.ReadHandoff(io.TeeReader(r, f), entriesPerBucket*l.cfg.MaxBuckets)
		if err != nil {
			return err
		}
		if sum != list || received.Lists[0].Leaver != leaver {
			return fmt.Errorf("%w: another list than was named, or of another node", ErrHandoff)
		}
		handoff = received
		return nil
	})
	if err != nil {
		return fmt.Errorf("store list: %w", err)
	}
	l.ledger.AddHandoff(list, handoff)
	return nil
}

// handoffPath returns the path of the file for the handoff whose SHA-256 is sum.
func (l *Limiter) handoffPath(sum [32]byte) string {
	return filepath.Join(l.cfg.Dir, handoffPrefix+hex.EncodeToString(sum[:]))
}

// loadHandoffs reads the handoffs that earlier processes stored. It logs and skips an unreadable handoff. The departed node's
// spending is then unknown, so its share of the affected windows stays unused.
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
		name, err := hex.DecodeString(strings.TrimPrefix(filepath.Base(path), handoffPrefix))
		if err != nil || len(name) != sha256.Size {
			continue // This package did not write the file.
		}
		sum := [sha256.Size]byte(name)
		handoff, err := l.loadHandoff(path, sum)
		if err != nil {
			l.log.Error("a leaver's list cannot be read: its share stands idle in windows that are open", "file", path, "error", err)
			continue
		}
		l.ledger.AddHandoff(sum, handoff)
	}
	return nil
}

// loadHandoff reads the handoff at path. It returns ErrHandoff if the handoff's SHA-256 is not want.
func (l *Limiter) loadHandoff(path string, want [32]byte) (*roster.Handoff, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	handoff, sum, err := roster.ReadHandoff(f, 1<<30)
	if err == nil && sum != want {
		err = ErrHandoff
	}
	return handoff, err
}

// pruneHandoffs removes the obsolete handoffs and their files. A handoff is obsolete if all its windows have ended. It is also
// obsolete if the log names another heir or another handoff for the leaving node. The parameter now is in Unix milliseconds.
func (l *Limiter) pruneHandoffs(leaves []Leave, now int64) {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	for _, sum := range l.ledger.HandoffNames() {
		handoff := l.ledger.Handoff(sum)
		if handoff == nil {
			continue
		}
		obsolete := handoff.Lists[0].Ended+handoffKeepMillis < now
		for _, leave := range leaves {
			obsolete = obsolete || leave.Leaver == handoff.Lists[0].Leaver && (leave.List != sum || leave.Heir != l.cfg.NodeID)
		}
		if !obsolete {
			continue
		}
		if err := clock.RemoveFile(l.handoffPath(sum)); err != nil {
			l.log.Warn("a list that counts no more cannot be removed", "error", err)
			continue
		}
		l.ledger.DropHandoff(sum)
	}
}
