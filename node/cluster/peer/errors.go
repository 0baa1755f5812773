package peer

import (
	"context"
	"errors"
	"net"

	"sluice/raftfsm/state"
)

// Errors between nodes.
var (
	// errOtherSecret: the peer's certificate was not made under this cluster's secret.
	errOtherSecret = errors.New("the peer does not hold this cluster's secret")
	// ErrOtherCluster means that the peer belongs to a cluster with a different name or id.
	ErrOtherCluster = errors.New("the peer belongs to another cluster")
	// ErrOtherNode means that a different node than the expected one answers at the address.
	ErrOtherNode = errors.New("another node answers at the address")
	// errOtherAuthority: no trusted authority has signed the peer's certificate.
	errOtherAuthority = errors.New("the peer's certificate is from an authority that this node does not trust")
	// errCertificateEnded: the peer's certificate has expired or is not valid yet.
	errCertificateEnded = errors.New("the peer's certificate is not valid at this time")
	// errNoPeerCertificate: the peer presents no certificate.
	errNoPeerCertificate = errors.New("the peer shows no certificate")
	// errCrowded: the peer has reached MaxConnsPerPeer.
	errCrowded = errors.New("too many connections of one peer")
	// errNoProtocol: the peer negotiated no application protocol.
	errNoProtocol = errors.New("the peer chose no protocol")
	// ErrNotLeader means that the asked node does not lead. Nothing happened.
	ErrNotLeader = errors.New("not the leader")
	// errFenced: this node is fenced, and sends nothing through Raft.
	errFenced = errors.New("this node is fenced")
	// ErrNotSent means that the call never left this node.
	ErrNotSent = errors.New("call not sent")
	// ErrNoSuchCall means that the peer's version does not know the call. Nothing happened.
	ErrNoSuchCall = errors.New("the node's version does not know the call")
	// ErrNoAddress means that no address of the node is known.
	ErrNoAddress = errors.New("no address known")
)

// ErrOlderCluster means that the peer still has the cluster's id from before a recovery.
var ErrOlderCluster = errors.New(`it belongs to the cluster as it was before its recovery: keep its data, and see "Two clusters serve" in docs/operate/runbook.md`)

// RefusedError means that the peer understood a call and refused it. Nothing happened, and a retry will not help.
type RefusedError struct{ Reason string }

// Error returns the reason with a prefix.
func (e *RefusedError) Error() string { return "refused by the peer: " + e.Reason }

// LeaderHint is ErrNotLeader with the leader that the asked node knows of.
type LeaderHint struct{ LeaderID string }

// Error names the node that may lead.
func (e *LeaderHint) Error() string { return "not the leader, which may be " + e.LeaderID }

// Is reports whether target is ErrNotLeader.
func (e *LeaderHint) Is(target error) bool { return target == ErrNotLeader }

// NotYetError is a state.ErrUnavailable with its reason.
type NotYetError struct{ Reason string }

// Error returns the reason.
func (e *NotYetError) Error() string { return e.Reason }

// Is reports whether target is state.ErrUnavailable.
func (e *NotYetError) Is(target error) bool { return target == state.ErrUnavailable }

// RootCause returns the innermost meaningful error, for a message of one line.
func RootCause(err error) error {
	for _, plain := range []error{errOtherSecret, errOtherAuthority, errCertificateEnded, ErrOtherCluster, ErrOtherNode, context.DeadlineExceeded} {
		if errors.Is(err, plain) {
			return plain
		}
	}
	for {
		switch e := err.(type) { //nolint:errorlint // this is the unwrapping itself
		case *net.DNSError:
			return errors.New(e.Err) // without the server that was asked
		case interface{ Unwrap() error }:
			if inner := e.Unwrap(); inner != nil {
				err = inner
				continue
			}
		case interface{ Unwrap() []error }:
			if inner := e.Unwrap(); len(inner) > 0 {
				err = inner[len(inner)-1]
				continue
			}
		}
		return err
	}
}
