package raftfsm

import "errors"

var (
	// ErrClosed means that the FSM was closed. A retry on this FSM does not help.
	ErrClosed = errors.New("state is closed")
	// ErrFailed means that the FSM applies nothing more, because of an earlier fatal error. The process should have ended.
	ErrFailed = errors.New("state has failed")
	// ErrSnapshot means that a snapshot is truncated, damaged, in an unknown format or from another cluster. The state is
	// unchanged.
	ErrSnapshot = errors.New("unusable snapshot")
)
