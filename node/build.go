package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"time"

	"sluice/authapi"
	"sluice/authapi/operator"
	"sluice/authapi/replica"
	"sluice/limiter"
	"sluice/node/admin"
	"sluice/node/admin/adminhttp"
	"sluice/node/admin/consolesession"
	"sluice/node/admin/diagnosis"
	"sluice/node/admin/history"
	"sluice/node/admin/metrics"
	"sluice/node/admin/rotation"
	"sluice/node/backup"
	"sluice/node/cluster/gossip"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/config/trust"
	"sluice/node/datadir"
	"sluice/node/limits/crowding"
	"sluice/node/limits/departure"
	"sluice/node/limits/rates"
	"sluice/node/membership"
	"sluice/node/report/webhook"
	"sluice/node/settings"
	"sluice/raftfsm/state"
)

// build makes the components that need the node's addresses. It starts nothing.
func (n *Node) build() {
	n.keyring = gossip.NewKeyring(gossip.KeyringConfig{
		Keys: n.keys, Log: n.log, Sealer: n.sealer, FSM: n.fsm, Gossip: n.gossip,
	})
	n.membership = membership.New(membership.Config{
		Self: n.data.NodeID, Version: n.opts.version, Process: n.process, Node: n.cfg, Log: n.log, Clock: n.opts.clock,
		Clocks: n.clocks, Data: n.data, Sealer: n.sealer, FSM: n.fsm, Network: n.network, Gossip: n.gossip, Replica: n.replica,
		Operator: n.operator, ClusterID: n.clusterID, Hello: n.hello, Context: n.ctx, Spawn: n.wg.Go, Fail: n.fail,
	})
	n.departure = departure.New(departure.Config{
		Self: n.data.NodeID, Log: n.log, Clock: n.opts.clock, Data: n.data, FSM: n.fsm, Network: n.network, Gossip: n.gossip,
		Replica: n.replica, Membership: n.membership, Heir: n.heir, Limiter: n.limits.Limiter, Draining: n.draining.Load,
		ShortWindow: n.longestShortWindow, StopServing: n.stopForGood,
	})
	n.rotation = rotation.New(rotation.Config{
		Data: n.data, Log: n.log, Sealer: n.sealer, Replica: n.replica, Membership: n.membership, Operator: n.operator, Context: n.ctx,
		PreviousCluster: len(n.keys.Previous) > 0,
	})
	n.editor = settings.NewEditor(settings.EditorConfig{
		Self: n.data.NodeID, Log: n.log, Network: n.network, Replica: n.replica, Membership: n.membership, Settings: n.settings,
		API: n.publicAPI,
	})
	n.backups = backup.New(backup.Config{
		Self: n.data.NodeID, Version: n.opts.version, Node: n.cfg, Log: n.log, Clock: n.opts.clock, Data: n.data, FSM: n.fsm,
		Replica: n.replica, Membership: n.membership, API: n.publicAPI, Limiter: n.limits.Limiter, ClusterID: n.clusterID, Ready: n.ready,
		Room: n.disks.OptionalRoom, Settings: n.editor,
	})
	n.sessions = consolesession.New(consolesession.Config{
		Key: n.keys.Console, Clock: n.opts.clock, Log: n.log.With("component", "admin"), Data: n.data, Client: n.network.Client(), Members: n.membership.Members,
	})
	n.history = history.New(n.opts.clock, n.network.Client(), n.membership)
	n.diagnosis = diagnosis.New(n.opts.clock, n.network.Client(), n.membership)
	n.crowding = crowding.New(crowding.Config{
		Log: n.log.With("component", "limiter"), Clock: n.opts.clock, FSM: n.fsm, Network: n.network, Membership: n.membership,
		Limits: n.limits, API: n.publicAPI, Context: n.ctx, Spawn: n.wg.Go,
	})
	n.rates = rates.New(rates.Config{
		Self: n.data.NodeID, Log: n.log, Clock: n.opts.clock, FSM: n.fsm, Network: n.network, Replica: n.replica, Membership: n.membership,
		Settings: n.settings, Limits: n.limits, Ready: func() bool { return n.healthError() == nil },
		Isolated: func() bool { _, all := n.unheard(); return all }, RestoreDelay: n.cfg.RestoreDelay(),
	})
	n.inquiry = admin.NewInquiry(n.network, n.membership, n.settings, n.rates, n.domains, n.runningAPI, n.outages, n.callerStatus, n.refusesCredentials)
	n.cluster = &apiCluster{
		replica: n.replica, membership: n.membership, settings: n.settings, clusterID: n.clusterID, health: n.Health,
		servesWithoutLeader: n.cfg.ServesWithoutLeader(),
	}
	n.webhooks = webhook.New(webhook.Config{
		Self: n.data.NodeID, Log: n.log.With("component", "webhook"), Clock: n.opts.clock, FSM: n.fsm, Cluster: n.cluster,
		Client: n.network.Client(), LeaderID: n.replica.LeaderID, Members: n.membership.Members,
	}, n.cfg.Webhooks)
}

// publicAPI is how the components reach the API's server. That server is made after them, because it needs them.
func (n *Node) publicAPI() *authapi.Server { return n.api }

func (n *Node) operator() *operator.Service { return n.api.Operator }

// runningAPI returns the API, or nil until Raft runs. Peers may call before the API is made, and Raft starts after that.
func (n *Node) runningAPI() *authapi.Server {
	if n.replica.Running() == nil {
		return nil
	}
	return n.api
}

// peerCalls returns the server with the calls that each component answers for peers.
func (n *Node) peerCalls() *peer.Server {
	s := n.network.NewServer(n.replica.LeaderID, n.membership.Admit, n.tracer())
	s.HandleHello(n.hello)
	n.replica.Register(s)
	n.keyring.Register(s)
	n.membership.Register(s)
	n.departure.Register(s)
	n.registerUsage(s)
	peer.Handle(s, pathCallers, peer.Members, peer.MaxSmallBody, n.serveCallers)
	peer.Handle(s, pathIssuerKeys, peer.Members, peer.MaxSmallBody, n.serveIssuerKeys)
	n.settings.Register(s)
	n.sessions.Register(s)
	n.history.Register(s)
	n.inquiry.Register(s)
	n.rates.Register(s)
	n.crowding.Register(s)
	n.diagnosis.Register(s)
	n.webhooks.Register(s)
	n.contents.Register(s)
	peer.Handle(s, pathChallenge, peer.Members, peer.MaxSmallBody, n.domains.Prepare)
	return s
}

// openAdmin opens the operators' listener and serves on it, if it is configured. Its server is made in any case, because
// other nodes ask for its status and metrics.
func (n *Node) openAdmin() error {
	c := n.cfg.Admin
	listens := c.Listen != ""
	if !listens {
		c = trust.AdminConfig{}
	}
	log := n.log.With("component", "admin")
	access, err := adminhttp.NewAccess(c, n.sessions, log)
	if err != nil {
		return err
	}
	access.InContainer = n.opts.inImage
	if config.RestrictsLocalOperators(&n.cfg) {
		access.RestrictLocalOperators()
	}
	var secure *tls.Config
	if c.TLSCert != "" {
		if n.adminCertificates, err = n.openCertificates("admin", c.TLSCert, c.TLSKey, c.ClientCA, n.log.With("component", "tls", "listener", "admin")); err != nil {
			return err
		}
		secure = n.adminCertificates.AdminTLS()
	}
	if listens {
		if n.opts.admin, err = adminhttp.Listen(c); err != nil {
			return err
		}
		if socket, ok := n.opts.admin.Addr().(*net.UnixAddr); ok && filepath.IsAbs(socket.Name) {
			n.data.Give(socket.Name) // a killed node leaves it behind, and the next one must be able to try it
		}
	}
	sources := n.metricSources()
	if path := n.cfg.SettingsFile; path != "" {
		n.wg.Go(func() { n.editor.FollowFile(n.ctx, path) })
	}
	blocks := &admin.Blocks{View: n.fsm.View(), Cluster: replica.New(n.cluster, log), Clock: n.opts.clock, ClockConfirmed: n.time.Confirmed}
	server := admin.New(admin.Config{
		Self: n.data.NodeID, Node: n.cfg, Log: n.log, Clock: n.opts.clock, FSM: n.fsm, Network: n.network, Gossip: n.gossip,
		Keyring: n.keyring, Replica: n.replica, Membership: n.membership, Departure: n.departure, Rotation: n.rotation,
		Settings: n.settings, Editor: n.editor, Backups: n.backups, Access: access, API: n.api, ClusterID: n.clusterID,
		WriteMetrics: sources.Write,
		History:      n.history, Inquiry: n.inquiry, Crowding: n.crowding, Diagnosis: n.diagnosis, PublicURL: publicURL(&n.cfg, n.PeerAddress()),
		Webhooks: n.webhooks, Blocks: blocks,
	})
	sources.Admin = server
	n.retireDerivedKeys = server.RetireDerivedGossipKeys
	n.diagnosis.Start(debugSources(n, server))
	if !listens {
		return nil
	}
	n.admin = server
	n.wg.Go(func() { n.admin.Serve(n.opts.admin, secure) })
	log.Info("admin listener open", "address", n.opts.admin.Addr().String(), "tls", secure != nil, "client_certificates", c.ClientCA != "", "local_role", access.LocalRole().String())
	return nil
}

// gossipCatchUp is how long a node whose cluster has, or may have, rotated its keys waits for the newest ones before it gossips.
const gossipCatchUp = 2 * time.Second

// startGossip starts gossip with the newest keyring available. If keys were ever rotated, or the node is joining, it first waits
// briefly for the log: peers could not read packets encrypted with an old key.
func (n *Node) startGossip(ctx context.Context, clusterID string, joining bool) error {
	if joining || n.fsm.GossipKeyring().Version > 0 {
		ctx, cancel := context.WithTimeout(ctx, gossipCatchUp)
		_ = n.cluster.CatchUp(ctx) // without it the log brings the keyring later
		cancel()
	}
	if err := n.replica.OnFreshState(ctx, n.keyring.Check); err != nil {
		return err
	}
	return n.keyring.Start(clusterID, n.membership.GossipMembers, n.network.Book().IsServer)
}

// hello returns what this node tells a peer about itself.
func (n *Node) hello(caller string) peer.Hello {
	known, _ := n.network.Book().Peer(caller) // "" if it is not known
	reply := peer.Hello{
		NodeID: n.data.NodeID, Name: n.cfg.Name, Version: n.opts.version,
		Peer: n.network.Self().Peer, Gossip: n.gossip.Address(), Members: membership.MembersHash(n.cfg.InitialMembers, n.cfg.InitialCount),
		Agreed: n.membership.AgreedID(), Formed: n.clusterID(), LeaderID: n.replica.LeaderID(), Applied: n.fsm.AppliedIndex(), Now: n.clocks.Own().UnixNano(),
		Doubt:    checkDoubt(n.doubt()).Degraded,
		Settings: n.settings.Version(), Level: n.opts.level, ClusterLevel: n.fsm.Level(), Sealing: n.rotation.Sealing(),
		Storage: n.disks.ReportedLevel(), Process: n.process, Caller: known, Room: n.disks.LargestSnapshot(), Diverged: n.replica.Diverged(),
		ListsOnlyItself: n.membership.ListsOnlyItself(), AwaitsAnswers: n.awaitsAnswers(), Edition: peer.Edition,
	}
	reply.Problems = n.problems()
	reply.CallerApplied = n.gossip.AppliedBy(caller)
	if k := n.replica.Running(); k != nil {
		if servers, err := k.Servers(); err == nil {
			reply.Servers = servers
		}
		if k.Leads() {
			reply.Compacted, reply.LevelRises = k.Compacted(), n.membership.LevelRises()
		}
	}
	return reply
}

// otherCluster is called if this node and a peer refuse each other, because their clusters' ids differ.
func (n *Node) otherCluster(from peer.Addr, clusterID string) {
	n.membership.NoteOther(membership.OtherNode{ClusterID: clusterID, ID: from.ID, Address: from.Peer})
}

// metricSources returns what the metrics are read from, except for the admin server.
func (n *Node) metricSources() *metrics.Sources {
	return &metrics.Sources{
		Self: n.data.NodeID, Version: n.opts.version, Config: n.cfg, Log: n.log, Clock: n.opts.clock, Clocks: n.clocks,
		Sealer: n.sealer, FSM: n.fsm, Disks: n.disks, Network: n.network, Gossip: n.gossip, Keyring: n.keyring,
		Replica: n.replica, Membership: n.membership, Rotation: n.rotation, Limits: n.limits, Settings: n.settings,
		Rates: n.rates, Backups: n.backups, API: n.api, Health: n.Health, Draining: n.draining.Load, GRPC: n.grpc, Tracing: n.tracing,
		Domains: n.domains, Certificates: n.certificates, GRPCCertificates: n.grpcCertificates, AdminCertificates: n.adminCertificates,
		LastReload: n.reloads.now, FilesLimit: n.files.limit, FilesNeeded: n.files.needed, Meter: n.meter, Webhooks: n.webhooks,
		Doubt: n.doubt, AccessLog: n.accessLog, Contents: n.contents, ConsoleURL: consoleURL(&n.cfg, n.opts.admin, n.PeerAddress()),
		URL: listenerURL(n.httpAddress.String(), n.PeerAddress(), n.cfg.HTTP.Secure()), Outages: n.outages,
	}
}

// apiConfig returns the API's configuration, connected to this node.
func (n *Node) apiConfig() (authapi.Config, error) {
	in := n.settings.InForce()
	c, err := n.cfg.API(&in)
	if err != nil {
		return c, err
	}
	c.State = n.fsm.View().WithoutLastUse()
	c.Cluster = n.cluster
	c.Limits = n.limits
	c.Sealer = n.sealer
	c.Clock = n.opts.clock
	c.Logger = n.log.With("component", "api")
	c.Version = n.opts.version
	c.Tracer = n.tracer()
	c.NodeID = n.data.NodeID
	c.IssuerDir = filepath.Join(n.data.Path(), datadir.IssuerDir)
	c.IssuerPeers, c.IssuerHistory = n.askIssuerKeys, n.settings.IssuerHistory()
	n.connectUsage(&c.Usage)

	c.Members = func() int { return len(n.membership.Members()) }
	c.Nodes, c.Console.Echo = n.inquiry, n.opts.echo

	c.ClockConfirmed = n.time.Confirmed
	c.Started, c.Unavailable, c.SettingsOutdated = n.started, n.unavailable, n.settings.Refuses
	return c, nil
}

// openLimiter opens the limiter under the cluster's key of the bucket hash.
func (n *Node) openLimiter(secrets *state.ClusterSecrets) (*limiter.Limiter, error) {
	if len(secrets.BucketKey) != 16 {
		return nil, fmt.Errorf("the cluster's bucket key has %d bytes instead of 16", len(secrets.BucketKey))
	}
	dir, err := n.data.Sub(datadir.LimiterDir)
	if err != nil {
		return nil, err
	}
	incarnation, err := n.data.NextIncarnation()
	if err != nil {
		return nil, err
	}
	c := n.cfg.Limiter()
	c.NodeID, c.Incarnation, c.BucketKey, c.Dir = n.data.NodeID, incarnation, [16]byte(secrets.BucketKey), dir
	c.Clock, c.Transport, c.Logger = n.opts.given, n.gossip, n.log.With("component", "limiter")
	c.CallDebit, c.CallReturn = n.rates.CallDebit, n.rates.CallReturn
	c.ReadQuotas, c.Leaderless = n.fsm.View().Quota, n.replica.Leaderless
	c.OtherQuotas = n.fsm.View().OtherQuotas
	l, err := limiter.Open(c)
	if errors.Is(err, limiter.ErrDamaged) {
		return nil, fmt.Errorf("%w: move %s aside and start the node again; it then loses its counts of limits, as after a power loss", err, dir)
	}
	if err != nil {
		return nil, fmt.Errorf("open limiter: %w", err)
	}
	if err := n.fsm.FollowQuotas(l.QuotaLog().Applied); err != nil {
		return nil, errors.Join(fmt.Errorf("read quotas: %w", err), l.Close())
	}
	return l, nil
}
