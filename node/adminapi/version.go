package adminapi

import (
	"fmt"
	"strings"

	"sluice/raftfsm/state"
)

// lastUnnumbered is the level of the last release that does not report its number.
const lastUnnumbered = state.Level4

// ReleaseOf returns the version to show for a node that reports this version and level. The releases 0.2.0 to 0.4.0 all report
// "0.1.0-dev", so only their levels tell them apart. A commit after the version is kept.
func ReleaseOf(version string, level uint64) string {
	if commit, ok := strings.CutPrefix(version, "0.1.0-dev"); ok && level >= state.Level2 && level <= lastUnnumbered {
		return fmt.Sprintf("0.%d.0%s", level, commit)
	}
	return version
}

// Release returns the version to show for the node. A node that is down reports no level, but it supports at least the cluster's.
// If several releases fit that level, the result is a range such as "0.3.0..0.4.0".
func (n *NodeStatus) Release(clusterLevel uint64) string {
	if n.Level != nil {
		return ReleaseOf(n.Version, *n.Level)
	}
	oldest, newest := ReleaseOf(n.Version, clusterLevel), ReleaseOf(n.Version, lastUnnumbered)
	if oldest == n.Version || oldest == newest {
		return oldest
	}
	return fmt.Sprintf("0.%d.0..%s", clusterLevel, newest)
}
