package raftfsm

import (
	"errors"
	"fmt"

	"sluice/raftfsm/state"
)

var (
	// ErrClosed means that the FSM was closed. A retry on this FSM does not help.
	ErrClosed = errors.New("state is closed")
	// ErrFailed means that the FSM applies nothing more, because of an earlier fatal error. The process should have ended.
	ErrFailed = errors.New("state has failed")
	// ErrSnapshot means that a snapshot is truncated, damaged, in an unknown format or from another cluster. The state is
	// unchanged.
	ErrSnapshot = errors.New("unusable snapshot")
)

// errReadClosed is ErrClosed for a read. A request that outlasts its node's shutdown then gets a 503. Its outcome is
// unknown, because it may have made a change before the read.
var errReadClosed = fmt.Errorf("%w: %w", ErrClosed, state.ErrUnknown)
