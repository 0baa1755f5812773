package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"sluice/authapi/base/tick"
	"sluice/node/base/logging"
	"sluice/node/base/wait"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/timeouts"
	"sluice/node/datadir"
	"sluice/raftfsm"
	"sluice/raftfsm/logstore"
	"sluice/raftfsm/state"
)

const (
	// commitTimeout is how long an idle follower waits to learn of a commit. Raft randomizes it up to twice this value.
	// A follower that has forwarded the entry does not wait: see announceCommit. See idlePacer for what an idle leader does.
	commitTimeout = 10 * time.Millisecond
	// raftTimeout bounds one exchange between Raft peers.
	raftTimeout = 5 * time.Second
	// raftStop bounds the wait for Raft's goroutines at the end.
	raftStop = 10 * time.Second
	// transferSlack is what a transfer may take beyond Raft's own time-outs before the node ends: see Raft.noteTransfer.
	transferSlack = 2 * time.Second
	// SnapshotsKept is how many snapshots stay on disk: an unreadable one must not be the only one.
	SnapshotsKept = 3
	// enqueueTimeout bounds the wait for Raft's main loop to take an entry. The loop takes none during a write.
	enqueueTimeout = timeouts.Write
)

// consensusConfig is what openConsensus needs.
type consensusConfig struct {
	self          string
	dir           string
	raft          RaftSettings
	stream        raft.StreamLayer
	fsm           *raftfsm.FSM
	log           *slog.Logger
	fatal         func(error)
	bootstrap     *datadir.Formation // agreed configuration, used if the log is empty
	member        bool               // this node has been a member before: an empty log is a lost one
	resume        bool
	seenAt        uint64                                                    // see StartConfig
	beforePropose func(ctx context.Context, r *Raft, envelope []byte) error // see StartConfig.BeforePropose; may be nil
	disks         *Disks
	wrap          func(LogStore) LogStore // nil except in tests
	cut           func(peer string)       // ends the connections that Raft has dialled to a node, "" for all
	end           func(error)             // ends the node
	hangUp        func()                  // ends the connections that Raft has accepted
	room          func(id string, size int64) error
	freeAt        func(ctx context.Context, id string) (int64, error) // asks a member for its free space
	diverged      func(index uint64)                                  // see StartConfig
	time          *clustertime.Clock
	fenced        *atomic.Bool                                         // nothing is dialled for Raft while it is set
	fetch         func(into raft.SnapshotStore, minIndex uint64) error // gets a snapshot from a peer
}

// Raft wraps this node's running Raft, and tracks the leader and the silent followers. It is safe for concurrent use.
type Raft struct {
	cfg   consensusConfig
	raft  *raft.Raft
	store *logstore.Store
	times *raftTimes
	pacer *idlePacer

	snapshots     *Snapshots
	sinceSnapshot atomic.Int64 // bytes of entries: see countingFSM
	parts         *spentParts
	partsLog      *partsLog

	heartbeats heartbeats
	pipelines  sync.Map // the open *raftPipeline of each raft.ServerID
	gate       batchGate
	appends    *operations
	stable     raft.StableStore
	trial      sync.Mutex // held during a trial write, and forever after Close

	commits   *commitFile
	resumable bool // at the start, the state had all that this node had applied before
	rebuilt   bool // at the start, the state came from the snapshot and the log, and may have lacked the latest entries

	end          func(error)
	transfers    transfers
	maxTransfer  time.Duration // how long Raft can take to end a transfer
	once         logging.Throttle
	leadership   wait.Broadcast // leader or state changed; re-read, never count
	silenceEnded wait.Broadcast
	leaderMoves  atomic.Int64
	lastLeader   atomic.Pointer[string]
	heard        atomic.Pointer[termLeader] // see laterLeader; may be nil
	notify       chan bool
	observed     chan raft.Observation
	observer     *raft.Observer
	stop         chan struct{}
	wg           sync.WaitGroup
	closeOnce    sync.Once
	closeErr     error
	contactMu    sync.Mutex
	contactLost  map[string]time.Time // as leader: since when a peer does not answer heartbeats
	becameLeader time.Time            // guarded by contactMu
	// proposing is read-locked while a proposal is handed to Raft. The write lock therefore excludes new proposals.
	proposing sync.RWMutex
	restoring bool // a backup is being restored: nothing is proposed; guarded by proposing
	// followed is the last leader that this node followed. predecessor is its value when this node became the leader, and
	// predecessorHeard the last contact with that node. Guarded by contactMu.
	followed, predecessor string
	predecessorHeard      time.Time
}

// StoredState returns the last index of the log and the index of the newest snapshot. Each is 0 if nothing is stored.
func StoredState(logs raft.LogStore, snaps raft.SnapshotStore) (last, snapshot uint64, err error) {
	if last, err = logs.LastIndex(); err != nil {
		return 0, 0, fmt.Errorf("read log: %w", err)
	}
	list, err := snaps.List()
	if err != nil {
		return 0, 0, fmt.Errorf("list snapshots: %w", err)
	}
	if len(list) > 0 {
		snapshot = list[0].Index
	}
	return last, snapshot, nil
}

// openConsensus opens the log and starts Raft on it. On an error everything it opened is closed again.
func openConsensus(cfg consensusConfig) (_ *Raft, err error) {
	store, err := openLogStore(cfg.dir, cfg.log, logstore.Config{Fatal: cfg.fatal, Room: cfg.disks.appendRoom})
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, store.Close())
		}
	}()
	parts := &partsLog{LogStore: store}
	cfg.fsm.UseLog(parts)
	hlog := logging.NewHCLog(cfg.log, "raft")
	files, err := OpenSnapshots(cfg.dir, cfg.log)
	if err != nil {
		return nil, err
	}
	snaps := watchedSnapshots{files, cfg.disks, cfg.hangUp}
	if err := prepareStores(cfg, store, files); err != nil {
		return nil, err
	}
	last, snapshot, err := StoredState(store, snaps)
	if err != nil {
		return nil, err
	}
	if stored := max(last, snapshot); stored < cfg.seenAt {
		return nil, fmt.Errorf("%w: the data directory is an old copy. Its log ends at entry %d, but this node had applied entry %d. "+
			"Put the current directory back. If that is gone, run `sluice cluster remove %s` on another node, move this directory aside, "+
			"and let the node join", ErrLogLost, stored, cfg.seenAt, cfg.self)
	}
	commits, err := openCommitFile(cfg.dir, cfg.log)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			commits.file.Close()
		}
	}()
	found := cfg.fsm.AppliedIndex()
	if found < snapshot {
		cfg.log.Info("restoring the state from the newest snapshot", "applied", found, "snapshot", snapshot)
	}
	rebuilt := commits.noteRebuilt(found <= snapshot && snapshot < last)
	resumable := cfg.resume && cfg.member
	if cfg.member { // also if the node will not serve: operators read the state, and back it up
		if err := commits.replay(cfg.fsm, store, snaps); err != nil {
			cfg.log.Warn("the state may be incomplete: this node does not serve until it has a leader", "error", err)
			resumable = false
		}
	}
	applied := cfg.fsm.AppliedIndex()
	if applied > max(last, snapshot) {
		return nil, fmt.Errorf("%w: the state holds entries up to %d, the log only up to %d", ErrLogLost, applied, max(last, snapshot))
	}

	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(cfg.self)
	c.HeartbeatTimeout = time.Duration(cfg.raft.HeartbeatTimeout)
	c.ElectionTimeout = time.Duration(cfg.raft.ElectionTimeout)
	// No read relies on the lease (see Freshness), so it need not be shorter than the followers' time-out. A shorter lease
	// would only depose leaders on a busy machine.
	c.LeaderLeaseTimeout = c.HeartbeatTimeout
	c.CommitTimeout = commitTimeout
	c.MaxAppendEntries = 256
	// Raft batches waiting proposals even without this buffer. A buffered proposal would get no answer if Raft stops or loses
	// the leadership, and enqueueTimeout would have no effect.
	c.BatchApplyCh = false
	c.SnapshotThreshold = cfg.raft.SnapshotThreshold
	c.SnapshotInterval = time.Duration(cfg.raft.SnapshotInterval)
	// A snapshot that turns out to be unreadable must leave an older one and the log from there.
	c.TrailingLogs = max(cfg.raft.TrailingLogs, 2*cfg.raft.SnapshotThreshold)
	c.Logger = hlog
	c.NoLegacyTelemetry = true
	// The state is durable by itself. The snapshot is restored only if the state is behind it: after a crash of the machine or
	// an unfinished restore.
	c.NoSnapshotRestoreOnStart = applied >= snapshot

	r := &Raft{
		cfg: cfg, store: store, times: newRaftTimes(),
		notify: make(chan bool, 1), observed: make(chan raft.Observation, 256), stop: make(chan struct{}),
		contactLost: make(map[string]time.Time), pacer: new(idlePacer), appends: &cfg.disks.appends, snapshots: files,
		commits: commits, resumable: resumable, rebuilt: rebuilt && !resumable,
		parts: &spentParts{ended: make(chan struct{}, 1)}, partsLog: parts,
		end: cfg.end, maxTransfer: c.ElectionTimeout + raftTimeout + transferSlack,
	}
	var logs LogStore = store
	if cfg.wrap != nil {
		logs = cfg.wrap(logs)
	}
	watched := watchedLog{LogStore: logs, disks: cfg.disks, pacer: r.pacer, end: cfg.end, numbers: new(storedNumbers)}
	r.stable = watched
	c.NotifyCh = r.notify
	outgoing := raftTransport{
		timeout: c.HeartbeatTimeout, pacer: r.pacer, room: cfg.room, answered: r.noteAnswer, awaitAnswer: r.awaitAnswer,
		heartbeats: &r.heartbeats, pipelines: &r.pipelines,
	}
	outgoing.NetworkTransport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider: idAddresses{},
		Logger:                logging.NewHCLog(cfg.log, "raft-net"),
		Stream:                cfg.stream,
		MaxPool:               maxPool,
		Timeout:               raftTimeout,
	})
	trans := newMainLoopTransport(outgoing, followerGuard{store, files, cfg.diverged})
	defer func() {
		if err != nil {
			trans.Close()
		}
	}()
	if cfg.bootstrap != nil && last == 0 && snapshot == 0 {
		var configuration raft.Configuration
		for _, m := range cfg.bootstrap.Members {
			configuration.Servers = append(configuration.Servers, raft.Server{
				Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Address),
			})
		}
		if err := raft.BootstrapCluster(c, watched, watched, snaps, trans, configuration); err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
			return nil, fmt.Errorf("bootstrap raft: %w", err)
		}
	}
	counted := countingFSM{recordingFSM{measuredFSM{watchedState{FSM: cfg.fsm, disks: cfg.disks}, r.times}, commits}, &r.sinceSnapshot, r.parts}
	fsm := orderedFSM{counted, newSnapshotOrder()}
	if r.raft, err = raft.NewRaft(c, fsm, measuredLog{watched, r.times}, &orderedVotes{StableStore: watched}, snaps, trans); err != nil {
		return nil, fmt.Errorf("start raft: %w", err)
	}
	trans.node.Store(r)
	cfg.disks.installed.Store(nil) // what Raft restores at its start leaves nothing behind
	r.observer = raft.NewObserver(r.observed, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.FailedHeartbeatObservation, raft.ResumedHeartbeatObservation, raft.RaftState:
			return true
		}
		return false
	})
	r.raft.RegisterObserver(r.observer)
	r.wg.Go(r.watch)
	r.wg.Go(r.replaceLostSnapshots)
	r.wg.Go(func() { r.keepLogShort(c.SnapshotInterval, c.TrailingLogs) })
	if err := cfg.fsm.RemoveAside(); err != nil {
		cfg.log.Warn("damaged state not removed", "error", err)
	}
	if err := r.electIfSoleVoter(string(c.LocalID)); err != nil {
		cfg.log.Warn("the first election waits for its timeout", "error", err)
	}
	if cfg.resume { // other nodes leave it to the kernel, because they serve nothing from a replayed state
		r.wg.Go(func() { commits.keepSynced(r.stop) })
	}
	return r, nil
}

// watch drains Raft's notifications, so that Raft never blocks on them. It records the leader and the silent followers.
func (r *Raft) watch() {
	for {
		select {
		case <-r.notify:
			r.noteLeader()
		case o := <-r.observed:
			switch data := o.Data.(type) {
			case raft.FailedHeartbeatObservation:
				r.contactMu.Lock()
				if _, known := r.contactLost[string(data.PeerID)]; !known {
					since := r.lastHeard(string(data.PeerID), data.LastContact)
					r.contactLost[string(data.PeerID)] = since
				}
				r.contactMu.Unlock()
			case raft.ResumedHeartbeatObservation:
				r.noteAnswer(data.PeerID)
			default:
				r.noteLeader()
			}
		case <-r.stop:
			return
		}
		r.pacer.noteRole(r.raft.State() == raft.Leader)
	}
}

// noteAnswer ends a peer's silence. Every answered heartbeat does so, because Raft's reports do not come in pairs: a sender of
// an earlier term can report failures for some seconds, and then end. The next term's sender has no failure to take back.
func (r *Raft) noteAnswer(peer raft.ServerID) {
	r.contactMu.Lock()
	defer r.contactMu.Unlock()
	if _, silent := r.contactLost[string(peer)]; silent {
		delete(r.contactLost, string(peer))
		r.silenceEnded.Signal()
	}
}

// SilenceEnded returns a channel that is closed when a silent peer answers again. Take it before calling SilentSince.
func (r *Raft) SilenceEnded() <-chan struct{} { return r.silenceEnded.Wait() }

// answerPoll is how often awaitAnswer checks. Raft signals neither its shutdown nor a follower's removal to the transport.
const answerPoll = 50 * time.Millisecond

// awaitAnswer blocks while a peer is a silent member and this node leads in the given term.
func (r *Raft) awaitAnswer(peer string, term uint64) {
	for {
		if _, silent := r.SilentSince(peer); !silent || r.Role() != raft.Leader || r.Term() != term {
			return
		}
		servers, err := r.Servers()
		if err != nil || !slices.ContainsFunc(servers, func(m datadir.Member) bool { return m.ID == peer }) {
			return
		}
		time.Sleep(answerPoll)
	}
}

// neverAnswered is the time after an election in which a reported contact may not be real: Raft counts the start of replication
// as a contact.
const neverAnswered = 100 * time.Millisecond

// lastHeard returns when a silent peer was last heard. Before it led, this node heard only the previous leader. For that peer,
// the last heartbeat counts. The caller holds contactMu.
func (r *Raft) lastHeard(peer string, contact time.Time) time.Time {
	if contact.After(r.becameLeader.Add(neverAnswered)) {
		return contact
	}
	if peer == r.predecessor && !r.predecessorHeard.IsZero() && r.predecessorHeard.Before(r.becameLeader) {
		return r.predecessorHeard
	}
	if contact.Before(r.becameLeader) {
		return r.becameLeader
	}
	return contact
}

// noteLeader reads the leader again and signals the change.
func (r *Raft) noteLeader() {
	leader := r.Leader()
	if old := r.lastLeader.Load(); old == nil || *old != leader {
		r.lastLeader.Store(&leader)
		if leader != "" {
			r.leaderMoves.Add(1)
			r.cfg.log.Info("leader", "leader", leader)
		} else {
			r.cfg.log.Info("no leader")
		}
	}
	if r.Role() != raft.Leader {
		r.contactMu.Lock()
		if leader != "" {
			r.followed = leader
		}
		clear(r.contactLost)
		r.becameLeader = time.Time{}
		r.contactMu.Unlock()
	} else {
		r.contactMu.Lock()
		if r.becameLeader.IsZero() {
			r.becameLeader, r.predecessor, r.predecessorHeard = time.Now(), r.followed, r.raft.LastContact()
		}
		r.contactMu.Unlock()
	}
	r.leadership.Signal()
}

// Leader returns the id of the leader that this node knows, or "".
func (r *Raft) Leader() string {
	if later := r.laterLeader(); later != "" {
		return later
	}
	_, id := r.raft.LeaderWithID()
	if string(id) == r.cfg.self && r.cfg.fenced.Load() {
		return "" // the others elect one, or have, and Raft may not have heard of it
	}
	return string(id)
}

// Leads reports whether this node considers itself the leader. Only a committed entry proves that it is.
func (r *Raft) Leads() bool { return !r.cfg.fenced.Load() && r.Role() == raft.Leader }

// setFenced fences this node or lifts the fence, and reports whether that is a change.
//
// Raft keeps a leader whose disk stalls: the main loop waits, but other goroutines send the heartbeats. A transfer of the
// leadership would wait for the main loop too. So the node blocks Raft's outgoing connections, and the followers elect a new
// leader. Incoming connections stay open for that leader's heartbeats.
func (r *Raft) setFenced(on bool) (changed bool) {
	if r.cfg.fenced.Swap(on) == on {
		return false
	}
	if on {
		r.cfg.cut("")
	}
	r.noteLeader()
	return true
}

// under returns a context that ends when leader no longer leads. A paused or cut-off leader does not answer, and waiting for it
// would use up the time for a retry at its successor.
func (r *Raft) under(ctx context.Context, leader string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for {
			changed := r.leadership.Wait()
			if r.Leader() != leader {
				return
			}
			if !tick.Receive(ctx, changed) {
				return
			}
		}
	}()
	return ctx, cancel
}

// SilentSince returns, on the leader, when a silent peer was last heard. ok is false if the peer answers.
func (r *Raft) SilentSince(id string) (since time.Time, ok bool) {
	r.contactMu.Lock()
	defer r.contactMu.Unlock()
	since, ok = r.contactLost[id]
	return since, ok
}

// shutdown stops Raft and waits up to raftStop for its goroutines. After a lost leadership, one of them may block forever on a
// pipeline. That goroutine holds nothing that is closed afterwards.
func (r *Raft) shutdown() error {
	done := make(chan error, 1)
	go func() { done <- r.raft.Shutdown().Error() }()
	timer := time.NewTimer(raftStop)
	defer timer.Stop()
	select {
	case err := <-done:
		return err
	case <-timer.C:
		r.cfg.log.Warn("raft has not stopped in time; going on without it", "waited", raftStop.String())
		return nil
	}
}

// Close stops Raft and closes the log. The FSM and the stream layer are the caller's.
func (r *Raft) Close() error {
	r.closeOnce.Do(func() {
		r.partsLog.closed.Store(true)
		err := r.shutdown()
		r.raft.DeregisterObserver(r.observer)
		close(r.stop)
		r.wg.Wait()
		r.leadership.Signal()
		r.trial.Lock()
		r.closeErr = errors.Join(err, r.store.Close(), r.commits.file.Close())
	})
	return r.closeErr
}

// await waits until the future resolves, ctx ends or Raft stops. A goroutine keeps waiting for the future. Raft resolves all
// futures except those that were committed but not applied when it stopped.
func (r *Raft) await(ctx context.Context, future raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- future.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-r.stop:
		return raft.ErrRaftShutdown
	}
}

// OpenLogStore opens the durable log. The first write that fails ends the process through fatal.
func OpenLogStore(dir string, logger *slog.Logger, fatal func(error), room func() error) (*logstore.Store, error) {
	return openLogStore(dir, logger, logstore.Config{Fatal: fatal, Room: room})
}

// openLogStore completes config with the path and the logger, and opens that log.
func openLogStore(dir string, logger *slog.Logger, config logstore.Config) (*logstore.Store, error) {
	config.Path, config.Logger = filepath.Join(dir, "log.db"), logger.With("component", "log-store")
	store, err := logstore.Open(config)
	if err != nil {
		return nil, fmt.Errorf("open log store: %w", err)
	}
	return store, nil
}

// idAddresses makes Raft dial node ids. It implements raft.ServerAddressProvider.
type idAddresses struct{}

// ServerAddr implements raft.ServerAddressProvider.
func (idAddresses) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}

// stamped returns a command with the cluster's time in place of the proposer's. Every command passes here on its way into the log.
func (r *Raft) stamped(envelope []byte) []byte {
	return state.Stamp(envelope, r.cfg.time.Stamp(func() bool {
		servers := r.raft.GetConfiguration()
		_, self := r.raft.LeaderWithID()
		otherVoter := func(s raft.Server) bool { return s.Suffrage == raft.Voter && s.ID != self }
		return servers.Error() == nil && !slices.ContainsFunc(servers.Configuration().Servers, otherVoter)
	}, r.cfg.fsm.Time()))
}

// LastIndex returns the index of the last entry in this node's log.
func (r *Raft) LastIndex() uint64 { return r.raft.LastIndex() }

// CommitIndex returns the index of the last entry that is known to be committed.
func (r *Raft) CommitIndex() uint64 { return r.raft.CommitIndex() }

// Term returns the current term.
func (r *Raft) Term() uint64 { return r.raft.CurrentTerm() }

// Role returns this node's state in Raft. A fenced leader is still reported as the leader, until it hears its
// successor.
func (r *Raft) Role() raft.RaftState {
	role := r.raft.State()
	if role != raft.Shutdown && r.laterLeader() != "" {
		return raft.Follower
	}
	return role
}

// LeaderChanged returns a channel that is closed when the leader or this node's role changes. Take it before reading either.
func (r *Raft) LeaderChanged() <-chan struct{} { return r.leadership.Wait() }
