package status

import (
	"slices"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/cluster/problem"
)

func TestOutages_NameNodesOnlyForTheirOwnCallers(t *testing.T) {
	t.Parallel()
	v := survey{ClusterStatus: new(adminapi.ClusterStatus), seen: map[string]observed{}}
	add := func(name string, codes ...problem.Code) {
		var found findings
		for _, code := range codes {
			found.Outages = append(found.Outages, problem.Problem{Code: code, Text: name + " sees " + string(code)})
		}
		v.Nodes, v.seen[name] = append(v.Nodes, adminapi.NodeStatus{ID: name, Name: name}), observed{found: found}
	}
	add("a", problem.Refused, problem.Unavailable)
	add("b", problem.Refused, problem.Unavailable, problem.Limited)
	v.addOutages()
	want := []string{"b sees callers_refused", "on a (likewise on b), a sees callers_unserved", "b sees callers_limited"}
	if !slices.Equal(v.Warnings, want) {
		t.Errorf("the warnings are %q, want %q", v.Warnings, want)
	}
}
