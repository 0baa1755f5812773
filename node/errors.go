package node

import (
	"errors"
	"slices"

	"sluice/limiter"
	"sluice/node/cluster/consensus"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/membership"
	"sluice/node/secret"
	"sluice/raftfsm"
	"sluice/raftfsm/logstore"
	"sluice/raftfsm/state"
)

// Errors that end a node. Each is final for this process. [NeedsOperator] tells which ones the next start would give again.
var (
	// ErrOtherKey means that this node does not hold the key that the cluster's secrets at rest are sealed under.
	ErrOtherKey = state.ErrSecretsKey
)

// NeedsOperator reports whether a restart would fail with the same error until an operator changes the data directory, the
// secrets or the configuration. Other errors may be temporary, such as a port in use or a cluster that refuses the node for now.
func NeedsOperator(err error) bool {
	final := []error{
		datadir.ErrNotDataDir, consensus.ErrLogLost, membership.ErrFormationChanged, ErrOtherKey, membership.ErrRemoved, datadir.ErrLeft, membership.ErrTwin, ErrSuperseded, datadir.ErrRecovering, secret.ErrWeakSecret,
		membership.ErrOldPeer, raftfsm.ErrSchema, raftfsm.ErrDamaged, logstore.ErrCorrupt, datadir.ErrDamaged, limiter.ErrDamaged,
	}
	return slices.ContainsFunc(final, func(target error) bool { return errors.Is(err, target) }) || errors.As(err, new(*config.RefusedError))
}

// ErrSuperseded means that the cluster was recovered without this node, and that this node finds no leader of its own.
var ErrSuperseded = membership.ErrSuperseded

// ErrRejoin means that the node has finished leaving, which its last stop had begun under leave_on_stop. Open it again, and it joins.
var ErrRejoin = errors.New("this node has finished leaving the cluster: start it again, and it joins as a new node")

// errLeft is the cause with which a node ends after it left the cluster. It is not a failure.
var errLeft = errors.New("this node left the cluster")
