// Package acme gets the public listener's certificates from an authority by ACME (RFC 8555), and serves them.
//
// Start with [New], give [Service.TLS] to the listener, and call [Service.Run].
//
// Only the leader orders, one certificate for each name in its configuration. The authority checks a name by TLS-ALPN-01
// (RFC 8737) at any node, so the leader first gives the challenge to all of them. The certificates, the account's key and the
// back-off are in the replicated state. So a restart or a new leader neither orders again nor retries sooner.
//
// A handshake reads only memory. It never causes an order, and always gets some certificate.
package acme

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/node/secret"
	"sluice/raftfsm/state"
)

// Cluster is what the service needs of its node. All methods must be safe for concurrent use.
type Cluster interface {
	// Certificates returns the replicated records, as applied on this node.
	Certificates() ([]state.Certificate, error)
	// Subscribe calls changed whenever the records may have changed. changed does not block.
	Subscribe(changed func()) (cancel func())
	// Propose returns once this node has applied the command.
	Propose(context.Context, state.Command) (state.Result, error)
	// Confirmed reports whether a leader has confirmed this node's state since the start.
	Confirmed() bool
	// MayOrder reports whether this node is a ready leader, at a level that has certificates.
	MayOrder() bool
	// Prepare calls [Service.Prepare] on all connected nodes, including this one. It returns the replies by the nodes' ids.
	Prepare(context.Context, Challenge) map[string]Setup
}

// Disk keeps this node's copy of the records. After a power cut, the replicated state is empty or old until it is rebuilt.
type Disk interface {
	Certificates() ([]state.Certificate, error)
	SetCertificates([]state.Certificate) error
}

// Setup says which certificates a node wants. Keys are on the wire between versions: never reuse a number.
type Setup struct {
	Directory string   `cbor:"1,keyasint,omitempty"`
	Domains   []string `cbor:"2,keyasint,omitempty"` // empty without [http.acme]
}

// Config is what New needs.
type Config struct {
	Setup
	Email   string               // the account's contact; may be ""
	RootCAs *x509.CertPool       // for the directory's own certificate; nil: the system's
	Files   *secret.Certificates // http.tls_cert; may be nil
	Version string               // of this program
	Cluster Cluster
	Disk    Disk
	Sealer  *secret.Sealer
	Clock   func() time.Time
	Log     *slog.Logger
}

// Service serves the certificates on every node, and orders them on the leader. It is safe for concurrent use.
type Service struct {
	cfg        Config
	started    time.Time
	selfSigned *tls.Certificate
	challenges sync.Map // the *tls.Config of each name's last challenge

	current    atomic.Pointer[snapshot]
	loading    sync.Mutex          // held while current is replaced; guards what follows
	onDisk     []state.Certificate // what cfg.Disk has
	copyFailed bool

	// Lock order: accountInUse -> registering -> loading.
	accountInUse sync.RWMutex // shared by the orders, and exclusive while the account's key is replaced
	registering  sync.Mutex   // held while an order looks for the account, so that only one is created
}

// New returns a service that has the stored certificates. Without domains, it does nothing but tell the leader so.
func New(c Config) (*Service, error) {
	s := &Service{cfg: c, started: c.Clock()}
	s.current.Store(new(snapshot))
	if len(c.Domains) == 0 {
		return s, nil
	}
	var err error
	if s.selfSigned, err = selfSign(c.Domains, s.started); err != nil {
		return nil, fmt.Errorf("create a temporary certificate: %w", err)
	}
	if s.onDisk, err = c.Disk.Certificates(); err != nil {
		c.Log.Warn("the copy of the certificates is not used", "error", err)
	}
	s.load()
	return s, nil
}

// Setup returns which certificates this node wants.
func (s *Service) Setup() Setup { return s.cfg.Setup }

// Run follows the replicated state, and orders while this node leads. It returns when ctx ends.
func (s *Service) Run(ctx context.Context) {
	if len(s.cfg.Domains) == 0 {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { s.follow(ctx) })
	s.whileLeader(ctx, s.lead)
	wg.Wait()
}

// wants reports whether the record belongs to this setup.
func (s Setup) wants(c *state.Certificate) bool {
	return c.Directory == s.Directory && slices.Contains(s.Domains, c.Name)
}
