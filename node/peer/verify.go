package peer

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"time"

	"sluice/node/secret"
)

// peerTLS is the common part of all Credentials: TLS 1.3 with certificates on both sides. A certificate's URI names the node
// and its cluster.
type peerTLS struct {
	self        secret.PeerIdentity
	now         func() time.Time
	certificate func() (*tls.Certificate, error)
	trusts      func() peerRoots
	ownDerived  bool // this node's certificate is derived from the cluster secret
	// proof is the key with which Prove shows that this node holds the cluster secret.
	proof [32]byte
}

// peerRoots are the trusted authorities, by origin. Either pool may be nil.
type peerRoots struct {
	files   *x509.CertPool // peer.tls_ca
	derived *x509.CertPool // that of the cluster secret
}

// base are the settings that both ends share.
func (p *peerTLS) base() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		// Resumption would save little between a handful of long connections, and tickets would have to be revoked.
		SessionTicketsDisabled: true,
		Time:                   p.now,
	}
}

// ServerConfig implements Credentials.
func (p *peerTLS) ServerConfig() *tls.Config {
	c := p.base()
	c.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return p.certificate() }
	// Verified below rather than by the library, so that both ends report the same errors.
	c.ClientAuth = tls.RequireAnyClientCert
	c.VerifyConnection = func(cs tls.ConnectionState) error { return p.verify(cs, x509.ExtKeyUsageClientAuth, "") }
	return c
}

// ClientConfig implements Credentials.
func (p *peerTLS) ClientConfig(nodeID string) *tls.Config {
	c := p.base()
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return p.certificate() }
	// The library would compare a host name; peers are told apart by node id. VerifyConnection does the whole of it.
	c.InsecureSkipVerify = true
	c.VerifyConnection = func(cs tls.ConnectionState) error { return p.verify(cs, x509.ExtKeyUsageServerAuth, nodeID) }
	return c
}

// Identity implements Credentials.
func (p *peerTLS) Identity(cs tls.ConnectionState) (secret.PeerIdentity, error) {
	if len(cs.PeerCertificates) == 0 {
		return secret.PeerIdentity{}, errNoPeerCertificate
	}
	return secret.CertificateIdentity(cs.PeerCertificates[0])
}

// verify checks the chain, the key usage and the cluster. If wantNode is set, it checks the node id too.
func (p *peerTLS) verify(cs tls.ConnectionState, usage x509.ExtKeyUsage, wantNode string) error {
	if len(cs.PeerCertificates) == 0 {
		return errNoPeerCertificate
	}
	if _, _, err := p.chain(cs.PeerCertificates, usage); err != nil {
		return err
	}
	leaf := cs.PeerCertificates[0]
	id, err := secret.CertificateIdentity(leaf)
	if err != nil {
		return err
	}
	if leaf.IsCA {
		return fmt.Errorf("%w: it is an authority's own", secret.ErrNoNodeIdentity)
	}
	if id.Cluster != p.self.Cluster {
		return fmt.Errorf("%w: it is of %q, this one of %q", ErrOtherCluster, id.Cluster, p.self.Cluster)
	}
	if wantNode != "" && id.NodeID != wantNode {
		return fmt.Errorf("%w: %s instead of %s", ErrOtherNode, id.NodeID, wantNode)
	}
	return nil
}

// chain verifies the first certificate, with the others as intermediates. derived is true if the authority is the one derived
// from the cluster secret.
func (p *peerTLS) chain(certificates []*x509.Certificate, usage x509.ExtKeyUsage) (chain []*x509.Certificate, derived bool, err error) {
	roots := p.trusts()
	between := x509.NewCertPool()
	for _, c := range certificates[1:] {
		between.AddCert(c)
	}
	var problem error
	for _, pool := range []*x509.CertPool{roots.files, roots.derived} {
		if pool == nil {
			continue
		}
		chains, err := certificates[0].Verify(x509.VerifyOptions{Roots: pool, Intermediates: between, CurrentTime: p.now(), KeyUsages: []x509.ExtKeyUsage{usage}})
		if err == nil {
			return chains[0], pool == roots.derived, nil
		}
		var unknown x509.UnknownAuthorityError
		if problem == nil || !errors.As(err, &unknown) {
			problem = err // any other error says more than "unknown authority"
		}
	}
	var unknown x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(problem, &unknown) && roots.files == nil:
		return nil, false, errOtherSecret
	case errors.As(problem, &unknown):
		return nil, false, errOtherAuthority
	case errors.As(problem, &invalid) && invalid.Reason == x509.Expired:
		return nil, false, fmt.Errorf("%w: good from %s to %s, and it is %s here", errCertificateEnded,
			invalid.Cert.NotBefore.UTC().Format(time.RFC3339), invalid.Cert.NotAfter.UTC().Format(time.RFC3339), p.now().UTC().Format(time.RFC3339))
	}
	return nil, false, fmt.Errorf("peer certificate: %w", problem)
}

// Recheck implements Credentials.
func (p *peerTLS) Recheck(cs tls.ConnectionState, accepted bool) error {
	usage := x509.ExtKeyUsageServerAuth
	if accepted {
		usage = x509.ExtKeyUsageClientAuth
	}
	return p.verify(cs, usage, "")
}

// proofLabel is the TLS exporter label for the proof of the cluster secret.
const proofLabel = "EXPORTER-sluice-cluster-secret"

// Prove implements Credentials. Each end sends a MAC over keying material exported from this connection, under a key derived
// from the cluster secret. If both certificates are derived, they already prove the secret, and nothing is sent.
func (p *peerTLS) Prove(conn *tls.Conn, accepted bool) error {
	cs := conn.ConnectionState()
	usage, ours, theirs := x509.ExtKeyUsageServerAuth, "client", "server"
	if accepted {
		usage, ours, theirs = x509.ExtKeyUsageClientAuth, "server", "client"
	}
	_, derived, err := p.chain(cs.PeerCertificates, usage)
	if err != nil {
		return err
	}
	if derived && p.ownDerived {
		return nil
	}
	bound, err := cs.ExportKeyingMaterial(proofLabel, nil, 32)
	if err != nil {
		return fmt.Errorf("bind the proof to the connection: %w", err)
	}
	mac := func(role string) []byte {
		m := hmac.New(sha256.New, p.proof[:])
		io.WriteString(m, role)
		m.Write(bound)
		return m.Sum(nil)
	}
	if _, err := conn.Write(mac(ours)); err != nil {
		return err
	}
	got := make([]byte, sha256.Size)
	if _, err := io.ReadFull(conn, got); err != nil {
		return err
	}
	if !hmac.Equal(got, mac(theirs)) {
		return errOtherSecret
	}
	return nil
}
