package secret

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/oklog/ulid/v2"
)

// NodeIDPrefix begins every node id.
const NodeIDPrefix = "nod_"

// ValidNodeID reports whether s has the form of a node id.
func ValidNodeID(s string) bool {
	text, ok := strings.CutPrefix(s, NodeIDPrefix)
	if !ok || text != strings.ToLower(text) {
		return false
	}
	_, err := ulid.ParseStrict(strings.ToUpper(text))
	return err == nil
}

var namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// ValidName reports whether a node or a cluster may have this name.
func ValidName(name string) bool { return namePattern.MatchString(name) }

// PeerIdentity is what a peer's certificate says.
type PeerIdentity struct {
	NodeID  string
	Cluster string // the cluster's configured name
}

// ErrNoNodeIdentity is returned for a certificate that is not a node's.
var ErrNoNodeIdentity = errors.New("the peer's certificate names no node of a cluster")

// IdentityURI returns the subject alternative name of a node: sluice:/cluster/<name>/node/<id>.
func IdentityURI(id PeerIdentity) *url.URL {
	path := "/cluster/" + url.PathEscape(id.Cluster) + "/node/" + url.PathEscape(id.NodeID)
	return &url.URL{Scheme: "sluice", Opaque: path}
}

// parseIdentityURI undoes IdentityURI.
func parseIdentityURI(u *url.URL) (PeerIdentity, bool) {
	if u.Scheme != "sluice" || u.Host != "" {
		return PeerIdentity{}, false
	}
	parts := strings.Split(strings.TrimPrefix(u.String(), "sluice:"), "/")
	if len(parts) != 5 || parts[0] != "" || parts[1] != "cluster" || parts[3] != "node" {
		return PeerIdentity{}, false
	}
	cluster, err1 := url.PathUnescape(parts[2])
	node, err2 := url.PathUnescape(parts[4])
	return PeerIdentity{NodeID: node, Cluster: cluster}, err1 == nil && err2 == nil && ValidNodeID(node)
}

// CertificateIdentity returns the node and cluster that a certificate names, or [ErrNoNodeIdentity]. It does not verify the
// certificate.
func CertificateIdentity(leaf *x509.Certificate) (PeerIdentity, error) {
	for _, u := range leaf.URIs {
		if id, ok := parseIdentityURI(u); ok {
			return id, nil
		}
	}
	return PeerIdentity{}, ErrNoNodeIdentity
}

// PeerCertificateProblem returns an error if cert does not name self. An empty self.NodeID matches any node.
func PeerCertificateProblem(cert *tls.Certificate, self PeerIdentity) error {
	id, err := CertificateIdentity(cert.Leaf)
	switch {
	case err != nil || cert.Leaf.IsCA:
		return errors.New("it names no node: `sluice cert new node` makes one")
	case id.Cluster != self.Cluster:
		return fmt.Errorf("it is of cluster %q, and this node is of %q", id.Cluster, self.Cluster)
	case self.NodeID != "" && id.NodeID != self.NodeID:
		return fmt.Errorf("it is of node %s, and this node is %s: an id is made with its data directory, and so is its certificate", id.NodeID, self.NodeID)
	}
	return nil
}
