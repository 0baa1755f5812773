// Package recovery creates a new cluster from one stopped node after the majority was lost permanently.
//
// Start with [Recover]. The package is separate from membership because it works on the data directory of a stopped node.
// It calls peers only to make sure that none has a leader (leader.go).
// Exactly one node continues: several would need identical logs, and the others can join again cheaply. Recovery is an explicit
// command, so that the operator can see the plan first and no forgotten file can trigger it at a start.
//
// The whole recovery first runs on a temporary copy. That is the preview, and its refusals and failures leave the directory as it was.
// Each step can be repeated after a crash:
//
//  1. Copy the log, the snapshots and the membership files aside.
//  2. Write the plan to recovery.json. No node starts while that file exists, and a repeated command continues the same plan.
//     The plan has the report, because the later steps destroy the state that the report describes.
//  3. Append a state.RecoverCluster entry with the cluster's new id and the lost nodes.
//  4. Replay the whole log and take a snapshot whose configuration is this node alone (raft.RecoverCluster).
//  5. Write the new id to the membership files and remove recovery.json.
//
// The new id keeps the old cluster out: calls, gossip and Raft's connections all carry it. The id includes the number of
// recoveries, so an old node that finds no leader of its own knows that it is superseded, and ends.
//
// The lost nodes may have committed a roster without this node, and redistributed its part of the limits. So this node has no
// share from its last known horizon to their death, plus twice the clocks' skew. Only applied entries or the newest
// snapshot count as known. The cluster may have replaced the rest of the log, so rosters and departures in it are ignored. Its
// other entries are applied.
package recovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"sluice/node/adminapi"
	"sluice/node/base/logging"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/limits/rates"
	"sluice/node/membership"
	"sluice/raftfsm"
	"sluice/raftfsm/logstore"
	"sluice/raftfsm/state"
)

// Options configure [Recover].
type Options struct {
	// Apply performs the recovery. If it is false, Recover only reports the plan.
	Apply bool
	// DeadSince is the time after which no lost node has run. Zero means now. This node has no share in windows that began
	// earlier.
	DeadSince time.Time
	// Now replaces time.Now in tests.
	Now    func() time.Time
	Logger *slog.Logger // nil: slog.Default()
	// Enter calls work with a path that leads to the data directory dir, and may lower the process's rights until work returns. Recover
	// uses the directory only in work, and the configuration's other files only outside of it. If Enter is nil, the rights stay.
	Enter func(dir string, work func(path string) error) error
}

// Recovery is what Recover found, and did or would do.
type Recovery struct {
	Node          string           `json:"node"`
	Cluster       string           `json:"cluster_id"` // before the recovery
	Becomes       string           `json:"becomes"`    // the new id; "" if not chosen yet
	LastIndex     uint64           `json:"last_index"` // the best survivor has the highest LastTerm, then LastIndex
	LastTerm      uint64           `json:"last_term"`
	AppliedIndex  uint64           `json:"applied_index"`
	SnapshotIndex uint64           `json:"snapshot_index"`
	Members       []datadir.Member `json:"members"`        // before the recovery
	Lost          []string         `json:"lost"`           // node ids
	NoSharesFrom  time.Time        `json:"no_shares_from"` // windows that begin from then until SharesFrom admit nothing
	SharesFrom    time.Time        `json:"shares_from"`
	Backup        string           `json:"backup"` // path of the copy; "" if nothing was done
	Done          bool             `json:"done"`
	// Quotas is true if the log keeps the quotas. NoSharesFrom and SharesFrom then concern only rates.
	Quotas bool `json:"quotas"`
	// LostShares lists the part of each configured rate that the recovery loses.
	LostShares []adminapi.RatePart `json:"lost_shares"`
	// Diverged is true if a majority had other contents than this node. Any other survivor is then the better choice.
	Diverged bool `json:"diverged"`
	// Incomplete is true if an earlier release has begun the recovery, and stored no report. Only the ids and Backup are then known.
	Incomplete bool `json:"incomplete,omitempty"`
}

// recoveredStores are the opened parts of a stopped node's directory.
type recoveredStores struct {
	data  *datadir.Dir
	log   *logstore.Store
	snaps *consensus.Snapshots
	fsm   *raftfsm.FSM
	conf  *raft.Config
	trans raft.Transport
	fatal error

	// survey sets these.
	clusterID string // in member.json; an interrupted recovery may have written the new one
	plan      datadir.RecoveryPlan
	begun     bool // recovery.json exists
}

// Recover turns a stopped node into a cluster of one. It returns datadir.ErrDataDirInUse if the node runs. It refuses, even
// without o.Apply, while it can reach a leader. Other errors are datadir.ErrLeft, consensus.ErrLogLost and those of the disk. If
// it fails before it writes recovery.json, the node still belongs to the old cluster. ctx can stop it only before its first change.
//
// Recover follows the links in the directory. So root should use another user's directory only with that user's rights: see Options.Enter.
func Recover(ctx context.Context, cfg config.Config, o Options) (report Recovery, err error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	now := o.Now()
	if o.DeadSince.IsZero() {
		o.DeadSince = now
	}
	if o.DeadSince.After(now) {
		return report, errors.New("the lost nodes cannot have been dead since a time in the future")
	}
	if o.Enter == nil {
		o.Enter = func(dir string, work func(string) error) error { return work(dir) }
	}
	var id string
	err = o.Enter(cfg.DataDir, func(path string) (err error) {
		id, err = datadir.StoredNodeID(path)
		return err
	})
	if err != nil {
		return report, err
	}
	network, err := openNetwork(&cfg, id, o.Logger)
	if err != nil {
		return report, fmt.Errorf("cannot ask the other nodes for a leader: %w", err)
	}
	defer network.Close()
	r := &attempt{cfg: cfg, options: o, now: now, network: network}
	if err := o.Enter(cfg.DataDir, func(path string) error { return r.rehearse(ctx, path) }); err != nil {
		return r.report, err
	}
	if !r.repeated {
		r.report.LostShares = r.lostShares()
	}
	if o.Apply {
		err = o.Enter(cfg.DataDir, r.perform)
	}
	return r.report, err
}

// attempt is one call of [Recover].
type attempt struct {
	cfg     config.Config
	options Options
	now     time.Time
	network *peer.Network

	// rehearse sets these.
	report   Recovery
	repeated bool             // the recovery had begun before this attempt
	settings []state.Settings // the stored versions
	shares   state.LimiterState
}

// rehearse recovers a copy of the data directory at path.
func (r *attempt) rehearse(ctx context.Context, path string) error {
	err := datadir.Rehearse(ctx, path, func(scratch string) error {
		return withStores(scratch, r.now, r.options.Logger, func(s *recoveredStores) error {
			r.settings, r.shares = s.fsm.Settings(), s.fsm.Limiter()
			found, err := s.survey(r.cfg, r.options, r.now)
			if err != nil {
				return err
			}
			r.repeated = s.begun
			if r.report, err = s.told(found); err != nil {
				return err
			}
			if err := s.refuseWithLeader(ctx, r.network, &r.cfg, &found, r.options); err != nil {
				return err
			}
			if err := s.apply(&found, r.cfg.DataDir, r.now); err != nil {
				return fmt.Errorf("the recovery has failed on a temporary copy, and nothing was changed: %w", err)
			}
			return nil
		})
	})
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("stopped, and nothing was changed: %w", err)
	}
	return err
}

// perform recovers the data directory at path.
func (r *attempt) perform(path string) error {
	return withStores(path, r.now, r.options.Logger, func(s *recoveredStores) error {
		found, err := s.survey(r.cfg, r.options, r.now)
		if err != nil {
			return err
		}
		found.LostShares = r.report.LostShares
		if r.report, err = s.told(found); err != nil {
			return err
		}
		err = s.apply(&found, r.cfg.DataDir, r.now)
		r.report.Becomes, r.report.Backup, r.report.Done = found.Becomes, found.Backup, found.Done
		switch {
		case err == nil:
			r.report.AppliedIndex = found.AppliedIndex
			return nil
		case s.begun:
			return fmt.Errorf("%w; the recovery has begun, so repeat the command; what was there before is in %s", err, s.plan.Backup)
		}
		return fmt.Errorf("%w; nothing was changed", err)
	})
}

// told returns the report for the operator. That is what survey has found, unless the recovery has begun.
func (s *recoveredStores) told(found Recovery) (Recovery, error) {
	if !s.begun {
		return found, nil
	}
	report := Recovery{Node: found.Node, Cluster: found.Cluster, Lost: found.Lost, Incomplete: s.plan.Report == nil}
	if !report.Incomplete {
		if err := json.Unmarshal(s.plan.Report, &report); err != nil {
			return report, fmt.Errorf("read the report in recovery.json: %w", err)
		}
	}
	report.Becomes, report.Backup = found.Becomes, found.Backup
	return report, nil
}

// withStores calls work with the open stores of the data directory at path.
func withStores(path string, now time.Time, log *slog.Logger, work func(*recoveredStores) error) (err error) {
	s, err := openRecovered(path, now, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	return work(s)
}

// survey makes the plan, or reads that of an interrupted recovery. It returns what the recovery would do.
func (s *recoveredStores) survey(cfg config.Config, o Options, now time.Time) (report Recovery, err error) {
	mark, err := s.data.Membership()
	if err != nil {
		return report, err
	}
	if mark == nil {
		return report, errors.New("this node is not a member of a cluster yet: there is nothing to recover")
	}
	plan := &s.plan
	if s.begun, err = s.data.ReadRecovery(plan); err != nil {
		return report, err
	}
	s.clusterID = mark.ClusterID
	report = Recovery{Node: s.data.NodeID, Cluster: mark.ClusterID, AppliedIndex: s.fsm.AppliedIndex()}
	report.Quotas = s.fsm.Level() >= state.LevelOf(state.TypeSyncQuotas)
	if err := s.describe(&report); err != nil {
		return report, err
	}
	if report.Diverged, err = s.data.Diverged(); err != nil {
		return report, err
	}
	if !s.begun {
		*plan = datadir.RecoveryPlan{
			Version: 1, Previous: mark.ClusterID, ClusterID: peer.RecoveredClusterID(mark.ClusterID), Lost: report.Lost, At: now.UnixMilli(),
			// A dead node acted in no window that began after its death, however far ahead its horizon was.
			Until: o.DeadSince.Add(2 * cfg.Limits.MaxClockSkew.D()).UnixMilli(),
		}
	}
	report.Lost, report.SharesFrom = plan.Lost, time.UnixMilli(max(plan.Until, s.fsm.Limiter().Horizon)).UTC()
	report.NoSharesFrom = time.UnixMilli(s.fsm.Limiter().Horizon).UTC()
	if s.begun {
		report.Cluster, report.Becomes, report.Backup = plan.Previous, plan.ClusterID, plan.Backup
	}
	return report, nil
}

// apply takes the steps of the package comment. dataDir is the directory's path in the configuration.
func (s *recoveredStores) apply(report *Recovery, dataDir string, now time.Time) (err error) {
	plan := &s.plan
	if !s.begun {
		if plan.Committed, plan.Since, err = s.committed(); err != nil {
			return err
		}
		if plan.Report, err = json.Marshal(report); err != nil {
			return err
		}
		name, err := s.data.CopyAside(now)
		if err != nil {
			return fmt.Errorf("copy aside: %w", err)
		}
		plan.Backup = filepath.Join(dataDir, name)
		if err := s.data.BeginRecovery(plan); err != nil {
			return err
		}
		s.begun = true
	}
	report.Becomes, report.Backup = plan.ClusterID, plan.Backup
	if err := s.rewrite(*plan, now, report); err != nil {
		return err
	}
	own := []datadir.Member{{ID: s.data.NodeID, Address: ownAddress(*report), Voter: true}}
	if err := s.data.SetFormation(&datadir.Formation{Version: 1, ClusterID: plan.ClusterID, Members: own}); err != nil {
		return err
	}
	if err := s.data.SetMembership(plan.ClusterID, now, true); err != nil {
		return err
	}
	if err := s.data.EndRecovery(); err != nil {
		return err
	}
	report.Done = true
	return nil
}

// lostShares returns the parts of the rates that are lost once the recovery has added its rosters. It reads the files that the live
// settings name.
func (r *attempt) lostShares() []adminapi.RatePart {
	cfg, shares, report := r.cfg, r.shares, &r.report
	if len(r.settings) > 0 {
		// If the live settings do not fit the file, the node says so at its start.
		if live, err := cfg.WithStored(r.settings[len(r.settings)-1]); err == nil {
			cfg = live.Config
		}
	}
	shares.Rosters = append(slices.Clone(shares.Rosters),
		state.Roster{From: report.NoSharesFrom.UnixMilli(), Nodes: report.Lost}, state.Roster{From: report.SharesFrom.UnixMilli(), Nodes: []string{report.Node}})
	account := rates.NewAccount(shares, &cfg, r.now)
	account.Members = []string{report.Node}
	return account.Lost()
}

func ownAddress(r Recovery) string {
	for _, m := range r.Members {
		if m.ID == r.Node {
			return m.Address
		}
	}
	return ""
}

// openRecovered opens the stores of a stopped node. It removes unfinished files, and the state of an interrupted recovery.
func openRecovered(dataDir string, now time.Time, log *slog.Logger) (_ *recoveredStores, err error) {
	s := new(recoveredStores)
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if s.data, err = datadir.Open(dataDir, now); err != nil {
		return nil, err
	}
	if err := s.data.RemoveLeftovers(); err != nil {
		return nil, err
	}
	if err := s.data.Repair(now, log); err != nil {
		return nil, err
	}
	fatal := func(err error) { s.fatal = err }
	dir := filepath.Join(dataDir, datadir.RaftDir)
	if _, err := os.Stat(filepath.Join(dir, "log.db")); err != nil {
		return nil, fmt.Errorf("%w: %w", consensus.ErrLogLost, err)
	}
	if s.log, err = consensus.OpenLogStore(dir, log, fatal, nil); err != nil {
		return nil, err
	}
	hlog := logging.NewHCLog(log, "raft")
	if s.snaps, err = consensus.OpenSnapshots(dir, log); err != nil {
		return nil, err
	}
	if begun, err := s.data.ReadRecovery(new(datadir.RecoveryPlan)); err != nil {
		return nil, err
	} else if begun {
		// The state may already have the new id while the newest snapshot does not. It is rebuilt from the snapshots and the
		// log.
		if err := s.data.EmptyState(); err != nil {
			return nil, fmt.Errorf("remove half a state: %w", err)
		}
	}
	path, err := s.data.Sub(datadir.StateDir)
	if err != nil {
		return nil, err
	}
	// No cluster id is passed, because the recovery changes it.
	if s.fsm, err = datadir.OpenState(raftfsm.Config{Dir: path, Logger: log.With("component", "state"), Fatal: fatal}); err != nil {
		return nil, err
	}
	s.fsm.UseLog(s.log)
	if err := s.snaps.Prepare(s.log, 0, nil); err != nil { // a recovery restores the snapshot whatever the state holds
		return nil, fmt.Errorf("%w: recover from another node, or restore a backup", err)
	}
	s.conf = raft.DefaultConfig()
	s.conf.LocalID = raft.ServerID(s.data.NodeID)
	s.conf.Logger = hlog
	s.conf.NoLegacyTelemetry = true
	_, s.trans = raft.NewInmemTransport(raft.ServerAddress(s.data.NodeID)) // never dials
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
	conf.NoSnapshotRestoreOnStart = true // the configuration is in the snapshot's metadata
	configuration, err := raft.GetConfiguration(&conf, s.fsm, s.log, s.log, s.snaps, s.trans)
	if err != nil {
		return fmt.Errorf("read raft configuration: %w", err)
	}
	for _, server := range configuration.Servers {
		r.Members = append(r.Members, datadir.Member{ID: string(server.ID), Address: string(server.Address), Voter: server.Suffrage == raft.Voter})
		if string(server.ID) != r.Node {
			r.Lost = append(r.Lost, string(server.ID))
		}
	}
	return nil
}

// committed returns the last index that is certainly committed, and the horizon at that index. This is the applied index. If
// the state was discarded after a crash of the machine, it is the newest snapshot's.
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

// releasing releases a snapshot once it is written. raft.RecoverCluster does not, and closing the state would wait for it.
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

// rewrite does steps 3 and 4 of the package comment.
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
	if alone.Servers[0].Address == "" { // this node was no longer in its configuration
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
