package peer

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"slices"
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
	keys        secret.ClusterKeys
}

// peerRoots are the trusted authorities, by origin. Either pool may be nil.
type peerRoots struct {
	files   *x509.CertPool // peer.tls_ca
	derived *x509.CertPool // those of the cluster secret and the previous ones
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

// chain verifies the first certificate, with the others as intermediates. derived is true if the authority is derived from a
// cluster secret. Such an authority may instead have signed one of the others, if that one has the same key.
func (p *peerTLS) chain(certificates []*x509.Certificate, usage x509.ExtKeyUsage) (chain []*x509.Certificate, derived bool, err error) {
	roots := p.trusts()
	between := x509.NewCertPool()
	for _, c := range certificates[1:] {
		between.AddCert(c)
	}
	var problem error
	verifies := func(leaf *x509.Certificate, pool, between *x509.CertPool) bool {
		if pool == nil {
			return false
		}
		chains, err := leaf.Verify(x509.VerifyOptions{Roots: pool, Intermediates: between, CurrentTime: p.now(), KeyUsages: []x509.ExtKeyUsage{usage}})
		if err == nil {
			chain = chains[0]
			return true
		}
		var unknown x509.UnknownAuthorityError
		if problem == nil || !errors.As(err, &unknown) {
			problem = err // any other error says more than "unknown authority"
		}
		return false
	}
	if verifies(certificates[0], roots.files, between) {
		return chain, false, nil
	}
	for _, leaf := range certificates[:min(len(certificates), 1+secret.MaxPrevious)] {
		// The handshake proves only that the peer holds the key of the first certificate.
		sameKey := bytes.Equal(leaf.RawSubjectPublicKeyInfo, certificates[0].RawSubjectPublicKeyInfo)
		if sameKey && verifies(leaf, roots.derived, nil) {
			return chain, true, nil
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
		return nil, false, fmt.Errorf("%w: valid from %s to %s, and it is %s here", errCertificateEnded,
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
//
// If the current secrets differ, both ends notice it, and exchange a MAC for each secret that they hold. One match is enough.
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
	var own, wanted [][]byte
	for _, k := range p.keys.All() {
		own = append(own, proofMAC(k.Proof, ours, bound))
		wanted = append(wanted, proofMAC(k.Proof, theirs, bound))
	}
	got, err := exchange(conn, own[0])
	if err != nil {
		return err
	}
	if hmac.Equal(got, wanted[0]) {
		return nil
	}
	all := make([]byte, (1+secret.MaxPrevious)*sha256.Size) // the rest stays zero
	copy(all, slices.Concat(own...))
	if got, err = exchange(conn, all); err != nil {
		return errOtherSecret
	}
	for mac := range slices.Chunk(got, sha256.Size) {
		if slices.ContainsFunc(wanted, func(want []byte) bool { return hmac.Equal(mac, want) }) {
			return nil
		}
	}
	return errOtherSecret
}

// proofMAC returns what the end with this role sends to prove a secret. bound is the connection's keying material.
func proofMAC(key [32]byte, role string, bound []byte) []byte {
	m := hmac.New(sha256.New, key[:])
	io.WriteString(m, role)
	m.Write(bound)
	return m.Sum(nil)
}

// exchange sends a message, and reads one of the same length.
func exchange(conn *tls.Conn, message []byte) ([]byte, error) {
	if _, err := conn.Write(message); err != nil {
		return nil, err
	}
	got := make([]byte, len(message))
	_, err := io.ReadFull(conn, got)
	return got, err
}
