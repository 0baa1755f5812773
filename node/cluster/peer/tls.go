package peer

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"net/url"
	"sync"
	"time"

	"sluice/node/secret"
)

// Application protocols of the peer listener.
const (
	protoRaft = "sluice-raft/1"
	protoRPC  = "h2"
)

// Credentials supplies the TLS settings between nodes and identifies the other end. One implementation derives a certificate
// authority from the cluster secret, and another reads the operator's files. All methods are safe for concurrent use. The
// caller may change the returned configurations.
type Credentials interface {
	// ServerConfig demands a client certificate and verifies it in the handshake.
	ServerConfig() *tls.Config
	// ClientConfig verifies the server's certificate in the handshake. nodeID is the expected node, or "" for any node.
	ClientConfig(nodeID string) *tls.Config
	// Identity returns the identity of the peer on a verified connection.
	Identity(tls.ConnectionState) (secret.PeerIdentity, error)
	// Prove exchanges proofs of the cluster secret after the handshake, unless the certificates prove it. accepted is true on
	// the server's side. The caller has set a deadline.
	Prove(conn *tls.Conn, accepted bool) error
	// Recheck returns an error if an established connection would be refused now.
	Recheck(cs tls.ConnectionState, accepted bool) error
}

const (
	nodeCertLife = 30 * 24 * time.Hour
	// nodeCertSlack lets peers whose clocks are behind accept a certificate made just now.
	nodeCertSlack = 24 * time.Hour
)

// derivedCredentials are Credentials whose authority comes from the cluster secret. Every node computes the same authority and
// signs its own certificate. The certificate's key exists only in memory.
//
// A node with previous secrets trusts their authorities too, and presents one certificate from each, all for the same key. The
// authorities must not sign each other: such a certificate would be public, and would keep the old secret valid.
type derivedCredentials struct {
	peerTLS
	authorities []derivedAuthority // that of the current secret first

	mu              sync.Mutex
	cert            *tls.Certificate
	madeAt, renewAt time.Time // by the wall clock alone
}

// derivedAuthority is the certificate authority of one cluster secret.
type derivedAuthority struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey
}

// newDerivedCredentials makes the authorities and the first node certificate.
func newDerivedCredentials(keys secret.ClusterKeys, self secret.PeerIdentity, now func() time.Time) (*derivedCredentials, error) {
	d := &derivedCredentials{}
	roots := x509.NewCertPool()
	for _, k := range keys.All() {
		authority, err := deriveAuthority(k.CASeed)
		if err != nil {
			return nil, fmt.Errorf("make peer authority: %w", err)
		}
		d.authorities = append(d.authorities, authority)
		roots.AddCert(authority.cert)
	}
	d.peerTLS = peerTLS{
		self: self, now: now, keys: keys, certificate: d.certificate, ownDerived: true, trusts: func() peerRoots { return peerRoots{derived: roots} },
	}
	if _, err := d.certificate(); err != nil {
		return nil, err
	}
	return d, nil
}

func deriveAuthority(seed [32]byte) (derivedAuthority, error) {
	key := ed25519.NewKeyFromSeed(seed[:])
	// Everything in the template is constant, and Ed25519 signatures are deterministic (RFC 8032), so that all nodes
	// have the same certificate, byte for byte.
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "Sluice peers"},
		NotBefore:             time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:              time.Date(2120, 1, 1, 0, 0, 0, 0, time.UTC),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return derivedAuthority{}, err
	}
	cert, err := x509.ParseCertificate(der)
	return derivedAuthority{cert, key}, err
}

// certificate returns the current node certificate. It is renewed after a third of its life. It is also renewed if the clock is
// set back before its creation, because peers might not consider it valid yet.
func (d *derivedCredentials) certificate() (*tls.Certificate, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now().Round(0) // a clock that is set moves against the monotonic one
	if d.cert != nil && !now.Before(d.madeAt) && now.Before(d.renewAt) {
		return d.cert, nil
	}
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make peer key: %w", err)
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("make peer certificate: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: d.self.NodeID},
		NotBefore:             now.Add(-nodeCertSlack),
		NotAfter:              now.Add(nodeCertLife),
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		URIs:                  []*url.URL{secret.IdentityURI(d.self)},
	}
	cert := &tls.Certificate{PrivateKey: private}
	for _, authority := range d.authorities {
		der, err := x509.CreateCertificate(rand.Reader, template, authority.cert, public, authority.key)
		if err != nil {
			return nil, fmt.Errorf("make peer certificate: %w", err)
		}
		cert.Certificate = append(cert.Certificate, der)
	}
	d.cert = cert
	d.madeAt, d.renewAt = now, now.Add(nodeCertLife/3)
	return d.cert, nil
}
