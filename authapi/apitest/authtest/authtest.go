// Package authtest has the test doubles for package authapi and its users.
//
// Start with [NewCluster]. A [Cluster] is one node that is its own leader. It runs the real rules and reads over a store in memory
// (package recordtest), so it accepts, refuses and returns what a node would. Only Raft is missing: hooks such as
// [Cluster.SetOnPropose] and [Cluster.SetUnavailable] simulate its failures. Unlike a leader, it also accepts commands above its level.
//
// [Sealer] and [Clock] keep the contracts of authapi's other interfaces in the simplest way.
// [SlowAttack] and [ReadSmuggling] supply badly behaved clients, and package idp is an identity provider.
//
// No other part of authapi may import raftfsm/rules or raftfsm/record: handlers know only raftfsm/state.
package authtest

import "sluice/authapi/replica"

// HealthCheck is one line of what [Cluster.Health] returns.
type HealthCheck = replica.HealthCheck

var (
	_ replica.State   = (*Cluster)(nil)
	_ replica.Cluster = (*Cluster)(nil)
)
