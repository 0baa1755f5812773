package admin

import (
	"slices"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/problem"
)

func TestOutages_NameNodesOnlyForTheirOwnCallers(t *testing.T) {
	t.Parallel()
	v := survey{ClusterStatus: new(adminapi.ClusterStatus), seen: map[string]observed{}}
	add := func(name string, judgesCluster bool, codes ...problem.Code) {
		found := findings{JudgesCluster: judgesCluster}
		for _, code := range codes {
			found.Outages = append(found.Outages, problem.Problem{Code: code, Text: name + " sees " + string(code)})
		}
		v.Nodes, v.seen[name] = append(v.Nodes, adminapi.NodeStatus{ID: name, Name: name}), observed{found: found}
	}
	add("old", false, problem.Refused, problem.Limited)
	add("new", true, problem.Refused, problem.Unavailable)
	v.addOutages()
	want := []string{"new sees callers_refused", "on old, old sees callers_limited", "on new, new sees callers_unserved"}
	if !slices.Equal(v.Warnings, want) {
		t.Errorf("the warnings are %q, want %q", v.Warnings, want)
	}
}
