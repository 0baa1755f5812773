package peer

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// recoveryMark joins a cluster's first id and what recoveries add: their number, and some randomness, since two recoveries of one
// cluster make two clusters.
const recoveryMark = "_r"

// SplitClusterID takes a cluster's id apart; of one that was never recovered, recoveries is 0.
func SplitClusterID(id string) (root string, recoveries int) {
	root, rest, ok := strings.Cut(id, recoveryMark)
	if !ok {
		return id, 0
	}
	number, _, _ := strings.Cut(rest, "_")
	recoveries, err := strconv.Atoi(number)
	if err != nil || recoveries < 1 {
		return id, 0
	}
	return root, recoveries
}

// RecoveredClusterID is the id of what comes after a cluster.
func RecoveredClusterID(id string) string {
	root, recoveries := SplitClusterID(id)
	var b [4]byte
	rand.Read(b[:])
	return fmt.Sprintf("%s%s%d_%s", root, recoveryMark, recoveries+1, hex.EncodeToString(b[:]))
}

// Supersedes reports whether a cluster came out of a recovery of another one, or of one that did.
func Supersedes(newer, older string) bool {
	rootNew, recoveriesNew := SplitClusterID(newer)
	rootOld, recoveriesOld := SplitClusterID(older)
	return rootNew == rootOld && recoveriesNew > recoveriesOld
}

// raftProto is the application protocol of Raft's connections within a cluster. From the first recovery on it names the cluster: Raft
// itself would take entries from a leader of the cluster as it was.
func raftProto(clusterID string) string {
	if _, recoveries := SplitClusterID(clusterID); recoveries > 0 {
		return protoRaft + "+" + clusterID
	}
	return protoRaft
}
