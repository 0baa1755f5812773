package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"sluice/node/datadir"
	"sluice/raftfsm/logstore"
)

// errNoPeers means that the node knows no peer that it could ask for a snapshot.
var errNoPeers = errors.New("no peer is known")

// prepareStores refuses a member whose log is lost, and prepares the snapshots.
func prepareStores(cfg consensusConfig, log *logstore.Store, snaps *Snapshots) error {
	// A log without a term is a new file. It lacks the node's last vote, which neither a snapshot nor a peer can give back.
	term, err := log.GetUint64([]byte(keyCurrentTerm))
	if err != nil && !errors.Is(err, logstore.ErrNotFound) {
		return fmt.Errorf("read term: %w", err)
	}
	last, err := log.LastIndex()
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	names, err := snaps.names()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	if cfg.member && (term == 0 || last == 0 && len(names) == 0) {
		return fmt.Errorf("%w: remove this node from the cluster, move its data directory aside, and let it join as a new node", ErrLogLost)
	}
	return snaps.Prepare(log, cfg.fsm.AppliedIndex(), func(minIndex uint64) error {
		return cfg.fetch(watchedSnapshots{snaps, cfg.disks, cfg.hangUp}, minIndex)
	})
}

// Prepare makes sure that Raft can start: the newest snapshot must be usable, and the log must have every entry after it. Raft
// itself would panic at a gap. applied is the index of the state.
//
// If no snapshot on disk fits, fetch must store one with at least the given index. Without fetch, Prepare returns
// [datadir.ErrDamaged]. It deletes damaged snapshots only if it succeeds.
func (s *Snapshots) Prepare(log *logstore.Store, applied uint64, fetch func(minIndex uint64) error) error {
	first, err := log.FirstIndex()
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	last, err := log.LastIndex()
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	usable, damaged, err := s.newestUsable(applied)
	if err != nil {
		return fmt.Errorf("read snapshots: %w", err)
	}
	needed := max(first, 1) - 1
	for _, d := range damaged {
		if d.index > last { // the node has acknowledged entries that only this snapshot held
			needed = max(needed, d.index)
		}
	}
	if usable < needed {
		err := errNoPeers
		if fetch != nil {
			err = fetch(needed)
		}
		if errors.Is(err, errNoPeers) {
			return fmt.Errorf("%w: %s has no intact snapshot of the log up to entry %d", datadir.ErrDamaged, s.dir, needed)
		}
		if err != nil {
			return err
		}
	}
	for _, d := range damaged {
		s.log.Warn("removing a damaged snapshot", "snapshot", d.id)
		if err := os.RemoveAll(filepath.Join(s.dir, d.id)); err != nil {
			return fmt.Errorf("remove snapshot: %w", err)
		}
	}
	return nil
}

// newestUsable returns the index of the newest snapshot from which Raft can start, or 0, and the damaged snapshots that it has
// noticed. It reads a snapshot's content only if the state would have to be restored from it.
func (s *Snapshots) newestUsable(applied uint64) (index uint64, damaged []snapshotName, err error) {
	names, err := s.names()
	if err != nil {
		return 0, nil, err
	}
	for _, name := range names {
		intact, err := s.repairMeta(name)
		if intact && index == 0 && name.index > applied {
			intact, err = s.readable(name.id)
		}
		switch {
		case err != nil:
			return 0, nil, err
		case !intact:
			damaged = append(damaged, name)
		case index == 0:
			index = name.index
		}
	}
	return index, damaged, nil
}

// readable reports whether a snapshot's content matches its checksum.
func (s *Snapshots) readable(id string) (bool, error) {
	_, content, err := s.Open(id)
	if err != nil {
		return false, unlessDamage(err)
	}
	return true, content.Close()
}
