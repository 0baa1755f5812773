package node

import (
	"sluice/limiter"
	"sluice/node/cluster/problem"
	"sluice/node/secret"
)

// Sealer opens the cluster's secrets, for tests that forge what only a node can make.
func (n *Node) Sealer() *secret.Sealer { return n.sealer }

// Files are how many file descriptors the process may have, as the node found it, and how many it can come to need.
func (n *Node) Files() (limit, needed uint64) { return n.files.limit, n.files.needed }

// Problems returns what the node tells its peers.
func (n *Node) Problems() problem.List { return n.problems() }

// LimiterProblem returns what a node tells its peers about such a limiter.
func LimiterProblem(stats limiter.Stats, away bool) problem.Problem {
	p, _ := checkOpenLimiter(&stats, away, 1, true).problem()
	return p
}

// GossipProblem returns what a node tells its peers if it does not hear these.
func GossipProblem(silent []limiter.PeerStats, stranded bool) problem.Problem {
	p, _ := checkSilentPeers(silent, stranded).problem()
	return p
}
