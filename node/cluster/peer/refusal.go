package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync/atomic"

	"sluice/node/base/logging"
	"sluice/node/secret"
)

// refusalKinds are the reasons for a failed handshake, each with its metric label and a hint for operators. The first match
// counts.
var refusalKinds = []struct {
	reason string
	is     func(error) bool
	hint   string
}{
	{"cluster", is(ErrOtherCluster), "one of the two has another cluster in its configuration, or the address is of another cluster's node"},
	{"node", is(ErrOtherNode), "the address is another node's now: `sluice cluster status` says whether the one that was meant is still a member"},
	{"secret", is(errOtherSecret), "give both the same secrets.cluster, or list the old one in secrets.previous_cluster while you replace it; if one has peer.tls_cert and the other none, see peer.tls_ca and peer.tls_accept_secret"},
	{"authority", is(errOtherAuthority), "peer.tls_ca has to contain the authority of every node's certificate, on every node, also while one replaces another"},
	{"expired", is(errCertificateEnded), "create a new certificate for that node (`sluice cert new node`), or correct its clock or this node's"},
	{"certificate", func(err error) bool {
		return errors.Is(err, errNoPeerCertificate) || errors.Is(err, secret.ErrNoNodeIdentity) || isCertificateError(err)
	}, "a node shows a certificate of its own that names its cluster and its id (`sluice cert new node`); other certificates are refused"},
	{"crowded", is(errCrowded), "the node opens connections and does not close them: look at its log"},
	{"refused", isRefusedByPeer, "the other node's log says why, at this time and with this node's address"},
	{"protocol", isNoTLS, "whatever is at the other end does not speak Sluice's protocol between nodes: a scanner, a health check or a wrong port"},
	{"timeout", func(err error) bool {
		return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) || isNetTimeout(err)
	}, "the other end did not finish its handshake: a scanner, a health check, a stalled node or a lossy network"},
	{"broken", func(error) bool { return true }, "the connection ended in the middle of the handshake: a health check, a node that went down, or a network that cuts it"},
}

// TrustHint returns what an operator should do if err means that two nodes do not trust each other. Otherwise it returns "".
func TrustHint(err error) string {
	for _, kind := range refusalKinds {
		if !kind.is(err) {
			continue
		}
		switch kind.reason {
		case "cluster", "secret", "authority", "expired", "certificate", "refused":
			return kind.hint
		}
		break
	}
	return ""
}

func is(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}

func isNetTimeout(err error) bool {
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout()
}

func isCertificateError(err error) bool {
	var invalid x509.CertificateInvalidError
	var critical x509.UnhandledCriticalExtension
	var algorithm x509.InsecureAlgorithmError
	return errors.As(err, &invalid) || errors.As(err, &critical) || errors.As(err, &algorithm)
}

// isRefusedByPeer reports whether the other end aborted the handshake with an alert.
func isRefusedByPeer(err error) bool {
	var alert tls.AlertError
	var remote *net.OpError
	return errors.As(err, &alert) || errors.As(err, &remote) && remote.Op == "remote error"
}

// isNoTLS reports whether the other end sent something unintelligible. Most such errors of crypto/tls have no type.
func isNoTLS(err error) bool {
	var record tls.RecordHeaderError
	var network *net.OpError
	return errors.As(err, &record) || errors.Is(err, errNoProtocol) ||
		!errors.As(err, &network) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, net.ErrClosed) && !isNetTimeout(err)
}

// refusals counts and logs failed handshakes. Safe for concurrent use.
type refusals struct {
	counts []atomic.Int64 // by refusalKinds
	once   logging.Throttle
}

func newRefusals() *refusals { return &refusals{counts: make([]atomic.Int64, len(refusalKinds))} }

// note counts and logs a failed handshake. The log is throttled by reason and host, never by the error's text, which a stranger
// can vary. who is the identity claimed in the certificate, if any.
func (r *refusals) note(log *slog.Logger, message, address string, who secret.PeerIdentity, err error) {
	for i, kind := range refusalKinds {
		if !kind.is(err) {
			continue
		}
		r.counts[i].Add(1)
		host, _, splitErr := net.SplitHostPort(address)
		if splitErr != nil {
			host = address
		}
		if !r.once.Allow(kind.reason+" "+host, RefusedLogInterval) {
			return
		}
		attributes := []any{"address", address, "reason", kind.reason, "error", logging.Clip(err.Error(), 300), "hint", kind.hint}
		if who.NodeID != "" {
			attributes = append(attributes, "claims_node", who.NodeID, "claims_cluster", logging.Clip(who.Cluster, 100))
		}
		log.Log(context.Background(), levelOf(kind.reason, message), message, attributes...)
		return
	}
}

// The messages about a failed handshake, on the side that has accepted the connection and on the side that has dialled.
const (
	messageAccepted = "peer connection refused"
	messageDialled  = "peer not reached"
)

// levelOf leaves out of the warnings what happens whenever a new node takes the address of an old one. The members then call the
// old node, and abort the handshake. If the dialling side has another reason for that, it warns itself.
func levelOf(reason, message string) slog.Level {
	if reason == "node" || (reason == "refused" && message == messageAccepted) {
		return slog.LevelInfo
	}
	return slog.LevelWarn
}

// RefusalCount is how many handshakes failed for one reason.
type RefusalCount struct {
	Reason string
	Count  int64
}

// read returns the count of each reason.
func (r *refusals) read() []RefusalCount {
	list := make([]RefusalCount, len(refusalKinds))
	for i, kind := range refusalKinds {
		list[i] = RefusalCount{kind.reason, r.counts[i].Load()}
	}
	return list
}

// claimed returns the unverified identity in the peer's certificate.
func claimed(cs tls.ConnectionState) secret.PeerIdentity {
	if len(cs.PeerCertificates) == 0 {
		return secret.PeerIdentity{}
	}
	id, err := secret.CertificateIdentity(cs.PeerCertificates[0])
	if err != nil {
		return secret.PeerIdentity{}
	}
	return id
}

// claimError is a refusal with the identity that the certificate claimed.
type claimError struct {
	who secret.PeerIdentity
	err error
}

func (e *claimError) Error() string { return e.err.Error() }
func (e *claimError) Unwrap() error { return e.err }

// withClaims adds the claimed identity to verification errors. After a failed handshake, the connection's state has no
// certificates.
func withClaims(config *tls.Config) *tls.Config {
	verify := config.VerifyConnection
	if verify == nil {
		return config
	}
	config.VerifyConnection = func(cs tls.ConnectionState) error {
		if err := verify(cs); err != nil {
			return &claimError{who: claimed(cs), err: err}
		}
		return nil
	}
	return config
}

func whoClaims(err error) secret.PeerIdentity {
	if claim, ok := errors.AsType[*claimError](err); ok {
		return claim.who
	}
	return secret.PeerIdentity{}
}

// peerHandshakeError adds to err which side refused.
func peerHandshakeError(err error) error {
	var claim *claimError
	switch {
	case errors.As(err, &claim):
		return err
	case isRefusedByPeer(err):
		return fmt.Errorf("the peer refused this node: %w", err)
	}
	return fmt.Errorf("peer handshake: %w", err)
}
