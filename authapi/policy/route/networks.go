package route

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"sluice/authapi/web"
)

// MaxNetworks bounds [Route.AllowedNetworks], because a request's address is compared with each entry.
const MaxNetworks = 1000

// Networks is [Route.AllowedNetworks], prepared. It is immutable. nil admits every address.
type Networks struct {
	Setting web.Setting // the list as it was configured
	Finding string      // of the [Barrier] that has the list, or ""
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
	both := *other
	both.also = n
	return &both
}
