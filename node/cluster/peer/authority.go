package peer

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"time"

	"sluice/node/base/logging"
	"sluice/node/secret"
)

// Pair is a certificate and its key, both in PEM.
type Pair struct {
	Certificate, Key []byte
	NotAfter         time.Time
}

// NewAuthority creates an Ed25519 authority for the certificates of a cluster's nodes. It expires at now plus life, and is
// backdated by a day for slow clocks. It cannot sign other authorities.
func NewAuthority(cluster string, life time.Duration, now time.Time) (Pair, error) {
	if !secret.ValidName(cluster) {
		return Pair{}, fmt.Errorf("cluster: want 1 to 63 letters, digits, dots, dashes and underscores, not %s", logging.Quote(cluster))
	}
	serial, err := newSerial()
	if err != nil {
		return Pair{}, err
	}
	template := &x509.Certificate{
		SerialNumber: serial,
		// The serial tells two authorities of one cluster apart, for people and in chains.
		Subject:               pkix.Name{CommonName: "Sluice peers of " + cluster, SerialNumber: serial.Text(16)},
		NotBefore:             now.Add(-nodeCertSlack),
		NotAfter:              now.Add(life),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	return issue(template, nil, nil)
}

// ErrAuthority means that the given certificate and key cannot sign a node's certificate.
var ErrAuthority = errors.New("not an authority's certificate and key")

// NewCertificate creates a node's certificate and key. The authority may come from [NewAuthority] or from another tool. The
// certificate expires no later than the authority.
func NewCertificate(authority Pair, id secret.PeerIdentity, life time.Duration, now time.Time) (Pair, error) {
	if !secret.ValidName(id.Cluster) {
		return Pair{}, fmt.Errorf("cluster: want 1 to 63 letters, digits, dots, dashes and underscores, not %s", logging.Quote(id.Cluster))
	}
	if !secret.ValidNodeID(id.NodeID) {
		return Pair{}, fmt.Errorf("node id: want %s and 26 characters, as `sluice cert id` prints it, not %s", secret.NodeIDPrefix, logging.Quote(id.NodeID))
	}
	pair, err := secret.ParseKeyPair(authority.Certificate, authority.Key)
	if err != nil {
		return Pair{}, fmt.Errorf("%w: %w", ErrAuthority, err)
	}
	signer, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA || pair.Leaf.KeyUsage&x509.KeyUsageCertSign == 0 {
		return Pair{}, fmt.Errorf("%w: the certificate of %q may not sign others", ErrAuthority, pair.Leaf.Subject.CommonName)
	}
	if now.After(pair.Leaf.NotAfter) {
		return Pair{}, fmt.Errorf("%w: it ended %s", ErrAuthority, pair.Leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	serial, err := newSerial()
	if err != nil {
		return Pair{}, err
	}
	ends := now.Add(life)
	if ends.After(pair.Leaf.NotAfter) {
		ends = pair.Leaf.NotAfter
	}
	template := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: id.NodeID},
		NotBefore:             now.Add(-nodeCertSlack),
		NotAfter:              ends,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		URIs:                  []*url.URL{secret.IdentityURI(id)},
	}
	return issue(template, pair.Leaf, signer)
}

func newSerial() (*big.Int, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("make a serial number: %w", err)
	}
	return serial, nil
}

// issue creates a key and signs its certificate. If signer is nil, the certificate is self-signed.
func issue(template, parent *x509.Certificate, signer crypto.Signer) (Pair, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return Pair{}, fmt.Errorf("make a key: %w", err)
	}
	if signer == nil {
		parent, signer = template, private
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, public, signer)
	if err != nil {
		return Pair{}, fmt.Errorf("sign a certificate: %w", err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return Pair{}, fmt.Errorf("encode a key: %w", err)
	}
	return Pair{
		Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:         pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
		NotAfter:    template.NotAfter,
	}, nil
}
