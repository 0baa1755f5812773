// Package peer is how nodes find, trust and call each other.
//
// Start with [Network]. Each package registers its own calls with [Handle] and makes them with [Call]. An error tells whether
// nothing happened or the outcome is unknown: see [Client.Do].
//
// # Trust
//
// Connections use TLS 1.3 with certificates on both sides. A certificate names the cluster and the node's id, not a host, so a
// node notices if an address now belongs to another node. By default every node derives the same certificate authority from the
// cluster secret and signs its own certificate (tls.go). While the secret is being replaced, two nodes trust each other if they
// share one secret, current or previous.
//
// Operators can use their own authority instead (files.go). Both ends then also prove that they have the cluster secret, before
// anything else is read. Certificates and the secret are kept in different places, so one leak is not enough. If an authority
// is removed, its connections are closed, because a Raft connection can live for months.
//
// An authenticated peer is trusted: Raft does not tolerate malicious members. Each call names the [Callers] that may make
// it, so a node that was removed cannot act by mistake. Raft's connections are not checked, because a follower with an old
// configuration would refuse the leader that brings the new one.
//
// # Connections
//
// One port carries Raft and the HTTP/2 calls, told apart by ALPN. The listener limits the number and duration of handshakes,
// which Raft's own transport does not. Both sides log a refusal. Only the refusing side knows the reason, because TLS sends
// just an alert.
//
// # Addresses
//
// Nodes dial node ids, and the [AddressBook] resolves them. Every call carries the caller's addresses, so a node can restart at
// a new address and only has to greet the members. [Discovery] caches no names: a cache would save little and cause an outage
// after a rollout.
package peer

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

	"sluice/authapi/base/queue"
	"sluice/node/base/wait"
	"sluice/node/cluster/clustertime"
	"sluice/node/secret"
)

// Config is what New needs.
type Config struct {
	Self         secret.PeerIdentity
	Keys         secret.ClusterKeys
	Settings     Settings
	Clocks       *clustertime.Peers
	Resolver     *net.Resolver
	ClusterID    func() string                     // returns "" before the node belongs to a cluster
	OtherCluster func(peer Addr, clusterID string) // called for each peer that belongs to another cluster
	Log          *slog.Logger
}

// Network is a node's connections to its peers, in both directions. It is safe for concurrent use once it serves.
type Network struct {
	log       *slog.Logger
	creds     Credentials
	files     *fileCredentials // nil if certificates are derived from the cluster secret
	discovery Discovery
	book      *AddressBook
	dialer    *dialer
	client    *Client
	calls     *wait.Slots // that are being served

	listener *peerListener // nil until the network serves
	server   *http.Server  // likewise
}

// New makes or reads the node's certificates. It opens no socket.
func New(c Config) (*Network, error) {
	derived, err := newDerivedCredentials(c.Keys, c.Self, c.Clocks.Own)
	if err != nil {
		return nil, err
	}
	w := &Network{log: c.Log, creds: derived, discovery: Discovery{resolver: c.Resolver}, book: newAddressBook(), calls: wait.NewSlots(maxServedCalls)}
	if c.Settings.TLSCA != "" {
		if w.files, err = newFileCredentials(c.Settings, derived, c.Log); err != nil {
			return nil, err
		}
		w.creds = w.files
	}
	w.dialer = newDialer(w.creds, w.book.Peer, c.Resolver, c.Log)
	w.client = &Client{
		http: newRPCClient(w.dialer), clusterID: c.ClusterID, clocks: c.Clocks, identity: w.creds.Identity, otherCluster: c.OtherCluster,
		self: Addr{ID: c.Self.NodeID},
	}
	return w, nil
}

// Discovery returns the resolver for names of nodes.
func (w *Network) Discovery() Discovery { return w.discovery }

// Client returns the client for calls to peers.
func (w *Network) Client() *Client { return w.client }

// Book returns the addresses of the nodes.
func (w *Network) Book() *AddressBook { return w.book }

// Advertise sets the addresses that every call tells the peer. Call it once, before the first call and before serving.
func (w *Network) Advertise(peer, gossip string) {
	w.client.self.Peer, w.client.self.Gossip = peer, gossip
}

// Self returns this node's id and its advertised addresses.
func (w *Network) Self() Addr { return w.client.self }

// NewServer returns a server without calls. leaderID gives the hint for callers that need the leader. tracer may be nil.
func (w *Network) NewServer(leaderID func() string, admit AdmitFunc, tracer trace.Tracer) *Server {
	return &Server{
		mux: http.NewServeMux(), creds: w.creds, slots: w.calls, admit: admit, tracer: tracer,
		clusterID: w.client.clusterID, leaderID: leaderID, heard: w.book.Hear, otherCluster: w.client.otherCluster,
	}
}

// Serve begins to accept peers on ln and to follow the certificate files. It starts its goroutines through spawn. They end once
// ctx has ended and the network is closed.
func (w *Network) Serve(ctx context.Context, ln net.Listener, s *Server, spawn func(func())) {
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
	spawn(func() { w.server.Serve(w.listener.listener(w.listener.rpc, advertisedAddr(w.Self().Peer))) })
}

// RaftStream admits the Raft connections of a cluster and returns Raft's transport. Nothing is dialled while fenced is set.
func (w *Network) RaftStream(clusterID string, fenced *atomic.Bool) raft.StreamLayer {
	w.listener.setCluster(clusterID)
	return &streamLayer{
		protoListener: w.listener.listener(w.listener.raft, advertisedAddr(w.Self().Peer)),
		dialer:        w.dialer, fenced: fenced, proto: raftProto(clusterID),
	}
}

// CutRaft ends the connections that Raft has dialled to a node, or to all nodes if target is "".
func (w *Network) CutRaft(clusterID, target string) { w.dialer.cut(raftProto(clusterID), target) }

// HangUpRaft ends the connections that Raft has accepted.
func (w *Network) HangUpRaft() { w.listener.hangUp() }

// ReloadCertificate reads the certificate files again, if there are any. On an error the certificate in use stays.
func (w *Network) ReloadCertificate() error {
	if w.files == nil {
		return nil
	}
	return w.files.reload(true)
}

// CertificateFailing reports whether the certificate files hold something that could not be used.
func (w *Network) CertificateFailing() bool { return w.files != nil && w.files.failing.Load() }

// Stats are the figures of a Network.
type Stats struct {
	Calls                              queue.Count
	RefusedAccepts, RefusedDials       []RefusalCount
	CertificateExpiry, AuthorityExpiry float64 // Unix seconds; 0 without a certificate file
	CertificateFailing                 bool    // the files hold something that could not be used
}

// Stats returns the figures of a network that serves.
func (w *Network) Stats() Stats {
	s := Stats{
		Calls: w.calls.Count("peer_calls"), RefusedAccepts: w.listener.refused.read(), RefusedDials: w.dialer.refused.read(),
		CertificateFailing: w.CertificateFailing(),
	}
	s.CertificateExpiry, s.AuthorityExpiry = w.files.expiry()
	return s
}

// Close stops serving and cuts every connection, including Raft's.
func (w *Network) Close() error {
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
