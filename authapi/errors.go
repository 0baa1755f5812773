package authapi

import (
	"errors"

	"sluice/raftfsm/state"
)

var (
	// ErrUnavailable: the change did not happen and may be tried again (no leader, full queue). Answered 503.
	ErrUnavailable = state.ErrUnavailable
	// ErrUnknown: the change may or may not have happened. Answered 503; only a retry under the same request id is safe.
	ErrUnknown = state.ErrUnknown
	// ErrOverloaded: a bounded queue (password hashing) is full; nothing happened. Answered 503.
	ErrOverloaded = state.ErrOverloaded
	// ErrSecretsKey: this node's key for secrets at rest is not the one that the cluster's secrets are encrypted under.
	// Retrying does not help: the node needs the cluster's key.
	ErrSecretsKey = errors.New("the key for secrets at rest is not the cluster's")
)

// errSigningKeys: a rotation was asked for while too many keys still verify.
// It may be tried again when their last tokens have ended.
var errSigningKeys = errors.New("too many signing keys still verify")

// errDraining is the reason of /readyz while the node is being shut down.
var errDraining = errors.New("shutting down")
