package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi"
	"sluice/authapi/base/memory"
	"sluice/authapi/base/tick"
	"sluice/authapi/check/grpcapi"
	"sluice/authapi/password/hashworker"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/node/acme"
	"sluice/node/admin"
	"sluice/node/admin/consolesession"
	"sluice/node/admin/diagnosis"
	"sluice/node/admin/history"
	"sluice/node/admin/rotation"
	"sluice/node/backup"
	"sluice/node/base/logging"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/contents"
	"sluice/node/cluster/gossip"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/limits"
	"sluice/node/limits/crowding"
	"sluice/node/limits/departure"
	"sluice/node/limits/quotas"
	"sluice/node/limits/rates"
	"sluice/node/membership"
	"sluice/node/report/accesslog"
	"sluice/node/report/tracing"
	"sluice/node/report/webhook"
	"sluice/node/secret"
	"sluice/node/settings"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// Order of the start (Open, then form in the background):
//
//  1. Secrets and data directory: nothing else may touch the disk before the lock is held.
//  2. Replicated state from the disk.
//  3. Listeners: gossip, peers, gRPC, admin, public. All addresses are known from here on, and every caller gets a response: the
//     public API returns 503 until the node is ready. Peers get this node's hello, which the formation needs.
//  4. The cluster is formed, joined or found again, however long that takes.
//  5. Raft and the freshness probes. The node asks whether it is still a member. Then gossip, which uses Raft's members, and the
//     leader's work.
//  6. The limiter, once the cluster has reached state.Floor, and the replicated state has the key of the bucket hash.
//  7. Once it has the current settings, the node waits briefly for the keys of other issuers.
//
// Order of the stop (Drain, then Close):
//
//  1. The node becomes unready, so that load balancers avoid it. drain_delay gives them time to notice. If no other node
//     can serve, it first stays ready until the running requests have ended (drain.go).
//  2. The listeners for clients close and requests in flight are finished. The rest of the node keeps running for them.
//  3. The vote is given up and leadership is handed over, before Raft stops, so that writes elsewhere do not wait for an election.
//  4. The node leaves gossip. Without leave_on_stop, the node stays in the Raft configuration: it is expected back.
//  5. The probes stop and the peers' connections are cut: Raft must not wait for a peer that does not respond. Then Raft
//     and the loops around it.
//  6. Gossip before the limiter that receives its packets, the state, and last the lock of the data directory.

// Node is one running node. All methods are safe for concurrent use.
type Node struct {
	cfg     config.Config
	opts    options
	log     *slog.Logger
	recent  logging.Recent // the last lines of the log
	files   openFiles
	process []byte          // a random id of this process
	starts  []datadir.Start // the most recent starts, including this one

	// The components. They are set while Open runs and never change afterwards.
	clocks     *clustertime.Peers
	time       *clustertime.Clock
	limits     *limits.Limits
	keys       secret.ClusterKeys
	sealer     *secret.Sealer
	data       *datadir.Dir
	network    *peer.Network
	heir       *departure.Heir
	disks      *consensus.Disks
	fsm        *raftfsm.FSM
	meter      *meter.Meter
	overdue    overdueMembers
	tracing    *tracing.Tracing // nil if tracing is off
	settings   *settings.Live
	editor     *settings.Editor
	replica    *consensus.Replica
	contents   *contents.Service
	gossip     *gossip.Gossip
	keyring    *gossip.Keyring
	membership *membership.Membership
	departure  *departure.Departure
	rotation   *rotation.Rotation
	backups    *backup.Service
	sessions   *consolesession.Store
	history    *history.Recorder
	inquiry    *admin.Inquiry
	rates      *rates.Service
	crowding   *crowding.Service
	webhooks   *webhook.Service
	domains    *acme.Service
	diagnosis  *diagnosis.Collector
	cluster    *apiCluster
	hashing    *hashworker.Process // nil: in this process
	api        *authapi.Server
	accessLog  *accesslog.Writer
	admin      *admin.Server // nil if that listener is off
	// retireDerivedKeys moves gossip off the keys from the cluster secrets. It needs no admin listener.
	retireDerivedKeys func(context.Context)

	// certificates belongs to the public listener, grpcCertificates to the gRPC listener, and adminCertificates to the admin listener.
	// Each is nil without tls_cert.
	certificates, grpcCertificates, adminCertificates *secret.Certificates
	// grpc serves on grpcListener. Each of these fields is nil if its listener is off.
	grpc                             *grpcapi.Server
	grpcListener, gubernatorListener net.Listener
	httpAddress                      net.Addr

	formedID    atomic.Pointer[string]
	draining    atomic.Bool // the node stops or leaves
	noneWrites  atomic.Bool // this node's disk is full, and it reaches no member that can write
	unready     atomic.Bool // its probes fail for that reason; see drain.go
	keysAwaited atomic.Bool // missing keys of issuers no longer delay readiness; see issuerkeys.go
	reloads     reloads
	callers     atomic.Pointer[callerCounts]

	answersDue atomic.Pointer[time.Time] // when a stop no longer waits for earlier requests; nil before the stop

	ctx     context.Context // ends with Close or a failure; its cause is the failure
	cancel  context.CancelCauseFunc
	wg      sync.WaitGroup // form and all the loops
	ready   chan struct{}
	started chan struct{} // closed when the node begins to serve: before ready, if it starts without a leader

	serveOnce sync.Once
	stopErr   error
	drainOnce sync.Once
	drainErr  error
	closeOnce sync.Once
	closeErr  error
	apiOnce   sync.Once
	apiErr    error
}

// errClosed is the cause of a context that ended because the node was closed.
var errClosed = errors.New("node closed")

// Open starts a node and returns once it listens. The node forms, joins or finds its cluster in the background, which may have to
// wait for other nodes: see Ready. Run and Done report later failures.
//
// ctx applies only to Open itself. On an error everything is released.
func Open(ctx context.Context, cfg config.Config, opts ...Option) (_ *Node, err error) {
	o := options{version: "dev", level: state.Level, clock: time.Now, space: consensus.ReadDiskSpace, resolver: net.DefaultResolver}
	for _, opt := range opts {
		opt(&o)
	}
	cfg.RaiseSignIn()
	cfg.ApplyOnFailure()
	if o.logger == nil {
		o.logger = NewLogger(cfg.Log, os.Stderr)
	}
	n := &Node{cfg: cfg, opts: o, clocks: clustertime.NewPeers(o.clock), limits: limits.New(o.clock), ready: make(chan struct{})}
	n.started = make(chan struct{})
	n.log = n.recent.Tee(o.logger)
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	process := consensus.NewRequestID()
	n.process = process[:]
	n.time = clustertime.New(o.clock, n.clocks, max(time.Duration(cfg.Limits.MaxClockSkew), time.Millisecond))
	n.opts.clock = n.time.Now
	n.reloads.running, n.reloads.taken = cfg, o.clock()
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
			for _, ln := range []net.Listener{n.opts.http, n.opts.peer, n.opts.admin} {
				if ln != nil {
					ln.Close()
				}
			}
		}
	}()
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configuration: %w", err)
	}
	if n.files, n.cfg.HTTP.MaxConns, err = checkFiles(&n.cfg, raiseFiles, n.log); err != nil {
		return nil, err
	}
	if available := memory.Available(); n.cfg.FitMemory(available) {
		n.log.Info("bounds are lowered to fit the memory", "memory_bytes", available, "max_allowances", n.cfg.Limits.MaxAllowances,
			"max_buckets", n.cfg.Limits.MaxBuckets, "credential_cache_bytes", n.cfg.Auth.CredentialCacheBytes)
	}
	if err := n.openStores(ctx); err != nil {
		return nil, err
	}
	n.wg.Go(func() { n.disks.WatchSpace(n.ctx) })
	n.clocks.SetLog(n.fsm.Time)
	n.wg.Go(func() { n.time.Run(n.ctx) })
	n.replica = consensus.New(consensus.Config{
		Self: n.data.NodeID, MaxStaleness: time.Duration(n.cfg.Auth.MaxStaleness), Log: n.log, Time: n.time, FSM: n.fsm,
		Disks: n.disks, Network: n.network, Context: n.ctx, Spawn: n.wg.Go, Fail: n.fail, AdoptSettings: func() { n.settings.Adopt() },
		TransferLeadership: func(ctx context.Context) error { return n.membership.TransferLeadership(ctx, "", peer.SpaceEnough) },
	})
	n.contents, err = contents.New(contents.Config{
		Self: n.data.NodeID, Version: o.version, Log: n.log.With("component", "contents"), Data: n.data, FSM: n.fsm,
		Client: n.network.Client(), Replica: n.replica, Members: func() []datadir.Member { return n.membership.Members() },
		TransferLeadership: func(ctx context.Context) error { return n.membership.TransferLeadership(ctx, "", peer.SpaceLow) },
	})
	if err != nil {
		return nil, err
	}
	n.wg.Go(func() { n.replica.WatchLeadership(n.ctx) })
	n.wg.Go(func() { n.replica.CollectValueLog(n.ctx) })
	if err := ctx.Err(); err != nil {
		return nil, context.Cause(ctx)
	}
	if err := n.listen(); err != nil {
		return nil, err
	}
	n.wg.Go(func() {
		if err := n.form(n.ctx); err != nil && n.ctx.Err() == nil {
			n.fail(err)
		}
	})
	n.wg.Go(n.watchReady)
	n.wg.Go(func() { n.domains.Run(n.ctx) })
	n.wg.Go(func() { n.api.Usage.Run(n.ctx) })
	return n, nil
}

// openStores reads the secrets, locks the data directory and opens the replicated state.
func (n *Node) openStores(ctx context.Context) error {
	var err error
	if n.keys, err = n.cfg.Secrets.ReadClusterKeys(); err != nil {
		return err
	}
	keys, err := n.cfg.Secrets.ReadKeys()
	if err != nil {
		return err
	}
	if n.sealer, err = secret.NewSealer(keys...); err != nil {
		return err
	}
	if n.data, err = datadir.Open(n.cfg.DataDir, n.opts.clock()); err != nil {
		return err
	}
	n.log = nodeLogger(n.log, n.data.NodeID, n.cfg.Name)
	n.network, err = peer.New(peer.Config{
		Self: secret.PeerIdentity{NodeID: n.data.NodeID, Cluster: n.cfg.Cluster}, Keys: n.keys, Settings: n.cfg.Peer, Clocks: n.clocks,
		Resolver: n.opts.resolver, ClusterID: n.clusterID, OtherCluster: n.otherCluster, Log: n.log.With("component", "peer"),
	})
	if err != nil {
		return err
	}
	if n.data.Upgraded() {
		if err := membership.RefuseOldPeers(ctx, n.network, n.data, &n.cfg); err != nil {
			return err
		}
	}
	if err := n.data.RemoveLeftovers(); err != nil {
		return err
	}
	if err := n.data.UnfinishedRecovery(); err != nil {
		return n.data.ExplainDamage(err)
	}
	n.noteStart()
	if err := n.data.ModeError(); err != nil {
		n.log.Warn("the data directory keeps its mode", "component", "storage", "error", err)
	}
	n.heir, err = departure.OpenHeir(n.data, func(leaver string, list [32]byte, r io.Reader) error {
		return n.limits.Limiter().StoreHandoff(leaver, list, r)
	})
	if err != nil {
		return err
	}
	paths := [3]string{}
	for i, name := range []string{datadir.RaftDir, datadir.StateDir, datadir.LimiterDir} {
		if paths[i], err = n.data.Sub(name); err != nil {
			return err
		}
	}
	n.disks = consensus.NewDisks(n.cfg.Storage, n.opts.space, paths[0], paths[1], paths[2], n.log.With("component", "storage"))
	if err := n.disks.Enough(); err != nil {
		return err
	}
	c := raftfsm.Config{Dir: paths[1], Logger: n.log.With("component", "state"), Fatal: n.opts.fatal, Room: n.disks.WaitForSpace}
	c.IndexBytes = n.cfg.Auth.IndexBytes()
	if err := n.data.Repair(n.opts.clock(), n.log); err != nil {
		return err
	}
	m, err := n.data.Membership()
	if err != nil {
		return err
	}
	if m != nil {
		c.ClusterID = m.ClusterID
		n.formedID.Store(&m.ClusterID)
	}
	if n.fsm, err = datadir.OpenState(c); err != nil {
		return n.data.ExplainDamage(err)
	}
	if err := n.openMeter(); err != nil {
		return err
	}
	if err := n.openTracing(); err != nil {
		return err
	}
	n.limits.SetFSM(n.fsm)
	n.settings, err = settings.New(settings.Config{
		Node: n.cfg, Data: n.data, Log: n.log, FSM: n.fsm, Limits: n.limits, API: n.publicAPI,
	})
	return err
}

// listen opens all listeners and serves on them.
func (n *Node) listen() error {
	var err error
	n.gossip, err = gossip.Listen(gossip.Config{
		Self: n.data.NodeID, Settings: n.cfg.Gossip, Discovery: n.network.Discovery(), Connected: n.network.Client().ConnectedTo,
		Clocks: n.clocks, Log: n.log, Applied: n.fsm.AppliedIndex,
	})
	if err != nil {
		return err
	}
	if n.opts.peer == nil {
		if n.opts.peer, err = net.Listen("tcp", n.cfg.Peer.Listen); err != nil {
			return fmt.Errorf("listen for peers: %w", err)
		}
	}
	address, err := peer.Advertised(n.cfg.Peer.Advertise, n.opts.peer.Addr(), "peer")
	if err != nil {
		return err
	}
	n.network.Advertise(address, n.gossip.Address())
	if err := n.openPublicCertificates(); err != nil {
		return err
	}
	n.build()
	n.network.Serve(n.ctx, n.opts.peer, n.peerCalls(), n.wg.Go)

	apiConfig, err := n.apiConfig()
	if err != nil {
		return err
	}
	apiConfig.TLS = n.domains.TLS()
	if apiConfig.TLS != nil && n.cfg.HTTP.HTTP2 {
		apiConfig.TLS.NextProtos = []string{"h2", "http/1.1"}
	}
	n.startHashing(&apiConfig)
	if n.api, err = authapi.New(apiConfig); err != nil {
		return err
	}
	n.restoreCallers()
	n.accessLog = accesslog.Start(accesslog.Config{
		Records: n.api.Edge.RequestLog(), Running: n.api.Edge.EarlierRequests, Node: cmp.Or(n.cfg.Name, n.data.NodeID),
		Room: n.disks.OptionalRoom, Clock: n.opts.clock, Log: n.log.With("component", "access_log"), Created: n.data.Give,
	}, n.cfg.AccessLog)
	if err := n.listenGRPC(); err != nil { // before the admin listener, whose metrics include it
		return err
	}
	if n.opts.http == nil {
		n.opts.http, err = net.Listen("tcp", n.cfg.HTTP.Listen)
		if errors.Is(err, os.ErrPermission) {
			return fmt.Errorf("listen for clients: %w: a port below 1024 in http.listen needs CAP_NET_BIND_SERVICE; "+
				"under systemd, install low-port.conf (docs/operate/install.md#port-443-or-80)", err)
		}
		if err != nil {
			return fmt.Errorf("listen for clients: %w", err)
		}
	}
	n.httpAddress = n.opts.http.Addr()
	if err := n.openAdmin(); err != nil {
		return err
	}
	n.history.Start(n.metricSources().Figures)
	n.wg.Go(func() { n.history.Run(n.ctx) })
	n.wg.Go(func() {
		if err := n.api.Serve(n.opts.http); err != nil {
			n.fail(err)
		}
	})
	n.log.Info("listening", "http", n.httpAddress.String(), "tls", n.cfg.HTTP.Secure(), "peer", n.network.Self().Peer, "gossip", n.gossip.Address())
	return nil
}

// form brings this node into its cluster and starts the components that depend on it. It owns every loop it starts: they end with ctx.
func (n *Node) form(ctx context.Context) error {
	found, err := n.membership.Find(ctx)
	if err != nil {
		return n.data.ExplainDamage(err)
	}
	if found.Bootstrap != nil {
		if err := n.settings.CheckFounding(); err != nil {
			return err
		}
	}
	dir, err := n.data.Sub(datadir.RaftDir)
	if err != nil {
		return err
	}
	seenAt, err := n.membership.Prepare(ctx, found)
	if err != nil {
		return err
	}
	k, err := n.replica.Start(consensus.StartConfig{
		ClusterID: found.ClusterID, Dir: dir, Raft: n.cfg.Raft, Bootstrap: found.Bootstrap, Member: found.Member,
		BeforePropose: n.membership.MayCommit, Fatal: n.opts.fatal, Wrap: n.opts.logs, Peers: n.knownPeers,
		Resume: n.cfg.ServesWithoutLeader(), SeenAt: seenAt, Diverged: n.contents.Diverge,
	})
	if err != nil {
		return n.data.ExplainDamage(err)
	}
	n.formedID.Store(&found.ClusterID)
	if found.Bootstrap != nil {
		if err := n.data.SetMembership(found.ClusterID, n.opts.clock(), true); err != nil {
			return err
		}
	}
	n.membership.RefreshBook()
	n.wg.Go(func() { n.followState(ctx) })
	n.wg.Go(func() { n.settings.Retry(ctx) })
	n.wg.Go(func() { n.contents.Run(ctx, k) })
	n.wg.Go(func() { n.watchCallers(ctx) })
	if n.cfg.ServesWithoutLeader() {
		n.wg.Go(func() { n.watchFullDisks(ctx) })
	}
	n.wg.Go(func() { n.replica.Barriers().Run(ctx) })
	n.wg.Go(func() { n.replica.Freshness().Run(ctx) })
	standing, err := n.membership.CheckStart(ctx, k, found)
	if err != nil {
		return err
	}
	n.wg.Go(func() { n.replica.WatchLeaderless(k, n.cfg.Raft, standing.Leader) })
	n.wg.Go(func() {
		n.replica.WatchResumed(k, n.cfg.Raft, standing.Leader || standing.Electing, n.membership.ReachesLeader)
	})
	if err := n.startGossip(ctx, found.ClusterID, found.Joining); err != nil {
		return err
	}
	n.membership.Start(ctx, k, n.departure.Begun)
	n.wg.Go(func() { n.endAfterLeaving(ctx) })
	if standing.Removed != nil && n.fsm.Level() < state.Floor { // the rise would never reach it
		return standing.Removed
	}
	if err := n.membership.ReachFloor(ctx, k); err != nil {
		return err
	}
	if n.cfg.Backup.Dir != "" {
		n.wg.Go(func() { n.backups.Run(ctx) })
	}
	if err := n.membership.FinishJoin(ctx, k, found); err != nil {
		return err
	}
	if err := n.startLimiter(ctx, standing.Removed); err != nil {
		return err
	}
	if len(n.keys.Previous) > 0 {
		n.log.Warn("a previous cluster secret is still accepted; remove it once all nodes have the new one", "component", "secrets")
		n.wg.Go(func() { n.retireDerivedKeys(ctx) })
	}
	return nil
}

// knownPeers returns the ids of the other members as far as this node knows them, and the other addresses in its configuration.
func (n *Node) knownPeers() []string {
	peers := n.network.Book().Others(n.data.NodeID)
	for _, e := range n.network.Discovery().ExpandAll(n.ctx, slices.Concat(n.cfg.Join, n.cfg.InitialMembers)) {
		if own := n.network.Self().Peer; e.Entry != own && e.Address != own {
			peers = append(peers, e.Address)
		}
	}
	return peers
}

// followState passes on what the replicated state says about shares, addresses, settings and the keyring of gossip.
func (n *Node) followState(ctx context.Context) {
	wake := make(chan struct{}, 1)
	cancel := n.fsm.Subscribe(func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	})
	defer cancel()
	for {
		n.settings.TellLimiter()
		n.settings.Adopt()
		n.rotation.Adopt()
		n.keyring.Adopt()
		n.membership.RefreshBook()
		if !tick.Receive(ctx, wake) {
			return
		}
	}
}

// startLimiter opens the limiter as soon as the cluster's secrets are known. The node serves nothing before that.
//
// If removed is not nil, it is returned instead, unless the limiter shows that the node has to finish leaving.
func (n *Node) startLimiter(ctx context.Context, removed error) error {
	for {
		secrets, err := n.fsm.View().ClusterSecrets()
		if err != nil {
			return fmt.Errorf("read cluster secrets: %w", err)
		}
		if secrets != nil {
			if err := n.replica.OnFreshState(ctx, n.api.Operator.CheckSecrets); err != nil {
				return fmt.Errorf("%w; put it into secrets.previous_key_file: `sluice secret status` at another node names it", err)
			}
			n.rotation.Confirm()
			l, err := n.openLimiter(secrets)
			if err != nil {
				return err
			}
			if removed != nil && !l.Leaving() {
				return errors.Join(removed, l.Close())
			}
			if !l.Leaving() && !n.draining.Load() {
				if err := n.data.ClearRejoin(); err != nil {
					return errors.Join(err, l.Close())
				}
			}
			l.SetState(n.settings.LimiterNow())
			n.gossip.SetReceiver(l.Receive)
			n.limits.Set(l)
			// The state may have changed between reading and publishing it. From here on, followState handles changes.
			n.settings.TellLimiter()
			n.wg.Go(func() { n.departure.KeepShares(ctx, l) })
			n.wg.Go(func() { n.departure.KeepSwitching(ctx, l) })
			n.wg.Go(func() { n.departure.KeepLosses(ctx, l, n.settings.TellLimiter) })
			n.wg.Go(func() { n.departure.KeepStandIns(ctx, l) })
			n.wg.Go(func() { quotas.Sync(ctx, n.data.NodeID, l, n.replica, n.log.With("component", "limiter")) })
			n.wg.Go(func() { n.pruneQuotas(ctx) })
			n.wg.Go(func() { n.crowding.Watch(ctx) })
			n.wg.Go(func() { n.webhooks.Run(ctx) })
			n.wg.Go(func() { quotas.Report(ctx, n.data.NodeID, l, n.replica) })
			n.wg.Go(func() { n.rates.Watch(ctx) })
			n.wg.Go(func() { n.rates.KeepRestoring(ctx) })
			if l.Leaving() {
				n.draining.Store(true)
				n.unready.Store(true)
				n.departure.Resume(ctx)
			}
			return nil
		}
		// This waits only in a new cluster, until its first leader has created the secrets.
		if err := n.fsm.WaitApplied(ctx, n.fsm.AppliedIndex()+1); err != nil {
			return err
		}
	}
}

// watchReady closes ready once every check passes, and started once the node serves.
func (n *Node) watchReady() {
	ticker := time.Tick(20 * time.Millisecond)
	var said string
	next := time.Now().Add(10 * time.Second)
	for serving := false; ; {
		err := n.healthError()
		if !n.keysAwaited.Load() && (err == nil || n.hasCurrentSettings()) {
			n.awaitIssuerKeys(ticker)
			continue
		}
		if !serving && (err == nil || n.cfg.ServesWithoutLeader() && n.api.Serves()) {
			serving = true
			close(n.started)
			if err != nil {
				n.log.Warn("serving from the stored state until there is a leader", "applied", n.fsm.AppliedIndex())
			}
		}
		if !serving && n.settings.Refuses() && n.limits.Limiter() != nil {
			serving = true
			close(n.started) // requests need not wait for their 503
		}
		if err == nil {
			n.log.Info("ready")
			close(n.ready)
			return
		}
		if time.Now().After(next) && said != err.Error() {
			said, next = err.Error(), time.Now().Add(10*time.Second)
			n.log.Info("not ready yet", "reason", said)
		}
		if !tick.Receive(n.ctx, ticker) {
			return
		}
	}
}

// fail ends the node with an error, which Run returns. Only the first error is kept.
func (n *Node) fail(err error) { n.cancel(err) }

// Ready returns a channel that is closed when the node is ready for the first time. Health reports the current state.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Done returns a channel that is closed when the node has failed, was closed or has left the cluster. See Err.
func (n *Node) Done() <-chan struct{} { return n.ctx.Done() }

// Err returns the failure that ended the node. It is nil while the node runs, after Close, and after leaving the cluster.
func (n *Node) Err() error {
	if err := context.Cause(n.ctx); err != nil && !errors.Is(err, errClosed) && !errors.Is(err, errLeft) {
		return err
	}
	return nil
}

// ID returns the node's id.
func (n *Node) ID() string { return n.data.NodeID }

// HTTPAddr returns the address of the public listener.
func (n *Node) HTTPAddr() net.Addr { return n.httpAddress }

// AdminAddr returns the address of the admin listener, or nil if it is off.
func (n *Node) AdminAddr() net.Addr {
	if n.admin == nil {
		return nil
	}
	return n.opts.admin.Addr()
}

// PeerAddress returns the advertised host:port of the peer listener.
func (n *Node) PeerAddress() string { return n.network.Self().Peer }

// GossipAddress returns the advertised host:port of the gossip listener.
func (n *Node) GossipAddress() string { return n.gossip.Address() }

// LeaderID returns the id of the leader that this node knows, or "".
func (n *Node) LeaderID() string { return n.replica.LeaderID() }

// SettingsVersion returns the version of the settings in force on this node, or 0 if only its own configuration applies.
func (n *Node) SettingsVersion() uint64 { return n.settings.Version() }

// Cluster returns the interface through which the public API uses the node.
func (n *Node) Cluster() replica.Cluster { return n.cluster }

// State returns this node's view of the replicated state.
func (n *Node) State() *raftfsm.View { return n.fsm.View() }

// AppliedIndex returns the index of the last entry that this node has applied.
func (n *Node) AppliedIndex() uint64 { return n.fsm.AppliedIndex() }

// Rosters returns the replicated state of the shares, as applied on this node.
func (n *Node) Rosters() state.LimiterState { return n.fsm.Limiter() }

// Resets lists the buckets that were reset, as applied here.
func (n *Node) Resets() []state.Reset { return slices.Clone(n.fsm.Resets()) }

// strict reports whether a node cut off from the log opens no new window.
func (n *Node) strict() bool { return n.cfg.Limits.OnIsolation != "available" }

// clusterID returns the id of this node's cluster, or "" if the node is not a member yet.
func (n *Node) clusterID() string {
	if id := n.formedID.Load(); id != nil {
		return *id
	}
	return ""
}
