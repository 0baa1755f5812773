package status

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/node/membership"
)

// otherClusters returns a cause for each cluster that serves beside this one after a recovery. It also stands for the members
// that belong to that cluster now.
func (v survey) otherClusters() (causes []cause) {
	for _, nodes := range v.others {
		id := nodes[0].ClusterID
		var addresses []string
		for _, n := range nodes {
			addresses = append(addresses, n.Address)
		}
		stop := "the one that your clients have used less"
		switch {
		case peer.Supersedes(id, v.ClusterID):
			stop = "usually that one, because it is the recovered one"
		case peer.Supersedes(v.ClusterID, id):
			stop = "usually this one, because it is the recovered one"
		}
		text := fmt.Sprintf("two clusters serve after a recovery: this one, %s, and %s at %s; neither gets the other's writes",
			v.ClusterID, id, strings.Join(addresses, ", "))
		v.report(wholeCluster, codeOtherCluster, text) // diagnose adds it only for a cause that explains nothing else
		gone := v.nodes(v.inOtherCluster)
		causes = append(causes, cause{
			text:     text,
			advice:   advice(`stop one of the two clusters, %s, and keep its data ("Two clusters serve" in docs/operate/runbook.md)`, stop),
			explains: func(s symptom) bool { return s.Is(codeOtherCluster) || v.followsAbsence(s, gone) },
		})
	}
	return causes
}

// separateNodes returns a cause for each node that a sole member lists, and that serves as another cluster.
func (v survey) separateNodes() (causes []cause) {
	for _, n := range v.separate {
		what := "a node of another cluster"
		if n.Twin {
			what = "a copy of this node"
		}
		causes = append(causes, cause{
			text: fmt.Sprintf("%s runs at %s, which this node lists in initial_members or join; each admits the whole limit, "+
				"and neither gets the other's writes", what, n.Address),
			advice: advice("if the two are meant to be one cluster, stop the one whose data you do not need, move its data directory aside, "+
				"and let it join; otherwise take %s out of this node's list", n.Address),
		})
	}
	return causes
}

// inOtherCluster reports whether a member refuses this node's calls because it has been recovered.
func (v survey) inOtherCluster(n *adminapi.NodeStatus) bool {
	var refused *peer.RefusedError
	return errors.As(v.seen[n.ID].Err, &refused) &&
		slices.ContainsFunc(slices.Concat(v.others...), func(o membership.OtherNode) bool { return o.ID == n.ID })
}
