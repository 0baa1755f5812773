package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// differingValues warns of nodes whose own configuration lets other requests pass than most nodes do.
func (v survey) differingValues() []string {
	live := v.differences("Compare `sluice settings show` on these nodes. Then correct their configuration, or give all the same values with `sluice settings apply`",
		// The live settings differ during every change.
		func(f findings) (string, map[string]string) { return f.SettingsDigest, f.SectionDigests })
	access := v.differences("Compare `sluice config show` on these nodes. Then correct their configuration, and restart them one by one",
		func(f findings) (string, map[string]string) { return "", f.AccessDigests })
	return append(live, access...)
}

// differences returns a warning for each group of nodes whose digests differ from the most common ones. digestsOf returns a node's
// digests by setting, and its group: only nodes of one group are compared. They must have the same release too, because a release may
// add fields to a section.
func (v survey) differences(cure string, digestsOf func(findings) (group string, digests map[string]string)) (warnings []string) {
	type subject struct{ release, group, section string }
	nodes := map[subject]map[string][]string{} // their names, by digest
	for _, n := range v.Nodes {
		group, digests := digestsOf(v.seen[n.ID].found)
		for section, digest := range digests {
			s := subject{n.Version, group, section}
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
		warnings = append(warnings, fmt.Sprintf("the values of %s on %s differ from those on %s, so a request's result depends on its node. %s",
			distinctNames(names), between.few, between.most, cure))
	}
	slices.Sort(warnings)
	return warnings
}
