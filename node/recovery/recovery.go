// Package recovery makes a new cluster from one stopped node after the majority was lost for good.
//
// Start with [Recover]. It works on the data directory alone and calls no peer. It can be repeated after a crash at any step.
package recovery

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"sluice/node/config"
	"sluice/node/consensus"
	"sluice/node/datadir"
	"sluice/node/logging"
	"sluice/node/membership"
	"sluice/node/peer"
	"sluice/raftfsm"
	"sluice/raftfsm/logstore"
	"sluice/raftfsm/state"
)

// A cluster that has lost its majority for good goes on from one node, in this order, on that node's stopped directory:
//
//  1. The log, the snapshots and the marks are copied aside. Until here nothing has changed.
//  2. recovery.json says that a recovery is under way, and which: a node does not start beside it, and whoever repeats the
//     command goes on with the same.
//  3. One more entry goes into the log (state.RecoverCluster): the cluster's new id, and who was lost.
//  4. Raft replays all of the log into the state and takes a snapshot whose configuration is this node alone (raft.RecoverCluster).
//  5. The marks say the new id; recovery.json goes.
//
// Every step may be the last before a crash, and may be repeated.
//
// The new id is what keeps it one cluster. Calls, gossip and, from the first recovery on, Raft's connections are of one id, so
// nodes of before reach nothing; and it tells by itself that it comes after the old one, so that they end as soon as they hear it.

// Options say what Recover does.
type Options struct {
	// Apply: do it. Otherwise it is only said what would be done.
	Apply bool
	// DeadSince is since when no lost node has run; zero: until just now. Windows that began earlier are not this node's to
	// spend in.
	DeadSince time.Time
	// Now replaces time.Now in tests.
	Now    func() time.Time
	Logger *slog.Logger // nil: slog.Default()
}

// RecoveredMember is one member of the cluster as it was.
type RecoveredMember struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
}

// Recovery is what Recover found, and did or would do.
type Recovery struct {
	Node          string            `json:"node"`
	Cluster       string            `json:"cluster_id"` // as it was
	Becomes       string            `json:"becomes"`    // its id from then on; "" where that is not chosen yet
	LastIndex     uint64            `json:"last_index"` // of the log: of several nodes that are left, the one with the highest term, then index, has most
	LastTerm      uint64            `json:"last_term"`
	AppliedIndex  uint64            `json:"applied_index"`
	SnapshotIndex uint64            `json:"snapshot_index"`
	Members       []RecoveredMember `json:"members"` // as it was
	Lost          []string          `json:"lost"`    // node ids
	SharesFrom    time.Time         `json:"shares_from"`
	Backup        string            `json:"backup"` // path; "" where nothing was done
	Done          bool              `json:"done"`
}

// recoveredStores are the opened parts of a stopped node's directory.
type recoveredStores struct {
	data  *datadir.Dir
	log   *logstore.Store
	snaps raft.SnapshotStore
	fsm   *raftfsm.FSM
	conf  *raft.Config
	trans raft.Transport
	fatal error
}

// Recover makes a cluster of its own of a stopped node whose cluster has lost its majority for good. Errors: datadir.ErrDataDirInUse where the
// node runs, datadir.ErrLeft, consensus.ErrLogLost; what the disk says. Where it fails before recovery.json was written, nothing has changed.
func Recover(cfg config.Config, o Options) (report Recovery, err error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	now := o.Now()
	if o.DeadSince.IsZero() {
		o.DeadSince = now
	}
	if o.DeadSince.After(now) {
		return report, errors.New("the lost nodes cannot have been dead since a time that is to come")
	}
	if _, err := os.Stat(filepath.Join(cfg.DataDir, datadir.IdentityFile)); err != nil {
		return report, fmt.Errorf("%s is no node's data directory: %w", cfg.DataDir, err)
	}
	s, err := openRecovered(cfg, now, o.Logger)
	if err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	mark, err := s.data.Membership()
	if err != nil {
		return report, err
	}
	if mark == nil {
		return report, errors.New("this node is no member of a cluster yet: there is nothing to recover")
	}
	var plan datadir.RecoveryPlan
	begun, err := s.data.ReadRecovery(&plan)
	if err != nil {
		return report, err
	}
	report = Recovery{Node: s.data.NodeID, Cluster: mark.ClusterID, AppliedIndex: s.fsm.AppliedIndex()}
	if err := s.describe(&report); err != nil {
		return report, err
	}
	if !begun {
		plan = datadir.RecoveryPlan{
			Version: 1, Previous: mark.ClusterID, ClusterID: peer.RecoveredClusterID(mark.ClusterID), Lost: report.Lost, At: now.UnixMilli(),
			Until: o.DeadSince.Add(unheardHorizon(cfg)).UnixMilli(),
		}
	}
	report.Lost, report.SharesFrom = plan.Lost, time.UnixMilli(max(plan.Until, s.fsm.Limiter().Horizon)).UTC()
	if begun {
		report.Cluster, report.Becomes, report.Backup = plan.Previous, plan.ClusterID, plan.Backup
	}
	if !o.Apply {
		return report, nil
	}
	if !begun {
		if plan.Committed, plan.Since, err = s.committed(); err != nil {
			return report, err
		}
		if plan.Backup, err = s.data.CopyAside(now); err != nil {
			return report, fmt.Errorf("copy aside, nothing was changed: %w", err)
		}
		if err := s.data.BeginRecovery(&plan); err != nil {
			return report, err
		}
	}
	report.Becomes, report.Backup = plan.ClusterID, plan.Backup
	if err := s.rewrite(plan, now, &report); err != nil {
		return report, fmt.Errorf("%w; what was there before is in %s", err, plan.Backup)
	}
	own := []datadir.Member{{ID: s.data.NodeID, Address: ownAddress(report), Voter: true}}
	if err := s.data.SetFormation(&datadir.Formation{Version: 1, ClusterID: plan.ClusterID, Members: own}); err != nil {
		return report, err
	}
	if err := s.data.SetMembership(plan.ClusterID, now, true); err != nil {
		return report, err
	}
	if err := s.data.EndRecovery(); err != nil {
		return report, err
	}
	report.Done = true
	return report, nil
}

// unheardHorizon is how far ahead of the time of its death the horizon of a leader may have been that this node did not hear
// any more: by its lease, or by a restore under way, and by its clock.
func unheardHorizon(cfg config.Config) time.Duration {
	return max(membership.RestoreMost, time.Duration(cfg.Limits.Lease)) + 2*time.Duration(cfg.Limits.MaxClockSkew)
}

func ownAddress(r Recovery) string {
	for _, m := range r.Members {
		if m.ID == r.Node {
			return m.Address
		}
	}
	return ""
}

// openRecovered opens everything of a stopped node; nothing of it is changed by that.
func openRecovered(cfg config.Config, now time.Time, log *slog.Logger) (_ *recoveredStores, err error) {
	s := new(recoveredStores)
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if s.data, err = datadir.Open(cfg.DataDir, now); err != nil {
		return nil, err
	}
	if err := s.data.RemoveLeftovers(); err != nil {
		return nil, err
	}
	fatal := func(err error) { s.fatal = err }
	dir := filepath.Join(cfg.DataDir, datadir.RaftDir)
	if _, err := os.Stat(filepath.Join(dir, "log.db")); err != nil {
		return nil, fmt.Errorf("%w: %w", consensus.ErrLogLost, err)
	}
	if s.log, err = consensus.OpenLogStore(dir, log, fatal, nil); err != nil {
		return nil, err
	}
	hlog := logging.NewHCLog(log, "raft")
	if s.snaps, err = raft.NewFileSnapshotStoreWithLogger(dir, consensus.SnapshotsKept, hlog); err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	if begun, err := s.data.ReadRecovery(new(datadir.RecoveryPlan)); err != nil {
		return nil, err
	} else if begun {
		// The state may be of the new id already, and the newest snapshot not: all of it is in the log and the snapshots.
		if err := os.RemoveAll(filepath.Join(cfg.DataDir, datadir.StateDir)); err != nil {
			return nil, fmt.Errorf("remove half a state: %w", err)
		}
	}
	path, err := s.data.Sub(datadir.StateDir)
	if err != nil {
		return nil, err
	}
	// Without a cluster's id: which one the state is of changes on the way.
	if s.fsm, err = raftfsm.Open(raftfsm.Config{Dir: path, Logger: log.With("component", "state"), Fatal: fatal}); err != nil {
		return nil, err
	}
	s.conf = raft.DefaultConfig()
	s.conf.LocalID = raft.ServerID(s.data.NodeID)
	s.conf.Logger = hlog
	s.conf.NoLegacyTelemetry = true
	_, s.trans = raft.NewInmemTransport(raft.ServerAddress(s.data.NodeID)) // nobody is dialled
	return s, nil
}

func (s *recoveredStores) close() error {
	var errs []error
	if s.fsm != nil {
		errs = append(errs, s.fsm.Close())
	}
	if s.log != nil {
		errs = append(errs, s.log.Close())
	}
	if s.data != nil {
		errs = append(errs, s.data.Close())
	}
	return errors.Join(errs...)
}

// describe reads who the members are and how far the log goes.
func (s *recoveredStores) describe(r *Recovery) error {
	last, snapshot, err := consensus.StoredState(s.log, s.snaps)
	if err != nil {
		return err
	}
	if last == 0 && snapshot == 0 {
		return consensus.ErrLogLost
	}
	r.LastIndex, r.SnapshotIndex = max(last, snapshot), snapshot
	if r.AppliedIndex > r.LastIndex {
		return fmt.Errorf("%w: the state holds entries up to %d, the log only up to %d", consensus.ErrLogLost, r.AppliedIndex, r.LastIndex)
	}
	if r.LastTerm, err = s.lastTerm(last); err != nil {
		return err
	}
	conf := *s.conf
	conf.NoSnapshotRestoreOnStart = true // who is asked for stands beside the snapshot
	configuration, err := raft.GetConfiguration(&conf, s.fsm, s.log, s.log, s.snaps, s.trans)
	if err != nil {
		return fmt.Errorf("read raft configuration: %w", err)
	}
	for _, server := range configuration.Servers {
		r.Members = append(r.Members, RecoveredMember{ID: string(server.ID), Address: string(server.Address), Voter: server.Suffrage == raft.Voter})
		if string(server.ID) != r.Node {
			r.Lost = append(r.Lost, string(server.ID))
		}
	}
	return nil
}

// committed is up to which entry all is surely committed, and the horizon then. What was applied was; where the state was thrown away
// after a crash of the machine, the newest snapshot says as much.
func (s *recoveredStores) committed() (index uint64, horizon int64, err error) {
	if s.fsm.AppliedIndex() == 0 {
		list, err := s.snaps.List()
		if err != nil {
			return 0, 0, fmt.Errorf("list snapshots: %w", err)
		}
		if len(list) == 0 {
			return 0, 0, nil
		}
		_, source, err := s.snaps.Open(list[0].ID)
		if err != nil {
			return 0, 0, fmt.Errorf("open snapshot: %w", err)
		}
		if err := errors.Join(s.fsm.Restore(source), source.Close()); err != nil {
			return 0, 0, err
		}
	}
	return s.fsm.AppliedIndex(), s.fsm.Limiter().Horizon, nil
}

// releasing gives a snapshot back once it is written: raft.RecoverCluster does not, and the state waits for it when it is closed.
type releasing struct{ raft.FSM }

// Snapshot implements raft.FSM.
func (f releasing) Snapshot() (raft.FSMSnapshot, error) {
	snapshot, err := f.FSM.Snapshot()
	if err != nil {
		return nil, err
	}
	return released{snapshot}, nil
}

type released struct{ raft.FSMSnapshot }

// Persist implements raft.FSMSnapshot.
func (s released) Persist(sink raft.SnapshotSink) error {
	defer s.Release()
	return s.FSMSnapshot.Persist(sink)
}

// lastTerm is the term of the last entry, of the log or of the newest snapshot.
func (s *recoveredStores) lastTerm(last uint64) (uint64, error) {
	list, err := s.snaps.List()
	if err != nil {
		return 0, fmt.Errorf("list snapshots: %w", err)
	}
	if len(list) > 0 && list[0].Index >= last {
		return list[0].Term, nil
	}
	var entry raft.Log
	if err := s.log.GetLog(last, &entry); err != nil {
		return 0, fmt.Errorf("read log: %w", err)
	}
	return entry.Term, nil
}

// rewrite does steps 3 and 4.
func (s *recoveredStores) rewrite(plan datadir.RecoveryPlan, now time.Time, r *Recovery) error {
	event := membership.OperatorEvent("cluster.recovered", s.data.NodeID, now, "from", plan.Previous, "to", plan.ClusterID,
		"lost", strings.Join(plan.Lost, " "), "index", strconv.FormatUint(r.LastIndex, 10))
	if u, err := user.Current(); err == nil {
		event.ActorID = u.Username
	}
	envelope, err := state.Encode(state.Envelope{RequestID: consensus.NewRequestID(), ProposedAt: now.UnixMilli(), Command: state.RecoverCluster{
		Previous: plan.Previous, ClusterID: plan.ClusterID, Node: s.data.NodeID, Lost: plan.Lost, Until: plan.Until,
		Committed: plan.Committed, Since: plan.Since, Audit: []state.AuditEvent{event},
	}})
	if err != nil {
		return fmt.Errorf("make entry: %w", err)
	}
	entry := &raft.Log{Index: r.LastIndex + 1, Term: r.LastTerm, Type: raft.LogCommand, Data: envelope, AppendedAt: now}
	if err := s.log.StoreLog(entry); err != nil {
		return fmt.Errorf("write entry: %w", err)
	}
	alone := raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter, ID: raft.ServerID(s.data.NodeID), Address: raft.ServerAddress(ownAddress(*r)),
	}}}
	if alone.Servers[0].Address == "" { // it was no member of its own configuration any more
		alone.Servers[0].Address = raft.ServerAddress(s.data.NodeID)
	}
	err = raft.RecoverCluster(s.conf, releasing{s.fsm}, s.log, s.log, s.snaps, s.trans, alone)
	if err = errors.Join(err, s.fatal); err != nil {
		return fmt.Errorf("rewrite raft: %w", err)
	}
	secrets, err := s.fsm.View().ClusterSecrets()
	if err != nil {
		return fmt.Errorf("read state: %w", err)
	}
	if secrets == nil || secrets.ClusterID != plan.ClusterID {
		return errors.New("the state is not of this cluster: it did not take the new id")
	}
	r.AppliedIndex = s.fsm.AppliedIndex()
	return nil
}
