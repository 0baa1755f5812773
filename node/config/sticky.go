package config

import (
	"cmp"
	"fmt"
	"slices"

	"sluice/node/base/finding"
	"sluice/node/config/routes"
)

// stickyFindings says what share of a sticky route's callers a changed list of upstreams moves.
func (c *Config) stickyFindings(next *Config) (found []Finding) {
	upstreamsOf := func(r routes.Entry) []string {
		return slices.DeleteFunc(append([]string{r.Upstream}, r.Upstreams...), func(url string) bool { return url == "" })
	}
	for i, r := range next.Routes {
		name := cmp.Or(r.Name, r.Path)
		at := slices.IndexFunc(c.Routes, func(old routes.Entry) bool { return cmp.Or(old.Name, old.Path) == name && old.Host == r.Host })
		if !r.Sticky || at < 0 || !c.Routes[at].Sticky {
			continue
		}
		// Each caller ranks all upstreams. It stays if its first choice among both lists is in both.
		before, after := upstreamsOf(c.Routes[at]), upstreamsOf(r)
		either := len(slices.Compact(slices.Sorted(slices.Values(slices.Concat(before, after)))))
		if kept := len(before) + len(after) - either; kept < either {
			found = append(found, finding.New(routes.Key(i)+".upstreams",
				fmt.Sprintf("About %d %% of the callers of the sticky route %s move to another upstream.", (100*(either-kept)+either/2)/either, name),
				"They lose what the previous one keeps for them, such as sessions."))
		}
	}
	return found
}
