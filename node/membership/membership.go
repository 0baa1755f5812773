// Package membership decides who belongs to the cluster: forming, joining, voting and removal.
//
// Start with [Membership.Find], which forms or joins a cluster. [Membership.Prepare] runs before Raft starts,
// [Membership.CheckStart], [Membership.Start] and [Membership.FinishJoin] afterwards.
//
// # Forming
//
// All initial members form the cluster together, and wait for each other as long as it takes (formation.go). Bootstrapping by
// one chosen node, after a timeout, or as soon as enough nodes respond could each create two clusters. The cluster's id is a hash
// of its name and its first configuration. A member with an emptied directory is a new node. It joins the cluster that
// it finds at the addresses of initial_members or join. So does a node that initial_members does not list.
//
// # Joining
//
// A new node enters as a non-voter, because Raft would otherwise count it for the quorum with an empty log. The node catches
// up, marks its directory as a member's, and asks for a vote. The leader agrees if the node is at most [MaxLag] entries behind
// and has responded for membership.stabilization_time without a break. Every step can be repeated after a crash. The node
// becomes ready only after these steps, so an operator who replaces nodes one by one can wait for /readyz.
//
// # Votes
//
// Votes follow the healthy nodes (votes.go). A voter that stops or is unresponsive is demoted if membership.min_voters remain. The log
// marks it as a standby, as it does a node that joins when there are already seven voters. Only standbys are promoted automatically,
// so an operator's demotion lasts.
//
// A standby that returns gets its vote as soon as it has caught up, and is not ready before (returning.go). Only a node that is
// still joining has to be stable first.
//
// hashicorp/raft-autopilot would replace none of this. Its policy never demotes, and a stopping node cannot ask it for a change.
//
// # Removal
//
// The leader refuses a removal after which no majority of the remaining voters would respond, unless it is forced. Raft would
// commit such a change, and the cluster could not undo it. The last voter is never removed. A node that was removed while it
// was down gets no message. So a node asks for the configuration at every address that it knows: before it serves, and every
// three seconds while it has no leader (standing.go).
//
// # Recovered clusters
//
// A recovery may be a mistake, so a node is superseded by a recovered cluster only if it finds no leader of its own: at its start,
// or after a minute without one. If both clusters have a leader, both serve and report each other (others.go).
//
// # The leader's work
//
// The roster lists the nodes that hold shares of the limits. The horizon is the time up to which the roster is fixed. The
// leader updates both about once a second, and whenever gossip sees a node come or go (roster.go).
//
// A node leaves the roster only if both gossip and Raft have lost it, and returns when both have contact with it. Either alone is often
// wrong: UDP is filtered, a busy machine misses pings, or Raft's connections break. A leader whose clock is off by more than
// limits.max_clock_skew raises no horizon and transfers leadership.
//
// A node enters the roster only once its limiter runs. Until then, it could neither spend nor lend its shares.
//
// [Membership.TransferLeadership] chooses a successor that has just responded. Raft's own choice may be unresponsive or have a full
// disk, and Raft accepts no entry while it waits for the successor.
package membership

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/operator"
	"sluice/node/base/logging"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/gossip"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/secret"
	"sluice/raftfsm"
)

// Config is what New needs. All fields are required.
type Config struct {
	Self      string        // this node's id
	Version   string        // of the program
	Process   []byte        // random bytes that tell this process from another with the same id
	Node      config.Config // the configuration that the node was started with
	Log       *slog.Logger
	Clock     func() time.Time // the cluster's time
	Clocks    *clustertime.Peers
	Data      *datadir.Dir
	Sealer    *secret.Sealer
	FSM       *raftfsm.FSM
	Network   *peer.Network
	Gossip    *gossip.Gossip
	Replica   *consensus.Replica
	Operator  func() *operator.Service       // it exists before Raft starts
	ClusterID func() string                  // returns "" before the node belongs to a cluster
	Hello     func(caller string) peer.Hello // what this node says about itself
	Context   context.Context                // ends with the node
	Spawn     func(func())                   // starts a goroutine that the node waits for when it closes
	Fail      func(error)                    // ends the node
}

// Membership knows who belongs to the cluster, and changes that. It is safe for concurrent use.
type Membership struct {
	cfg  Config
	self string

	former     *former
	joiner     *joiner
	probation  probation
	others     others
	separate   atomic.Pointer[[]Separate]
	cleaned    atomic.Int64 // dead members that this node removed as the leader
	levelDue   atomic.Int64 // see LevelRises
	demoted    atomic.Bool  // this node joins again after leave_on_stop, and an operator had taken its vote away
	awaitsVote atomic.Bool  // see AwaitsVote
	once       logging.Throttle
	votes      sync.Mutex // held from counting the voters until the change is committed; taken after levels
	levels     sync.Mutex // held while the cluster's level is raised, and while a node is taken in

	atFloor      chan struct{}          // closed by ReachFloor
	floorTrouble atomic.Pointer[string] // why the last rise to the floor has failed
	blockedSince time.Time              // when only silent members first held that rise back; guarded by levels
}

// New returns the membership of a node whose network advertises its addresses. It starts nothing.
func New(c Config) *Membership {
	ms := &Membership{self: c.Self, cfg: c, atFloor: make(chan struct{})}
	ms.others.added = make(chan struct{}, 1)
	ms.newFormer(c.Log.With("component", "peer"))
	return ms
}

// Start starts the loops that run beside Raft and gossip until ctx ends: the leader's work, the announcement of this node, the
// search for lost members and other clusters, and the watch for this node's removal. leaving reports whether the node leaves of
// its own accord.
func (ms *Membership) Start(ctx context.Context, k *consensus.Raft, leaving func() bool) {
	loop := &leaderLoop{
		self: ms.self, k: k, fsm: ms.cfg.FSM, gossip: ms.cfg.Gossip, clocks: ms.cfg.Clocks,
		lease: time.Duration(ms.cfg.Node.Limits.Lease), deadAfter: time.Duration(ms.cfg.Node.Limits.DeadAfter),
		maxSkew: time.Duration(ms.cfg.Node.Limits.MaxClockSkew),
		now:     ms.cfg.Clock, maintain: ms.maintain(k),
		probation: &ms.probation, transfer: func(ctx context.Context) error { return ms.TransferLeadership(ctx, "", peer.SpaceLow) },
		members: func(ctx context.Context, entrants chan<- []string) { ms.keepMembers(ctx, k, entrants) },
		log:     ms.cfg.Log.With("component", "leader"),
	}
	ms.cfg.Spawn(func() { loop.run(ctx) })
	ms.cfg.Spawn(func() { ms.announce(ctx) })
	ms.cfg.Spawn(func() { ms.rediscover(ctx) })
	ms.cfg.Spawn(func() { ms.watchLeader(ctx, k, leaving) })
	ms.cfg.Spawn(func() { ms.watchOthers(ctx) })
	ms.cfg.Spawn(func() { ms.watchListed(ctx) })
}

// DeadRemoved returns how many dead members this node has removed as the leader.
func (ms *Membership) DeadRemoved() int64 { return ms.cleaned.Load() }

// AgreedID returns the id of the cluster that this node has agreed to form, or "".
func (ms *Membership) AgreedID() string { return ms.former.agreedID() }

// Members returns the Raft configuration. Before Raft runs, it returns the agreed initial members, or nil.
func (ms *Membership) Members() []datadir.Member {
	if k := ms.cfg.Replica.Running(); k != nil {
		if servers, err := k.Servers(); err == nil {
			return servers
		}
	}
	if f := ms.former.agreed.Load(); f != nil {
		return f.Members
	}
	return nil
}

// Sole reports whether this node is its cluster's only member.
func (ms *Membership) Sole() bool {
	members := ms.Members()
	return len(members) == 1 && members[0].ID == ms.self
}

// GossipMembers returns the members that gossip should see, with their addresses.
func (ms *Membership) GossipMembers() []peer.Addr {
	var out []peer.Addr
	for _, m := range ms.Members() {
		address, _ := ms.cfg.Network.Book().Peer(m.ID) // "" if unknown
		out = append(out, peer.Addr{ID: m.ID, Peer: address, Gossip: ms.cfg.Network.Book().Gossip(m.ID)})
	}
	return out
}

// RefreshBook updates the address book from the replicated state and the Raft configuration.
func (ms *Membership) RefreshBook() {
	infos, err := ms.cfg.FSM.Nodes()
	if err != nil {
		return
	}
	nodes := make([]peer.Addr, 0, len(infos))
	for _, i := range infos {
		if i.RemovedAt == 0 {
			nodes = append(nodes, peer.Addr{ID: i.ID, Peer: i.PeerAddress, Gossip: i.GossipAddress})
		}
	}
	ms.cfg.Network.Book().SetState(nodes)
	if k := ms.cfg.Replica.Running(); k != nil {
		if servers, err := k.Servers(); err == nil && len(servers) > 0 {
			ms.cfg.Network.Book().SetServers(servers)
		}
	}
}

// MemberHello is a member's answer, or the reason why it gave none.
type MemberHello struct {
	Reply peer.Hello
	Err   error
}

// AskMembers sends a hello to the members concurrently and returns the answers in the same order. This node answers locally.
func (ms *Membership) AskMembers(ctx context.Context, members []datadir.Member) []MemberHello {
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	out := make([]MemberHello, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.ID == ms.self {
			out[i].Reply = ms.cfg.Hello(ms.self)
			continue
		}
		wg.Go(func() { out[i].Reply, out[i].Err = ms.cfg.Network.Client().Hello(ctx, m.ID) })
	}
	wg.Wait()
	return out
}

// AskPatiently sends a hello to one member, and tries up to three times. Use it if it does harm to mistake a member that stalls for
// one that is down. One longer call would not do, because a connection is closed if it does not answer a ping within a second.
func (ms *Membership) AskPatiently(ctx context.Context, m datadir.Member) (h MemberHello) {
	for range 3 {
		if h = ms.AskMembers(ctx, []datadir.Member{m})[0]; h.Err == nil {
			break
		}
	}
	return h
}

// KnowsLeader reports whether this node knows a leader.
func (ms *Membership) KnowsLeader() bool { return ms.cfg.Replica.LeaderID() != "" }

// NodeNames returns the names of all known nodes by id.
func (ms *Membership) NodeNames() map[string]string {
	names := map[string]string{ms.self: ms.cfg.Node.Name}
	infos, err := ms.cfg.FSM.Nodes()
	if err != nil {
		ms.cfg.Log.Warn("names of nodes cannot be read", "error", err)
	}
	for _, info := range infos {
		names[info.ID] = info.Name
	}
	return names
}

// AskedBy returns "operator@node", or only this node's id if the operator has no name. [OperatorEvent] parses the result.
func (ms *Membership) AskedBy(by operator.Operator) string {
	if by.Name != "" {
		return by.Name + "@" + ms.self
	}
	return ms.self
}

// HeirOf returns the heir that the log names for a node that left, or "".
func (ms *Membership) HeirOf(node string) string {
	for _, l := range ms.cfg.FSM.Limiter().Leaves {
		if l.Leaver == node {
			return l.Heir
		}
	}
	return ""
}
