package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"go.opentelemetry.io/otel/trace"

	"sluice/node/clustertime"
	"sluice/node/gate"
	"sluice/node/secret"
)

// networkConfig is what newNetwork needs.
type networkConfig struct {
	Self         PeerIdentity
	Keys         secret.ClusterKeys
	Peer         PeerConfig
	Clocks       *clustertime.Peers
	Resolver     *net.Resolver
	ClusterID    func() string                // returns "" before the node belongs to a cluster
	OtherCluster func(peer, clusterID string) // is told of each peer that belongs to another cluster
	Log          *slog.Logger
}

// peerNetwork is a node's connections to its peers, in both directions. It is safe for concurrent use once it serves.
type peerNetwork struct {
	log       *slog.Logger
	creds     PeerCredentials
	files     *fileCredentials // nil if certificates are derived from the cluster secret
	discovery discovery
	book      *addressBook
	dialer    *dialer
	client    *rpcClient
	calls     *gate.Slots // that are being served

	listener *peerListener // nil until the network serves
	server   *http.Server  // likewise
}

// newNetwork makes or reads the node's certificates. It opens no socket.
func newNetwork(c networkConfig) (*peerNetwork, error) {
	derived, err := newDerivedCredentials(c.Keys, c.Self, c.Clocks.Own)
	if err != nil {
		return nil, err
	}
	w := &peerNetwork{log: c.Log, creds: derived, discovery: discovery{resolver: c.Resolver}, book: newAddressBook(), calls: gate.NewSlots(maxServedCalls)}
	if c.Peer.TLSCA != "" {
		if w.files, err = newFileCredentials(c.Peer, derived, c.Keys.Proof, c.Log); err != nil {
			return nil, err
		}
		w.creds = w.files
	}
	w.dialer = newDialer(w.creds, w.book.peer, c.Resolver, c.Log)
	w.client = &rpcClient{
		http: newRPCClient(w.dialer), clusterID: c.ClusterID, clocks: c.Clocks, identity: w.creds.Identity, otherCluster: c.OtherCluster,
		self: nodeAddr{ID: c.Self.NodeID},
	}
	return w, nil
}

// advertise sets the addresses that every call tells the peer. Call it once, before the first call and before serving.
func (w *peerNetwork) advertise(peer, gossip string) {
	w.client.self.Peer, w.client.self.Gossip = peer, gossip
}

// self returns this node's id and its advertised addresses.
func (w *peerNetwork) self() nodeAddr { return w.client.self }

// newServer returns a server without calls. leaderID gives the hint for callers that need the leader. tracer may be nil.
func (w *peerNetwork) newServer(leaderID func() string, tracer trace.Tracer) *rpcServer {
	return &rpcServer{
		mux: http.NewServeMux(), creds: w.creds, slots: w.calls, tracer: tracer,
		clusterID: w.client.clusterID, leaderID: leaderID, heard: w.book.hear, otherCluster: w.client.otherCluster,
	}
}

// serve begins to accept peers on ln and to follow the certificate files. It starts its goroutines through spawn. They end once
// ctx has ended and the network is closed.
func (w *peerNetwork) serve(ctx context.Context, ln net.Listener, s *rpcServer, spawn func(func())) {
	w.listener = newPeerListener(ln, w.creds, w.client.clusterID(), w.log)
	if f := w.files; f != nil {
		f.mu.Lock()
		f.changed = func() { // ends the connections that the new authorities do not cover
			w.listener.recheck()
			w.dialer.recheck()
		}
		f.mu.Unlock()
		spawn(func() { secret.Watch(ctx, f.reload) })
	}
	w.server = s.httpServer(w.log)
	spawn(func() { w.server.Serve(w.listener.listener(w.listener.rpc, advertisedAddr(w.self().Peer))) })
}

// raftStream admits the Raft connections of a cluster and returns Raft's transport. Nothing is dialled while standBack is set.
func (w *peerNetwork) raftStream(clusterID string, standBack *atomic.Bool) raft.StreamLayer {
	w.listener.setCluster(clusterID)
	return &streamLayer{
		protoListener: w.listener.listener(w.listener.raft, advertisedAddr(w.self().Peer)),
		dialer:        w.dialer, standBack: standBack, proto: raftProto(clusterID),
	}
}

// cutRaft ends the connections that Raft has dialled to a node, or to all nodes if target is "".
func (w *peerNetwork) cutRaft(clusterID, target string) { w.dialer.cut(raftProto(clusterID), target) }

// hangUpRaft ends the connections that Raft has accepted.
func (w *peerNetwork) hangUpRaft() { w.listener.hangUp() }

// reloadCertificate reads the certificate files again, if there are any. On an error the certificate in use stays.
func (w *peerNetwork) reloadCertificate() error {
	if w.files == nil {
		return nil
	}
	return w.files.reload(true)
}

// networkStats are the figures of a peerNetwork.
type networkStats struct {
	Calls                          gate.Count
	RefusedAccepts, RefusedDials   []RefusalCount
	CertificateEnds, AuthorityEnds float64 // Unix seconds; 0 without a certificate file
	CertificateFailing             bool    // the files hold something that could not be used
}

// stats returns the figures of a network that serves.
func (w *peerNetwork) stats() networkStats {
	s := networkStats{
		Calls: w.calls.Count("peer_calls"), RefusedAccepts: w.listener.refused.read(), RefusedDials: w.dialer.refused.read(),
		CertificateFailing: w.files != nil && w.files.failing.Load(),
	}
	s.CertificateEnds, s.AuthorityEnds = w.files.expiry()
	return s
}

// close stops serving and cuts every connection, including Raft's.
func (w *peerNetwork) close() error {
	var errs []error
	if w.server != nil {
		if err := w.server.Close(); err != nil {
			errs = append(errs, fmt.Errorf("close peer calls: %w", err))
		}
		if err := w.listener.close(); err != nil {
			errs = append(errs, fmt.Errorf("close peer listener: %w", err))
		}
	}
	w.dialer.close()
	w.client.close()
	return errors.Join(errs...)
}
