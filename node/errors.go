package node

import (
	"errors"

	"sluice/authapi"
	"sluice/raftfsm"
	"sluice/raftfsm/logstore"
)

// Errors that end a node. Each is final for this process. [NeedsOperator] tells which ones the next start would give again.
var (
	// ErrOtherKey means that this node does not hold the key that the cluster's secrets at rest are sealed under.
	ErrOtherKey = authapi.ErrSecretsKey
)

// NeedsOperator reports whether a node ended with an error that no later start gets over by itself: its data directory or its secrets
// have to be changed first. Other errors may pass, such as a port in use, or a cluster that refuses the node for now.
func NeedsOperator(err error) bool {
	for _, final := range []error{ErrNotDataDir, ErrLogLost, ErrFormationChanged, ErrOtherKey, ErrRemoved, ErrLeft, ErrTwin, ErrSuperseded, ErrRecovering, ErrWeakSecret, raftfsm.ErrDamaged, logstore.ErrCorrupt} {
		if errors.Is(err, final) {
			return true
		}
	}
	return false
}

// ErrSuperseded means that the cluster was recovered without this node, and this data directory is of before.
var ErrSuperseded = errors.New("the cluster was recovered without this node")

// errLeft is the cause of a node's end after it left: no failure.
var errLeft = errors.New("this node left the cluster")
