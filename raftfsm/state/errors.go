package state

import "errors"

// The errors of a change that got no result. The public API answers each of them with 503.
var (
	// ErrUnavailable means that the change did not happen: there is no leader, or a queue is full. A retry is safe.
	ErrUnavailable = errors.New("cluster unavailable")
	// ErrUnknown means that the change may or may not have happened. Only a retry under the same request id is safe.
	ErrUnknown = errors.New("outcome unknown")
	// ErrOverloaded means that a bounded queue, such as that of password hashing, is full. Nothing happened.
	ErrOverloaded = errors.New("overloaded")
)
