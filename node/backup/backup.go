// Package backup takes, schedules and restores backups. Package backupfile defines the file format.
//
// Start with [Service.WriteBackup] and [Service.Restore]. The steps of a restore are listed at the top of restore.go.
//
// # Backups
//
// The node itself encrypts a backup, so it only needs public keys. A scheduled backup fails if the leader cannot confirm that the
// state is fresh: a stale backup that looks new would be noticed only when it is needed. Each node runs its own schedule. If the
// leader did this work, the files would be scattered over the disks of all past leaders.
//
// # Restores
//
// A restore changes nothing until the whole backup is on the disk and checked. The log then carries a snapshot to all nodes.
// That snapshot is not the backup itself: shares, horizon and resets must keep their current values, or limits would be exceeded.
// So the leader stops proposing and merges the backup with its own state. Followers cannot do the merge, because their state may
// be older. The node that received the file becomes the leader, which is cheaper than forwarding the file.
//
// Quotas are merged too (quota.Merge). A backup must include what was spent, so the node first asks all nodes to report their counts.
// It collects their usage too.
//
// Nothing is committed during the merge, and clients' writes are retried until their deadlines. The leader first moves the
// horizon two to eight minutes ahead, depending on the backup's size. The next roster takes effect that much later.
package backup

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"filippo.io/age"

	"sluice/authapi"
	"sluice/authapi/base/queue"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/node/base/wait"
	"sluice/node/cluster/consensus"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/membership"
	"sluice/raftfsm"
	"sluice/raftfsm/backupfile"
	"sluice/raftfsm/state"
)

// Settings is what backups and restores need of [sluice/node/settings.Editor].
type Settings interface {
	DigestsUnder(stored state.Settings) map[string]string
	CheckBackup(ctx context.Context, newest state.Settings) (conflicts, notes []string)
	ReplaceRestored(ctx context.Context, restored state.Settings) bool
}

// Config is what New needs. All fields are required.
type Config struct {
	Self       string        // this node's id
	Version    string        // of the program
	Node       config.Config // the configuration that the node was started with
	Log        *slog.Logger
	Clock      func() time.Time // the cluster's time
	Data       *datadir.Dir
	FSM        *raftfsm.FSM
	Replica    *consensus.Replica
	Membership *membership.Membership
	Settings   Settings
	API        func() *authapi.Server  // the API's server, which exists before Raft starts
	Limiter    func() *limiter.Limiter // returns nil before the limiter has started
	ClusterID  func() string           // returns "" before the node belongs to a cluster
	Ready      <-chan struct{}         // closed once the node has been ready
	// Room returns an error if size more bytes in the file at path would take disk space that the node needs.
	Room func(path string, size int64) error
}

// Service takes and restores backups. It is safe for concurrent use.
type Service struct {
	cfg Config

	schedule  *backupSchedule
	backingUp *wait.Slots // for those who read everything
	restoring sync.Mutex  // held while a backup is taken in; one at a time
}

// New returns the backup service of a node. It starts nothing.
func New(c Config) *Service {
	sv := &Service{cfg: c}
	sv.backingUp = wait.NewSlots(maxBackups)
	sv.schedule = &backupSchedule{service: sv, config: c.Node.Backup, room: c.Room, began: c.Clock()}
	return sv
}

// Run writes a backup into backup.dir whenever one is due, until ctx ends.
func (sv *Service) Run(ctx context.Context) { sv.schedule.run(ctx) }

// maxBackups bounds the concurrent backups, exports and summaries. Each reads the whole state.
const maxBackups = 2

// Contents returns a summary of this node's state, after the leader has confirmed that it is fresh.
func (sv *Service) Contents(ctx context.Context) (backupfile.Summary, error) {
	done, err := sv.BeginBackup()
	if err != nil {
		return backupfile.Summary{}, err
	}
	defer done()
	if err := sv.cfg.Replica.UpToDate(ctx); err != nil {
		return backupfile.Summary{}, err
	}
	m, err := sv.cfg.FSM.Moment()
	if err != nil {
		return backupfile.Summary{}, err
	}
	defer m.Close()
	contents, err := m.Contents()
	if err != nil {
		return backupfile.Summary{}, err
	}
	return backupfile.Summarize(contents), nil
}

// BeginBackup reserves a slot for reading the whole state, or fails at once if none is free. done releases the slot.
func (sv *Service) BeginBackup() (done func(), err error) {
	if !sv.backingUp.Take() {
		return nil, web.NewAdminProblem(http.StatusServiceUnavailable, "overloaded", fmt.Sprintf("this node is already writing %d backups", maxBackups))
	}
	return sv.backingUp.Release, nil
}

// WriteBackup writes this node's state to w, encrypted if there are recipients. It does not check that the state is fresh,
// but an old state gives the backup an old time.
func (sv *Service) WriteBackup(ctx context.Context, w io.Writer, recipients []age.Recipient) (backupfile.Header, error) {
	if err := sv.trusted(); err != nil {
		return backupfile.Header{}, err
	}
	var usageUntil time.Time
	if sv.cfg.Limiter() != nil && sv.cfg.Replica.LeaderID() != "" {
		usageUntil = sv.cfg.API().Usage.Collect(ctx)
	}
	sv.recount(ctx)
	completeUntil := sv.cfg.Replica.CompleteUntil()
	m, err := sv.cfg.FSM.Moment()
	if err != nil {
		return backupfile.Header{}, err
	}
	defer m.Close()
	header := sv.backupHeader(m.Header(), completeUntil)
	header.UsageCompleteUntil = usageUntil
	if header.ClusterID == "" {
		return header, web.NewAdminProblem(http.StatusServiceUnavailable, "cluster_unavailable",
			"the cluster has not formed yet, or this node needs a leader or `sluice cluster recover` to rebuild its state")
	}
	return header, backupfile.Write(w, header, recipients, m.WriteSnapshot)
}

// trusted returns an error if this node's state must not get into a backup, or into the other nodes by a restore.
func (sv *Service) trusted() error {
	if sv.cfg.Replica.Diverged() {
		return web.NewAdminProblem(http.StatusConflict, "conflict", consensus.ErrDiverged.Error()+": use another node")
	}
	return nil
}

// recountTimeout bounds the wait for the nodes' counts. It must be well below the age at which quota.Merge ignores a recount.
const recountTimeout = 3 * time.Second

// recount asks all nodes to report what they have spent of their allowances. The backup is taken even if some do not answer.
func (sv *Service) recount(ctx context.Context) {
	lim := sv.cfg.Limiter()
	if lim == nil || sv.cfg.Replica.LeaderID() == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, recountTimeout)
	defer cancel()
	if lim.QuotaLog().Recount(ctx) != nil {
		sv.cfg.Log.Warn("some nodes did not report their quotas: another cluster that restores this backup counts their allowances as spent",
			"component", "backup")
	}
}

func (sv *Service) backupHeader(h raftfsm.SnapshotHeader, at time.Time) backupfile.Header {
	return backupfile.Header{
		Cluster: sv.cfg.Node.Cluster, ClusterID: h.ClusterID, NodeID: sv.cfg.Self, Index: h.Index, Term: h.Term,
		CreatedAt: at.UTC().Truncate(time.Second), WrittenAt: sv.cfg.Clock().UTC().Truncate(time.Second), Version: sv.cfg.Version,
		Settings: sv.settingsUnder(sv.newestSettings()),
	}
}

// Stats are the figures of a node's backups.
type Stats struct {
	Readers    queue.Count   // backups and exports under way
	Age        time.Duration // of the newest scheduled backup
	LastMillis int64         // its Unix time; 0 for none
	Failures   uint64
	Bytes      int64         // of the last scheduled backup that this process wrote
	Took       time.Duration // likewise
}

// Stats returns the current figures.
func (sv *Service) Stats() Stats {
	s := sv.schedule
	return Stats{
		Readers:    sv.backingUp.Count("backups"),
		Age:        s.age(sv.cfg.Clock()),
		LastMillis: s.last.Load(),
		Failures:   s.failures.Load(),
		Bytes:      s.size.Load(),
		Took:       time.Duration(s.took.Load()),
	}
}

// Failure returns why the last scheduled backup failed, or nil. A backup that has failed is still due after a restart, so the node
// then tries again as soon as it is ready.
func (sv *Service) Failure() error {
	if err := sv.schedule.failure.Load(); err != nil {
		return *err
	}
	return nil
}
