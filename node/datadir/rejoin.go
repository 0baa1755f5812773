package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"sluice/limiter/base/durable"
)

const rejoinFile = "rejoin.json"

// Rejoin is what a node that leaves at its stop needs to join again.
type Rejoin struct {
	Version int `json:"version"`
	// Peers are the members' addresses at the stop. The configuration may name only machines that have been replaced since.
	Peers []string `json:"peers"`
	// Demoted is true if an operator has taken the node's vote away.
	Demoted bool `json:"demoted,omitempty"`
}

// SetRejoin records that the node is about to leave only because it stops. Once it has left, Open gives the directory to a new node.
func (d *Dir) SetRejoin(peers []string, demoted bool) error {
	return d.write(rejoinFile, &Rejoin{Version: 1, Peers: peers, Demoted: demoted})
}

// Rejoin returns what SetRejoin has stored, or nil.
func (d *Dir) Rejoin() (*Rejoin, error) {
	r := new(Rejoin)
	if found, err := d.read(rejoinFile, r); err != nil || !found {
		return nil, err
	}
	return r, nil
}

// ClearRejoin undoes SetRejoin, so that a later removal by an operator is final.
func (d *Dir) ClearRejoin() error {
	if err := d.remove(rejoinFile); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// removeNode deletes the stores of a node that has left. Other files stay, because they may be the operator's.
func (d *Dir) removeNode() error {
	for _, name := range []string{StateDir, RaftDir, LimiterDir, UsageDir, memberFile, formationFile} {
		if err := emptyOrRemove(filepath.Join(d.path, name)); err != nil {
			return fmt.Errorf("delete the data of the node that has left: %w", err)
		}
	}
	return durable.Sync(d.path)
}

// emptyOrRemove removes a file, or a directory's contents. The directory itself may be a mount point or a link to another disk.
func emptyOrRemove(path string) error {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return os.RemoveAll(path)
	}
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		if e.Name() != lostAndFound {
			err = errors.Join(err, os.RemoveAll(filepath.Join(path, e.Name())))
		}
	}
	return errors.Join(err, durable.Sync(path))
}
