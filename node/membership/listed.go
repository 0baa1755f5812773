package membership

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/peer"
)

// A sole member needs no other node to lead. So each clone of its machine would be a cluster that admits the whole limit, and
// misses the others' revocations. The check in twin.go cannot find them, because the stored addresses have none of the new machines.
// Only the configuration lists those. The node asks there in the background, so that machines that do not exist yet delay no start.

// Separate is a node that the configuration lists, and that serves as another cluster.
type Separate struct {
	Address string
	Twin    bool // it has this node's id
}

// SeparateNodes returns what this node has last found at its listed addresses, ordered by address. Only a sole member looks.
func (ms *Membership) SeparateNodes() []Separate {
	if found := ms.separate.Load(); found != nil {
		return *found
	}
	return nil
}

// watchListed keeps SeparateNodes current, and ends the node if it is a clone. It runs until ctx ends.
func (ms *Membership) watchListed(ctx context.Context) {
	for {
		var found []Separate
		if ms.Sole() {
			var err error
			if found, err = ms.askListed(ctx); err != nil {
				ms.cfg.Fail(err)
				return
			}
		}
		ms.separate.Store(&found)
		if !tick.Wait(ctx, othersInterval) {
			return
		}
	}
}

// askListed asks at the addresses of initial_members and join. It returns ErrTwin if a twin runs there, unless this node is the original.
func (ms *Membership) askListed(ctx context.Context) (found []Separate, err error) {
	answers := ms.askAt(ctx, slices.Concat(ms.cfg.Node.InitialMembers, ms.cfg.Node.Join))
	slices.SortFunc(answers, func(a, b peer.Answer) int { return strings.Compare(a.Address, b.Address) })
	for _, a := range answers {
		twin := ms.twinOf(a.Hello)
		// A recovered cluster is reported by others.go. A node without a cluster is about to join this one.
		unrelated := a.Formed != "" && a.Formed != ms.cfg.ClusterID() && !peer.Related(a.Formed, ms.cfg.ClusterID())
		switch {
		case twin != nil && !ms.isListedFirst(ctx) && ms.Sole() && ctx.Err() == nil:
			return nil, twin
		case twin != nil, unrelated:
			found = append(found, Separate{Address: a.Address, Twin: twin != nil})
			if ms.once.Allow("separate "+a.Address, time.Minute) {
				ms.cfg.Log.Warn("a listed address serves as another cluster", "address", a.Address, "same_node_id", twin != nil)
			}
		}
	}
	return found, nil
}

// isListedFirst reports whether the first of initial_members is this node. `sluice cluster grow` puts the original there.
func (ms *Membership) isListedFirst(ctx context.Context) bool {
	if len(ms.cfg.Node.InitialMembers) == 0 {
		return false
	}
	first, own := ms.cfg.Node.InitialMembers[:1], ms.cfg.Network.Self().Peer
	endpoints := ms.cfg.Network.Discovery().ExpandAll(ctx, first)
	if first[0] == own || slices.ContainsFunc(endpoints, func(e peer.Endpoint) bool { return e.Address == own }) {
		return true
	}
	// The entry may be a name that leads here.
	return slices.ContainsFunc(ms.askAt(ctx, first), func(a peer.Answer) bool { return bytes.Equal(a.Process, ms.cfg.Process) })
}

// askAt returns the answers at these entries, except at this node's advertised address.
func (ms *Membership) askAt(ctx context.Context, entries []string) []peer.Answer {
	return ms.cfg.Network.Probe(ctx, peer.Probe{Entries: entries, Skip: []string{ms.cfg.Network.Self().Peer}, Timeout: probeTimeout})
}
