package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"sluice/node/cluster/peer"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// Raft sends a snapshot only to a follower that lacks entries. A node whose snapshots are damaged would have to drop its log to get
// one, and so forget entries that it has acknowledged. Instead, the node keeps its log and copies a snapshot before Raft starts.
// Any member's snapshot will do, because a snapshot holds only committed entries.
const (
	pathSnapshot      = "/v1/snapshot"
	pathSnapshotChunk = "/v1/snapshot/chunk"
	chunkBytes        = 1 << 20
)

type chunkRequest struct {
	ID     string `cbor:"1,keyasint"`
	Offset int64  `cbor:"2,keyasint"`
}

// fetchSnapshot stores a snapshot with at least minIndex from the first of the peers that can give one.
func (rp *Replica) fetchSnapshot(into raft.SnapshotStore, peers []string, minIndex uint64) error {
	if len(peers) == 0 {
		return errNoPeers
	}
	var failures []string
	for _, from := range peers {
		err := rp.fetchFrom(into, from, minIndex)
		if err == nil {
			rp.cfg.Log.Warn("replaced the damaged snapshots with a peer's", "peer", from)
			return nil
		}
		failures = append(failures, fmt.Sprintf("%s: %v", from, err))
	}
	return fmt.Errorf("the snapshots are damaged, and no peer has given one (%s): start this node again while an upgraded member runs, "+
		`or see "A file is damaged" in docs/operate/runbook.md`, strings.Join(failures, "; "))
}

func (rp *Replica) fetchFrom(into raft.SnapshotStore, from string, minIndex uint64) error {
	meta, err := callPeer[raft.SnapshotMeta](rp, from, pathSnapshot, minIndex)
	if err != nil {
		return err
	}
	_, addresses := raft.NewInmemTransport("") // Raft only encodes addresses with it
	sink, err := into.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, addresses)
	if err != nil {
		return err
	}
	content := &remoteSnapshot{replica: rp, from: from, next: chunkRequest{ID: meta.ID}}
	if err := raftfsm.CheckSnapshot(io.TeeReader(content, sink)); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func callPeer[A any](rp *Replica, target, path string, req any) (A, error) {
	ctx, cancel := context.WithTimeout(rp.cfg.Context, peer.ServerTimeout)
	defer cancel()
	return peer.Call[A](ctx, rp.cfg.Network.Client(), target, path, req, chunkBytes+peer.MaxSmallBody)
}

// remoteSnapshot reads the content of a peer's snapshot.
type remoteSnapshot struct {
	replica *Replica
	from    string
	next    chunkRequest
	unread  []byte
}

// Read implements io.Reader.
func (r *remoteSnapshot) Read(p []byte) (n int, err error) {
	if len(r.unread) == 0 {
		if r.unread, err = callPeer[[]byte](r.replica, r.from, pathSnapshotChunk, r.next); err != nil {
			return 0, err
		}
		if len(r.unread) == 0 {
			return 0, io.EOF
		}
		r.next.Offset += int64(len(r.unread))
	}
	n = copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// serveSnapshot describes an intact snapshot with at least minIndex. If this node has no such snapshot, it writes one.
func (rp *Replica) serveSnapshot(ctx context.Context, _ string, minIndex uint64) (*raft.SnapshotMeta, error) {
	r := rp.Running()
	if r == nil {
		return nil, state.ErrUnavailable
	}
	if rp.Diverged() {
		return nil, &peer.RefusedError{Reason: ErrDiverged.Error()}
	}
	meta, err := r.snapshots.newest(minIndex)
	if err != nil {
		if err = r.await(ctx, r.raft.Snapshot()); err == nil {
			meta, err = r.snapshots.newest(minIndex)
		}
	}
	if err != nil {
		return nil, &peer.RefusedError{Reason: err.Error()}
	}
	return meta, nil
}

// newest describes the newest snapshot. It returns an error if that is damaged or ends before minIndex.
func (s *Snapshots) newest(minIndex uint64) (*raft.SnapshotMeta, error) {
	list, err := s.List()
	if err != nil {
		return nil, err
	}
	if len(list) == 0 || list[0].Index < minIndex {
		return nil, fmt.Errorf("no snapshot reaches entry %d", minIndex)
	}
	meta, content, err := s.files.Open(list[0].ID)
	if err != nil {
		return nil, err
	}
	return meta, content.Close()
}

// serveSnapshotChunk returns a part of a snapshot's content, or no bytes after its end.
func (rp *Replica) serveSnapshotChunk(_ context.Context, _ string, req chunkRequest) ([]byte, error) {
	r := rp.Running()
	if _, ok := parseSnapshotName(req.ID); !ok || r == nil || req.Offset < 0 {
		return nil, &peer.RefusedError{Reason: "no such snapshot"}
	}
	file, err := os.Open(filepath.Join(r.snapshots.dir, req.ID, contentFile))
	if err != nil {
		return nil, &peer.RefusedError{Reason: err.Error()}
	}
	defer file.Close()
	return io.ReadAll(io.NewSectionReader(file, req.Offset, chunkBytes))
}
