package peer

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"

	"sluice/node/datadir"
	"sluice/node/secret"
)

// AddressBook maps node ids to addresses. It prefers what a node last reported itself, then the replicated state, then the Raft
// configuration. It is safe for concurrent use.
type AddressBook struct {
	mu    sync.RWMutex
	heard map[string]Addr   // from hellos and join answers
	state map[string]Addr   // from the replicated NodeInfo
	raft  map[string]string // from the Raft configuration or the formation
}

func newAddressBook() *AddressBook {
	return &AddressBook{heard: make(map[string]Addr), state: make(map[string]Addr), raft: make(map[string]string)}
}

// Peer returns the host:port of a node's peer listener.
func (b *AddressBook) Peer(id string) (string, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if a := b.heard[id].Peer; a != "" {
		return a, nil
	}
	if a := b.state[id].Peer; a != "" {
		return a, nil
	}
	if a := b.raft[id]; a != "" {
		return a, nil
	}
	return "", fmt.Errorf("%w: %s", ErrNoAddress, id)
}

// Others returns the ids in the replicated state and the Raft configuration, except the given one.
func (b *AddressBook) Others(than string) []string {
	b.mu.RLock()
	defer b.mu.RUnlock()
	ids := make(map[string]struct{})
	for id := range b.state {
		ids[id] = struct{}{}
	}
	for id := range b.raft {
		ids[id] = struct{}{}
	}
	delete(ids, than)
	return slices.Collect(maps.Keys(ids))
}

// Heard returns the sorted ids of the nodes that have reported their addresses, except the given one.
func (b *AddressBook) Heard(except string) []string {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.heard)), func(id string) bool { return id == except })
}

// IsServer reports whether the Raft configuration has the node.
func (b *AddressBook) IsServer(id string) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	_, ok := b.raft[id]
	return ok
}

// Gossip returns the host:port of a node's gossip listener, or "" if it is unknown.
func (b *AddressBook) Gossip(id string) string {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return cmp.Or(b.heard[id].Gossip, b.state[id].Gossip)
}

// Hear records the addresses that a node reported. An empty address keeps the previous value.
func (b *AddressBook) Hear(a Addr) {
	if !secret.ValidNodeID(a.ID) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.heard[a.ID]
	a.Peer, a.Gossip = cmp.Or(a.Peer, old.Peer), cmp.Or(a.Gossip, old.Gossip)
	b.heard[a.ID] = a
}

// SetState replaces the addresses from the replicated state. A changed record overrides what was heard from that node earlier.
func (b *AddressBook) SetState(nodes []Addr) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := make(map[string]Addr, len(nodes))
	for _, n := range nodes {
		next[n.ID] = n
		if b.state[n.ID] != n {
			delete(b.heard, n.ID)
		}
	}
	b.state = next
}

// SetServers replaces the addresses of the configuration.
func (b *AddressBook) SetServers(servers []datadir.Member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.raft = make(map[string]string, len(servers))
	for _, s := range servers {
		b.raft[s.ID] = s.Address
	}
}

// Advertised returns the address to tell peers: the configured one, or otherwise the listener's, which must not be a wildcard.
// A configured port 0 means the listener's port. what names the configuration table in errors.
func Advertised(configured string, listener net.Addr, what string) (string, error) {
	host, port, err := net.SplitHostPort(listener.String())
	if err != nil {
		return "", fmt.Errorf("%s: %w", what, err)
	}
	if configured != "" {
		h, p, err := net.SplitHostPort(configured)
		if err != nil {
			return "", fmt.Errorf("%s.advertise: %w", what, err)
		}
		if p == "0" {
			p = port
		}
		return net.JoinHostPort(h, p), nil
	}
	if ip := net.ParseIP(host); ip == nil || ip.IsUnspecified() {
		return "", fmt.Errorf("%s.advertise has to be set if %s.listen (%s) is not an address that peers can reach", what, what, listener)
	}
	return net.JoinHostPort(host, port), nil
}

// Addr is a node's id with the host:port of its peer and gossip listeners.
type Addr struct {
	ID     string `cbor:"1,keyasint"`
	Peer   string `cbor:"2,keyasint"`
	Gossip string `cbor:"3,keyasint"`
}
