package node

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi"
	"sluice/node/clustertime"
	"sluice/node/consensus"
	"sluice/node/datadir"
	"sluice/node/gossip"
	"sluice/node/peer"
	"sluice/raftfsm"
)

// clusterMembersParts is what newClusterMembers needs. All fields are required.
type clusterMembersParts struct {
	Self      string // this node's id
	Version   string // of the program
	Process   []byte // random bytes that tell this process from another with the same id
	Config    Config
	Log       *slog.Logger
	Clock     func() time.Time // the cluster's time
	Clocks    *clustertime.Peers
	Data      *datadir.Dir
	Sealer    *Sealer
	FSM       *raftfsm.FSM
	Network   *peer.Network
	Gossip    *gossip.Gossip
	Replica   *consensus.Replica
	API       func() *authapi.Server         // the API's server, which exists before Raft starts
	ClusterID func() string                  // returns "" before the node belongs to a cluster
	Hello     func(caller string) peer.Hello // what this node says about itself
	Context   context.Context                // ends with the node
	Spawn     func(func())                   // starts a goroutine that the node waits for when it closes
	Fail      func(error)                    // ends the node
}

// clusterMembers knows who belongs to the cluster, and changes that. It is safe for concurrent use.
type clusterMembers struct {
	self      string
	version   string
	process   []byte
	cfg       Config
	log       *slog.Logger
	clock     func() time.Time
	clocks    *clustertime.Peers
	data      *datadir.Dir
	sealer    *Sealer
	fsm       *raftfsm.FSM
	network   *peer.Network
	gossip    *gossip.Gossip
	replica   *consensus.Replica
	api       func() *authapi.Server
	clusterID func() string
	hello     func(caller string) peer.Hello
	ctx       context.Context
	spawn     func(func())
	fail      func(error)

	former    *former
	joiner    *joiner
	probation probation
	cleaned   atomic.Int64 // dead members that this node removed as the leader
	levels    sync.Mutex   // held while the cluster's level is raised, and while a node is taken in
}

// newClusterMembers returns the membership of a node whose network advertises its addresses. It starts nothing.
func newClusterMembers(p clusterMembersParts) *clusterMembers {
	ms := &clusterMembers{
		self: p.Self, version: p.Version, process: p.Process, cfg: p.Config, log: p.Log, clock: p.Clock, clocks: p.Clocks,
		data: p.Data, sealer: p.Sealer, fsm: p.FSM, network: p.Network, gossip: p.Gossip, replica: p.Replica, api: p.API,
		clusterID: p.ClusterID, hello: p.Hello, ctx: p.Context, spawn: p.Spawn, fail: p.Fail,
	}
	ms.newFormer(p.Log.With("component", "peer"))
	return ms
}

// start starts the loops that run beside Raft and gossip until ctx ends: the leader's work, the announcement of this node, the
// search for lost members, and the watch for this node's removal. leaving reports whether the node leaves of its own accord.
func (ms *clusterMembers) start(ctx context.Context, k *consensus.Raft, leaving func() bool) {
	o := &office{
		self: ms.self, k: k, fsm: ms.fsm, cleaned: &ms.cleaned, barriers: ms.replica.Barriers(), gossip: ms.gossip, clocks: ms.clocks,
		lease: time.Duration(ms.cfg.Limits.Lease), deadAfter: time.Duration(ms.cfg.Limits.DeadAfter),
		maxSkew: time.Duration(ms.cfg.Limits.MaxClockSkew), keep: max(minRosterKeep, 2*longestWindow),
		now: ms.clock, maintain: ms.maintain(k),
		probation: &ms.probation, record: ms.record, abdicate: func(ctx context.Context) error { return ms.handOver(ctx, "", peer.SpaceLow) },
		cleaner: cleaner{
			after: time.Duration(ms.cfg.Membership.DeadServerCleanup), minVoters: ms.cfg.Membership.MinVoters,
			dead: func(id string) time.Duration { return ms.deadFor(k, id) },
		},
		log: ms.log.With("component", "leader"),
	}
	ms.spawn(func() { o.run(ctx) })
	ms.spawn(func() { ms.announce(ctx) })
	ms.spawn(func() { ms.rediscover(ctx) })
	ms.spawn(func() { ms.watchRemoval(ctx, k, leaving) })
}

// deadRemoved returns how many dead members this node has removed as the leader.
func (ms *clusterMembers) deadRemoved() int64 { return ms.cleaned.Load() }

// agreedID returns the id of the cluster that this node has agreed to form, or "".
func (ms *clusterMembers) agreedID() string { return ms.former.agreedID() }

// members is the Raft configuration, or the formation before Raft runs.
func (ms *clusterMembers) members() []datadir.Member {
	if k := ms.replica.Running(); k != nil {
		if servers, err := k.Servers(); err == nil {
			return servers
		}
	}
	if f := ms.former.agreed.Load(); f != nil {
		return f.Members
	}
	return nil
}

// gossipMembers lists who gossip should see.
func (ms *clusterMembers) gossipMembers() []peer.Addr {
	var out []peer.Addr
	for _, m := range ms.members() {
		address, _ := ms.network.Book().Peer(m.ID) // "" where it is not known
		out = append(out, peer.Addr{ID: m.ID, Peer: address, Gossip: ms.network.Book().Gossip(m.ID)})
	}
	return out
}

// refreshBook copies the addresses of the replicated state and the configuration.
func (ms *clusterMembers) refreshBook() {
	infos, err := ms.fsm.Nodes()
	if err != nil {
		return
	}
	nodes := make([]peer.Addr, 0, len(infos))
	for _, i := range infos {
		if i.RemovedAt == 0 {
			nodes = append(nodes, peer.Addr{ID: i.ID, Peer: i.PeerAddress, Gossip: i.GossipAddress})
		}
	}
	ms.network.Book().SetState(nodes)
	if k := ms.replica.Running(); k != nil {
		if servers, err := k.Servers(); err == nil && len(servers) > 0 {
			ms.network.Book().SetServers(servers)
		}
	}
}

// memberHello is a member's answer, or the reason why it gave none.
type memberHello struct {
	reply peer.Hello
	err   error
}

// askMembers says hello to all members at once, in their order; this node speaks for itself.
func (ms *clusterMembers) askMembers(ctx context.Context, members []datadir.Member) []memberHello {
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	out := make([]memberHello, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.ID == ms.self {
			out[i].reply = ms.hello(ms.self)
			continue
		}
		wg.Go(func() { out[i].reply, out[i].err = ms.network.Client().Hello(ctx, m.ID) })
	}
	wg.Wait()
	return out
}

// nodeNames returns the names of all known nodes by id.
func (ms *clusterMembers) nodeNames() map[string]string {
	names := map[string]string{ms.self: ms.cfg.Name}
	infos, err := ms.fsm.Nodes()
	if err != nil {
		ms.log.Warn("names of nodes cannot be read", "error", err)
	}
	for _, info := range infos {
		names[info.ID] = info.Name
	}
	return names
}

// askedBy tells other nodes who asked for a change, and at which node. operatorEvent takes it apart.
func (ms *clusterMembers) askedBy(by authapi.Operator) string {
	if by.Name != "" {
		return by.Name + "@" + ms.self
	}
	return ms.self
}

// heirOf is the heir of this node that the log names, "" for none.
func (ms *clusterMembers) heirOf(node string) string {
	for _, l := range ms.fsm.Limiter().Leaves {
		if l.Leaver == node {
			return l.Heir
		}
	}
	return ""
}
