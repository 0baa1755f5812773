package peer

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// recoveryMark separates a cluster's original id from the number of recoveries and a random suffix. The suffix is needed
// because two recoveries of one cluster make two clusters.
const recoveryMark = "_r"

// SplitClusterID returns a cluster's original id and the number of its recoveries.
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

// RecoveredClusterID returns a new id for the cluster that a recovery makes from the cluster id.
func RecoveredClusterID(id string) string {
	root, recoveries := SplitClusterID(id)
	var b [4]byte
	rand.Read(b[:])
	return fmt.Sprintf("%s%s%d_%s", root, recoveryMark, recoveries+1, hex.EncodeToString(b[:]))
}

// Recovered reports whether a recovery has made the cluster with this id.
func Recovered(id string) bool {
	_, recoveries := SplitClusterID(id)
	return recoveries > 0
}

// Related reports whether two clusters differ and have the same original id.
func Related(a, b string) bool {
	rootA, _ := SplitClusterID(a)
	rootB, _ := SplitClusterID(b)
	return a != b && rootA == rootB
}

// Supersedes reports whether newer has the same original id as older, and more recoveries.
func Supersedes(newer, older string) bool {
	rootNew, recoveriesNew := SplitClusterID(newer)
	rootOld, recoveriesOld := SplitClusterID(older)
	return rootNew == rootOld && recoveriesNew > recoveriesOld
}

// raftProto returns the ALPN protocol of a cluster's Raft connections. After a recovery it includes the cluster's id, because
// Raft would accept entries from a leader of the old cluster. A cluster that was never recovered uses the plain name, which
// older versions expect.
func raftProto(clusterID string) string {
	if Recovered(clusterID) {
		return protoRaft + "+" + clusterID
	}
	return protoRaft
}
