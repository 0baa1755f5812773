package limiter

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/cespare/xxhash/v2"

	"sluice/limiter/base/durable"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/standin"
	"sluice/limiter/internal/table"
)

// A stand-in keeps the counters of long windows in a records file, so that they survive kill -9. If it stops lending before the node
// is back, it turns the records into a list. The node fetches that list whenever both run again.

const (
	// lendingPrefix begins the name of the directory with the records of a held share. The hash of the share's node follows.
	lendingPrefix = "limits.lending-"
	// incarnationName is the file in that directory which names the share's process. It exists once the records have all counters.
	incarnationName = "incarnation"
	// lentPrefix takes the place of lendingPrefix in the name of the list. The file has a checksum (8 bytes), the incarnation (8),
	// and the entries.
	lentPrefix = "limits.lent-"
	lentHead   = 16
)

func nodeFile(prefix, node string) string { return fmt.Sprintf("%s%016x", prefix, rule.NodeHash(node)) }

// openShare opens the shares of a node, with records if they include long windows.
func (s *StandIns) openShare(in StandIn, shares []byte) (h *heldShare, err error) {
	h = &heldShare{}
	var records *table.RecordFile
	if in.Long && s.l.cfg.Dir != "" {
		h.dir = filepath.Join(s.l.cfg.Dir, nodeFile(lendingPrefix, in.Node))
		if err := errors.Join(os.RemoveAll(h.dir), os.Mkdir(h.dir, 0o700)); err != nil {
			return nil, err
		}
		records, _, _, err = table.LoadRecords(h.dir, s.l.cfg.MaxBuckets, s.l.cfg.BootID, 0)
		if err != nil {
			return nil, errors.Join(err, os.RemoveAll(h.dir))
		}
	}
	h.Share, err = standin.Open(shares, s.l.ledger, records, s.l.instant())
	if records == nil {
		return h, err
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(h.dir, incarnationName), binary.LittleEndian.AppendUint64(nil, in.Incarnation), 0o600)
	}
	if err != nil {
		return nil, errors.Join(err, records.Unmap(), os.RemoveAll(h.dir))
	}
	return h, nil
}

// growRecords reserves more disk space for the records of the held shares, if they need it.
func (s *StandIns) growRecords() (err error) {
	if len(*s.held.Load()) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range *s.held.Load() {
		if h.dir != "" {
			err = errors.Join(err, h.Records.Grow())
		}
	}
	return err
}

// closeRecords stops h for good, and returns the directory of its records. It returns "" if h has none, or was closed before.
func (h *heldShare) closeRecords() (dir string, err error) {
	h.Close()
	dir, h.dir = h.dir, ""
	if dir == "" {
		return "", nil
	}
	return dir, h.Records.Unmap()
}

// discard removes the records of h, whose shares go on elsewhere.
func (s *StandIns) discard(h *heldShare) error {
	dir, err := h.closeRecords()
	if dir == "" {
		return nil
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// retire turns the records of h, which was the last to lend from its shares, into a list.
func (s *StandIns) retire(h *heldShare) {
	dir, err := h.closeRecords()
	if err != nil {
		s.l.log.Warn("cannot close the records of a stopped node's shares", "error", err)
	}
	if dir != "" {
		s.retireRecords(dir)
	}
}

// retireRecords replaces a directory of records with their list. If they may be incomplete, as after a power loss, it writes no list.
func (s *StandIns) retireRecords(dir string) {
	spent, complete, err := table.SalvageFile(dir, s.l.cfg.BootID)
	incarnation, _ := os.ReadFile(filepath.Join(dir, incarnationName)) // without it, the records are incomplete
	if complete && len(incarnation) == 8 {
		data := append(make([]byte, 8), incarnation...)
		for i := range spent {
			if !spent[i].Span.Short() {
				data = ledger.AppendSpent(data, &spent[i])
			}
		}
		binary.LittleEndian.PutUint64(data, xxhash.Sum64(data[8:]))
		name := strings.Replace(filepath.Base(dir), lendingPrefix, lentPrefix, 1)
		err = errors.Join(err, durable.WriteFile(filepath.Join(s.l.cfg.Dir, name), ".new", data))
	}
	if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
		s.l.log.Warn("cannot keep what was lent of a stopped node's shares", "error", err)
	}
}

// Lent returns the counters of long windows that this node had when it stopped standing in for a process of a node. It returns nil if
// it has none. The result is for that node's Recover.
func (s *StandIns) Lent(node string, incarnation uint64) []byte {
	if s.l.cfg.Dir == "" {
		return nil
	}
	data, err := os.ReadFile(filepath.Join(s.l.cfg.Dir, nodeFile(lentPrefix, node)))
	if err != nil || !validLent(data, incarnation) {
		return nil
	}
	return data
}

func validLent(data []byte, incarnation uint64) bool {
	return len(data) >= lentHead && binary.LittleEndian.Uint64(data) == xxhash.Sum64(data[8:]) &&
		binary.LittleEndian.Uint64(data[8:]) == incarnation
}

// Awaited returns the incarnation for which this node should ask the others for [StandIns.Lent], or 0.
func (s *StandIns) Awaited() uint64 { return standin.Awaited(s.l.ledger) }

// Recover ends the loss of this node's shares of long windows with a result of Lent, and reports whether it has.
func (s *StandIns) Recover(lent []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !validLent(lent, s.Awaited()) || !standin.Recover(s.l.ledger, lent[lentHead:], s.l.instant()) {
		return false
	}
	s.storeEnd()
	s.l.wakeGossip()
	return true
}

// pruneLent removes the lists of the nodes that have left for good since the previous state.
func (s *StandIns) pruneLent(state *State) {
	for _, leave := range state.Leaves {
		if leave.Index > s.prunedThrough && s.l.cfg.Dir != "" {
			s.prunedThrough = leave.Index
			_ = os.Remove(filepath.Join(s.l.cfg.Dir, nodeFile(lentPrefix, leave.Leaver))) // most nodes have none
		}
	}
}
