package state

import (
	"errors"
	"fmt"
)

// The errors of a change that got no result. The public API answers each of them with 503.
var (
	// ErrUnavailable means that the change did not happen: there is no leader, or a queue is full. A retry is safe.
	ErrUnavailable = errors.New("cluster unavailable")
	// ErrUnknown means that the change may or may not have happened. Only a retry under the same request id is safe.
	ErrUnknown = errors.New("outcome unknown")
	// ErrOverloaded means that a bounded queue, such as that of password hashing, is full. Nothing happened.
	ErrOverloaded = errors.New("overloaded")
)

// Unknown returns an ErrUnknown with the text of cause. It does not wrap cause, which may be the refusal of a later attempt: a caller
// that found that refusal would say that nothing has happened.
func Unknown(cause error) error {
	if errors.Is(cause, ErrUnknown) {
		return cause
	}
	return fmt.Errorf("%w: %w", ErrUnknown, errors.New(cause.Error()))
}

// ErrSecretsKey means that this node's key for secrets at rest is not the one that the cluster's secrets are encrypted under.
// Retrying does not help: the node needs the cluster's key.
var ErrSecretsKey = errors.New("the key for secrets at rest is not the cluster's")
