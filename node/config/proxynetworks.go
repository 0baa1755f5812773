package config

import (
	"fmt"
	"net/netip"
	"slices"

	"sluice/node/base/finding"
	"sluice/node/base/netname"
	"sluice/node/config/routes"
)

// proxyNetworkFindings names the routes whose allowed_networks overlap trusted_proxies. Not every request shows that it comes from a proxy.
func (c *Config) proxyNetworkFindings() (found []Finding) {
	proxies, _ := netname.Prefixes(c.TrustedProxies) // validation reports a mistake
	// The widest entry comes first, because a node cannot recognize the proxies inside it.
	slices.SortStableFunc(proxies, func(a, b netip.Prefix) int { return hostBits(b) - hostBits(a) })
	for i, r := range routes.API(c.Routes) {
		at := slices.IndexFunc(proxies, func(proxy netip.Prefix) bool { return slices.ContainsFunc(r.AllowedNetworks, proxy.Overlaps) })
		if at < 0 {
			continue
		}
		risk := "A balancer there that names no client looks like your staff, and admits all its clients."
		if proxies[at].IsSingleIP() {
			risk = "That proxy's own address is refused, but a balancer beside it that trusted_proxies lacks can admit all its clients."
		}
		key := routes.Key(i) + ".allowed_networks"
		found = append(found, finding.New(key, fmt.Sprintf("%s overlaps %s in trusted_proxies. %s", key, proxies[at], risk),
			"Allow only networks without a proxy, and list each proxy by its address (docs/protect/routes.md#only-from-your-office)"))
	}
	return found
}

func hostBits(network netip.Prefix) int { return network.Addr().BitLen() - network.Bits() }
