package datadir

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"time"

	"sluice/raftfsm"
	"sluice/raftfsm/logstore"
)

// checksumField begins a JSON object whose first field is the checksum of all bytes after that field.
const checksumField = "{\n  \"crc32\": "

// AddChecksum adds a checksum to a JSON object that has at least one field. Releases before level 6 ignore the new field.
func AddChecksum(object []byte) []byte {
	return fmt.Appendf(nil, "%s%d,%s", checksumField, crc32.ChecksumIEEE(object[1:]), object[1:])
}

// CutChecksum reverses [AddChecksum]. It reports false if the checksum is missing or wrong.
func CutChecksum(text []byte) (object []byte, ok bool) {
	_, rest, _ := bytes.Cut(text, []byte(","))
	object = append([]byte("{"), rest...)
	return object, bytes.Equal(AddChecksum(object), text)
}

// Repair rewrites a damaged member.json from formation.json, or the other way round. It returns [ErrDamaged] if it cannot.
func (d *Dir) Repair(now time.Time, log *slog.Logger) error {
	m, memberErr := d.Membership()
	f, formationErr := d.Formation()
	switch {
	case errors.Is(memberErr, ErrDamaged) && f != nil:
		log.Warn("rebuilding a damaged file", "error", memberErr)
		// The node does not ask for a vote again, because an operator may have taken its vote away.
		return d.SetMembership(f.ClusterID, now, true)
	case errors.Is(formationErr, ErrDamaged) && m != nil:
		log.Warn("rebuilding a damaged file", "error", formationErr)
		// A member finds the other members in its log.
		return d.SetFormation(&Formation{Version: 1, ClusterID: m.ClusterID, Joining: true})
	}
	return d.ExplainDamage(errors.Join(memberErr, formationErr))
}

// OpenState is [raftfsm.Open], but it replaces a damaged state with an empty one. Raft fills that from a snapshot and the log.
// Votes and acknowledged entries are in the log, so the node forgets none. c.Logger is required.
func OpenState(c raftfsm.Config) (*raftfsm.FSM, error) {
	fsm, err := raftfsm.Open(c)
	if !errors.Is(err, raftfsm.ErrDamaged) {
		return fsm, err
	}
	c.Logger.Warn("rebuilding a damaged state from the raft snapshot and log", "error", err)
	if err := raftfsm.SetAside(c.Dir); err != nil {
		return nil, fmt.Errorf("set the damaged state aside: %w", err)
	}
	return raftfsm.Open(c)
}

// ExplainDamage adds advice for the operator if err means damage that the node cannot repair.
func (d *Dir) ExplainDamage(err error) error {
	if !errors.Is(err, ErrDamaged) && !errors.Is(err, raftfsm.ErrDamaged) && !errors.Is(err, logstore.ErrCorrupt) {
		return err
	}
	id := cmp.Or(d.NodeID, "NAME")
	return fmt.Errorf("%w: remove this node (`sluice cluster remove %s` on another one), move %s aside, and let it join; "+
		"if it is the only node, keep the directory, and restore a backup into a new cluster", err, id, d.path)
}
