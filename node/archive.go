package node

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"filippo.io/age"

	"sluice/authapi/web"
	"sluice/node/backup"
	"sluice/raftfsm"
)

// maxBackups bounds the backups that a node writes, and the contents that it adds up, at a time: each reads everything.
const maxBackups = 2

// contents says what this node's state holds.
func (n *Node) contents(ctx context.Context) (backup.Summary, error) {
	done, err := n.beginBackup()
	if err != nil {
		return backup.Summary{}, err
	}
	defer done()
	if err := n.upToDate(ctx); err != nil {
		return backup.Summary{}, err
	}
	m, err := n.fsm.Moment()
	if err != nil {
		return backup.Summary{}, err
	}
	defer m.Close()
	contents, err := m.Contents()
	if err != nil {
		return backup.Summary{}, err
	}
	return backup.Summarize(contents), nil
}

// beginBackup takes one of the places for those who read everything.
func (n *Node) beginBackup() (done func(), err error) {
	if !n.backingUp.take() {
		return nil, web.NewAdminProblem(http.StatusServiceUnavailable, "overloaded", fmt.Sprintf("this node writes %d backups already", maxBackups))
	}
	return n.backingUp.release, nil
}

// writeBackup writes this node's state as it is.
func (n *Node) writeBackup(w io.Writer, recipients []age.Recipient) (backup.Header, error) {
	m, err := n.fsm.Moment()
	if err != nil {
		return backup.Header{}, err
	}
	defer m.Close()
	header := n.backupHeader(m.Header())
	if header.ClusterID == "" {
		return header, web.NewAdminProblem(http.StatusServiceUnavailable, "cluster_unavailable", "the cluster has not formed yet")
	}
	return header, backup.Write(w, header, recipients, m.WriteSnapshot)
}

func (n *Node) backupHeader(h raftfsm.SnapshotHeader) backup.Header {
	return backup.Header{
		Cluster: n.cfg.Cluster, ClusterID: h.ClusterID, NodeID: n.data.NodeID, Index: h.Index, Term: h.Term,
		CreatedAt: n.opts.clock().UTC().Truncate(time.Second), Version: n.opts.version,
	}
}
