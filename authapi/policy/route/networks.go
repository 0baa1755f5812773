package route

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"sluice/authapi/web"
)

// MaxNetworks bounds [Route.AllowedNetworks], because a request's address is compared with each entry.
const MaxNetworks = 1000

// Networks is [Route.AllowedNetworks], prepared. It is immutable. nil admits every address.
type Networks struct {
	Setting web.Setting // the list as it was configured
	list    []netip.Prefix
	also    *Networks // of another reading of the path
}

func (r *CompiledRoute) newNetworks(list []netip.Prefix) (*Networks, error) {
	switch {
	case list == nil:
		return nil, nil
	case len(list) == 0, len(list) > MaxNetworks:
		return nil, fmt.Errorf("allowed_networks: want 1 to %d networks, not %d", MaxNetworks, len(list))
	case slices.ContainsFunc(list, func(p netip.Prefix) bool { return !p.IsValid() }):
		return nil, errors.New("allowed_networks: a network is not valid")
	}
	return &Networks{Setting: r.Setting("allowed_networks", list), list: slices.Clone(list)}, nil
}

// Excluding returns the first list that lacks an address, or nil if the address may pass. The zero address is in no list.
func (n *Networks) Excluding(addr netip.Addr) *Networks {
	for ; n != nil; n = n.also {
		if !slices.ContainsFunc(n.list, func(p netip.Prefix) bool { return p.Contains(addr) }) {
			return n
		}
	}
	return nil
}

// and returns the networks that admit only what both admit. other is the list of a single route.
func (n *Networks) and(other *Networks) *Networks {
	switch {
	case other == nil:
		return n
	case n == nil:
		return other
	}
	return &Networks{Setting: other.Setting, list: other.list, also: n}
}

// RestrictedAbove returns the nearest route with allowed networks from which r takes requests, or nil. It leaves out the routes that
// lose only by their host although their path is narrower: see [Matcher.Hiders].
func (m *Matcher) RestrictedAbove(r *CompiledRoute) *CompiledRoute {
	for _, above := range m.routes {
		if above.access.Networks == nil || !r.before(above) || above.narrower(&r.pattern) {
			continue
		}
		if HostCovers(above.host, []byte(r.host)) && above.sharesPath(r) {
			return above
		}
	}
	return nil
}

// sharesPath reports whether both routes cover some path. r decides whether the case matters.
func (r *CompiledRoute) sharesPath(other *CompiledRoute) bool {
	if (r.exact && other.depth > r.depth) || (other.exact && r.depth > other.depth) {
		return false
	}
	const anySegment = `\` // no route's path has it
	split := func(of *CompiledRoute) []string {
		parts := of.folded
		if r.caseSensitive {
			parts = of.parts
		}
		return strings.Split(strings.Join(parts, "/"+anySegment), "/")
	}
	own, others := split(r), split(other)
	shared := min(len(own), len(others))
	return slices.EqualFunc(own[:shared], others[:shared], func(a, b string) bool { return a == b || a == anySegment || b == anySegment })
}
