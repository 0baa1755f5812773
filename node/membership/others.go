package membership

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/peer"
)

// A recovery makes a second cluster if the lost nodes still have a majority. Only an operator knows which cluster has the right
// data, so both keep serving and report each other. Each side asks at the addresses that it knows. It also introduces itself,
// because a copied disk may run at an address that the other side does not know.

const pathIntroduce = "/v1/introduce"

const (
	// othersInterval is how often a node looks for another cluster, if there may be one.
	othersInterval = 5 * time.Second
	// othersExpiry is how long a node of another cluster is remembered after its last answer.
	othersExpiry = 3 * othersInterval
)

// OtherNode is a node of a cluster that has the same origin as this one. Keys are on the wire between versions: never reuse a number.
type OtherNode struct {
	ClusterID string `cbor:"1,keyasint"`
	ID        string `cbor:"2,keyasint"`
	Address   string `cbor:"3,keyasint"`
	HasLeader bool   `cbor:"4,keyasint"`
}

// sighting is what this node remembers of an OtherNode.
type sighting struct {
	OtherNode
	last time.Time
	led  time.Time // when the node last named a leader; zero if never
}

// others holds the recent sightings. It is safe for concurrent use.
type others struct {
	added chan struct{} // signals a new node; has a buffer of one

	mu   sync.Mutex
	list []sighting // by cluster id, then node id
}

func (o *others) note(n OtherNode) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.expire()
	now := time.Now()
	i, known := slices.BinarySearchFunc(o.list, n, func(s sighting, n OtherNode) int {
		return cmp.Or(cmp.Compare(s.ClusterID, n.ClusterID), cmp.Compare(s.ID, n.ID))
	})
	if !known {
		o.list = slices.Insert(o.list, i, sighting{OtherNode: n})
		select {
		case o.added <- struct{}{}:
		default:
		}
	}
	s := &o.list[i]
	s.last = now
	s.Address = cmp.Or(n.Address, s.Address)
	if n.HasLeader {
		s.led = now
	}
}

// expire needs o.mu.
func (o *others) expire() {
	o.list = slices.DeleteFunc(o.list, func(s sighting) bool { return time.Since(s.last) > othersExpiry })
}

// recent returns the sightings. HasLeader stays true through an election.
func (o *others) recent() []sighting {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.expire()
	list := slices.Clone(o.list)
	for i := range list {
		list[i].HasLeader = time.Since(list[i].led) <= othersExpiry
	}
	return list
}

func (o *others) addresses() (list []string) {
	for _, s := range o.recent() {
		list = append(list, s.Address)
	}
	return list
}

// superseding returns a node of a cluster that was recovered from the given one, or nil.
func (o *others) superseding(clusterID string) *OtherNode {
	for _, s := range o.recent() {
		if peer.Supersedes(s.ClusterID, clusterID) {
			return &s.OtherNode
		}
	}
	return nil
}

// OtherClusters returns the nodes of the other clusters that have the same origin as this one and have a leader. Each element
// lists the nodes of one cluster.
//
// It returns nil while this node has no leader. The recovery may then be a real one, and nobody should be told to stop its cluster.
func (ms *Membership) OtherClusters() (clusters [][]OtherNode) {
	if !ms.KnowsLeader() {
		return nil
	}
	for _, s := range ms.others.recent() {
		if !s.HasLeader {
			continue
		}
		if len(clusters) == 0 || clusters[len(clusters)-1][0].ClusterID != s.ClusterID {
			clusters = append(clusters, nil)
		}
		clusters[len(clusters)-1] = append(clusters[len(clusters)-1], s.OtherNode)
	}
	return clusters
}

// NoteOther logs a node of another cluster. It remembers the node if that cluster has the same origin as this one.
func (ms *Membership) NoteOther(n OtherNode) {
	ours := ms.cfg.ClusterID()
	if ours == "" || n.ClusterID == "" || n.ClusterID == ours {
		return
	}
	if peer.Related(n.ClusterID, ours) && n.ID != "" {
		ms.others.note(n)
	}
	who := cmp.Or(n.ID, n.Address)
	if !ms.once.Allow("other cluster "+who, peer.RefusedLogInterval) {
		return
	}
	why := peer.ErrOtherCluster
	switch {
	case peer.Supersedes(ours, n.ClusterID):
		why = peer.ErrOlderCluster
	case peer.Supersedes(n.ClusterID, ours):
		why = errNewerCluster
	}
	ms.cfg.Log.Warn("peer refused", "peer", who, "address", n.Address, "cluster_id", n.ClusterID, "own_cluster_id", ours, "error", why)
}

// noteOthers remembers the nodes of related clusters among the answers, and introduces this node to them.
func (ms *Membership) noteOthers(ctx context.Context, answers []peer.Answer) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	self := OtherNode{ClusterID: ms.cfg.ClusterID(), Address: ms.cfg.Network.Self().Peer, HasLeader: ms.KnowsLeader()}
	for _, a := range answers {
		if !peer.Related(a.Formed, self.ClusterID) {
			continue
		}
		ms.NoteOther(OtherNode{ClusterID: a.Formed, ID: a.NodeID, Address: a.Address, HasLeader: a.LeaderID != ""})
		wg.Go(func() {
			_ = ms.cfg.Network.Client().Incognito().Post(ctx, a.Address, pathIntroduce, self) // the next search repeats it
		})
	}
}

func (ms *Membership) serveIntroduce(_ context.Context, caller string, n OtherNode) error {
	n.ID = caller
	ms.NoteOther(n)
	return nil
}

// watchOthers keeps the sightings current. A cluster that was never recovered and has all its members has no reason to look.
func (ms *Membership) watchOthers(ctx context.Context) {
	for tick.Wait(ctx, othersInterval) {
		if peer.Recovered(ms.cfg.ClusterID()) || len(ms.others.recent()) > 0 || ms.missesSomebody() {
			ms.lookForOthers(ctx)
		}
	}
}

func (ms *Membership) lookForOthers(ctx context.Context) {
	var asked []string
	for _, m := range ms.GossipMembers() {
		if ms.cfg.Gossip.IsAlive(m.ID) {
			asked = append(asked, m.Peer)
		}
	}
	answers := ms.probe(ctx, peer.Probe{Skip: asked})
	// The other cluster may have members that this one has never heard of. Their statuses must report it too.
	var further []string
	for _, a := range answers {
		asked = append(asked, a.Address)
		if peer.Related(a.Formed, ms.cfg.ClusterID()) {
			for _, m := range a.Servers {
				further = append(further, m.Address)
			}
		}
	}
	ms.noteOthers(ctx, ms.cfg.Network.Probe(ctx, peer.Probe{Entries: further, Skip: append(asked, ms.cfg.Network.Self().Peer), Timeout: probeTimeout}))
}
