package status

import (
	"cmp"
	"slices"

	"sluice/node/cluster/problem"
)

// addOutages adds one warning for each kind of outage that members report, before all other warnings. Scripts wait for a status
// without causes, so an outage is not one.
func (v survey) addOutages() {
	var first problem.List // of each code
	nodes := map[problem.Code][]string{}
	ofCluster := map[problem.Code]string{} // the warnings that name no node
	for _, n := range v.Nodes {
		for _, p := range v.seen[n.ID].found.Outages {
			if p.Code.OfCluster() {
				ofCluster[p.Code] = p.Text
			}
			if nodes[p.Code] == nil {
				first = append(first, p)
			}
			nodes[p.Code] = append(nodes[p.Code], nameOf(&n))
		}
	}
	var warnings []string
	v.Outages = []string{}
	for _, p := range first {
		names := nodes[p.Code]
		where := "on " + names[0]
		if len(names) > 1 {
			where += " (likewise on " + distinctNames(names[1:]) + ")"
		}
		warnings = append(warnings, cmp.Or(ofCluster[p.Code], where+", "+p.Text))
		v.Outages = append(v.Outages, string(p.Code))
	}
	v.Warnings = slices.Insert(v.Warnings, 0, warnings...) // unlike Concat, it keeps an empty list from becoming null
}
