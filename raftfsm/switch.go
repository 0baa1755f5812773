package raftfsm

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// A restore reaches the replicas through the log: entries of state.StatePart carry a snapshot, and state.SwitchState replaces the
// state with it. Each replica reads the parts back from its own log, so there is no other file to keep consistent.

// Log is the part of Raft's log store that a switch needs.
type Log interface {
	// GetLog reads an entry. If it returns ErrClosed, a switch is abandoned, and the next start repeats it.
	GetLog(index uint64, entry *raft.Log) error
}

// UseLog gives the FSM the log whose entries it applies. Call it before the first entry.
func (f *FSM) UseLog(log Log) { f.log = log }

// IsPart reports whether an entry is a [state.StatePart].
func IsPart(entry *raft.Log) bool {
	return entry.Type == raft.LogCommand && state.TypeOf(entry.Data) == state.TypeStatePart
}

// IsSwitch reports whether an entry is a [state.SwitchState]. Applying it takes as long as [FSM.Restore].
func IsSwitch(entry *raft.Log) bool {
	return entry.Type == raft.LogCommand && state.TypeOf(entry.Data) == state.TypeSwitchState
}

// refuseAmidParts returns an error if the last applied entry is a part, or if the log cannot tell. A node that started from a
// snapshot of that moment would lack the earlier parts.
func (f *FSM) refuseAmidParts() error {
	if f.log == nil {
		return nil
	}
	var last raft.Log
	err := f.log.GetLog(f.at.Index, &last)
	switch {
	case errors.Is(err, raft.ErrLogNotFound): // a snapshot has the entry
		return nil
	case err == nil && IsPart(&last):
		return errors.New("a backup is passing through the log")
	}
	return err
}

// switchAt replaces the database if entry is a switch that takes effect. The new database is as of that entry, so the entry
// is applied in the one step in which CURRENT changes.
func (f *FSM) switchAt(entry *raft.Log) error {
	if !IsSwitch(entry) || entry.Index <= f.at.Index {
		return nil
	}
	envelope, err := state.Decode(entry.Data)
	c, _ := envelope.Command.(state.SwitchState)
	if err != nil || !c.Follows(entry.Index) {
		return nil //nolint:nilerr // applyTo stops at the entry, or refuses it
	}
	parts := &partReader{log: f.log, next: c.After + 1, end: entry.Index}
	return f.replace(parts, &record.Applied{Index: entry.Index, Term: entry.Term})
}

// partReader reads the data of consecutive parts.
type partReader struct {
	log    Log
	next   uint64 // the index of the next part
	end    uint64 // the index after the last part
	unread []byte // of the current part
}

// Read implements io.Reader.
func (r *partReader) Read(p []byte) (int, error) {
	for ; len(r.unread) == 0; r.next++ {
		if r.next == r.end {
			return 0, io.EOF
		}
		var entry raft.Log
		if err := r.log.GetLog(r.next, &entry); err != nil {
			return 0, fmt.Errorf("read entry %d: %w", r.next, err)
		}
		envelope, err := state.Decode(entry.Data)
		if err != nil {
			return 0, fmt.Errorf("entry %d: %w", r.next, err)
		}
		part, _ := envelope.Command.(state.StatePart) // the snapshot's checksum finds a missing part
		r.unread = part.Data
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}
