package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// differingValues warns of nodes whose own configuration gives them other routes or limits than most nodes have. It compares only nodes
// with the same release and the same live settings. Others differ during every upgrade or change.
func (v survey) differingValues() (warnings []string) {
	type subject struct{ release, settings, section string }
	nodes := map[subject]map[string][]string{} // their names, by digest
	for _, n := range v.Nodes {
		found := v.seen[n.ID].found
		for section, digest := range found.SectionDigests {
			s := subject{n.Version, found.SettingsDigest, section}
			if nodes[s] == nil {
				nodes[s] = map[string][]string{}
			}
			nodes[s][digest] = append(nodes[s][digest], nameOf(&n))
		}
	}
	type split struct{ few, most string }
	sections := map[split][]string{}
	for s, byDigest := range nodes {
		groups := slices.SortedFunc(maps.Values(byDigest), func(a, b []string) int {
			return cmp.Or(cmp.Compare(len(b), len(a)), strings.Compare(slices.Min(a), slices.Min(b)))
		})
		if len(groups) > 1 {
			between := split{distinctNames(slices.Concat(groups[1:]...)), distinctNames(groups[0])}
			sections[between] = append(sections[between], s.section)
		}
	}
	for between, names := range sections {
		warnings = append(warnings, fmt.Sprintf("the values of %s on %s differ from those on %s, so a request's result depends on its node. "+
			"Compare `sluice settings show` on these nodes. Then correct their configuration, or give all the same values with `sluice settings apply`",
			distinctNames(names), between.few, between.most))
	}
	slices.Sort(warnings)
	return warnings
}
