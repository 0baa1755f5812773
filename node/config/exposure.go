package config

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"sluice/node/base/finding"
)

// This file names the valid settings that trust more than their author is likely to mean.

// ExposureFindings returns the warnings about the way in which requests reach a node with this configuration.
func ExposureFindings(c *Config) (found []Finding) {
	u, err := url.Parse(c.PublicURL)
	if err == nil && u.Scheme == "http" && !privateHost(u.Hostname()) {
		found = append(found, finding.New("public_url",
			"public_url begins with http://, so passwords, tokens and one-time links cross the network unencrypted",
			"set up HTTPS, and begin it with https:// (docs/operate/https.md)"))
	}
	if c.HTTP.passesTCP() && c.HTTP.ProxyProtocol == nil && len(c.TrustedProxies) > 0 {
		found = append(found, finding.New("http.proxy_protocol", "trusted_proxies has no effect, because http.acme is on and http.proxy_protocol is not set",
			"for a balancer that passes TCP on, set http.proxy_protocol = true; for a server that writes X-Forwarded-For itself, write false "+
				"(docs/operate/https.md#in-a-cluster)"))
	}
	if c.RoutesDefault == "allow" {
		found = append(found, finding.New("routes_default",
			`routes_default is "allow", so forward auth admits requests that match no route, even without a credential`,
			"remove the setting, and add a route for each path that should pass"))
	}
	return found
}

// privateDomains are the top-level names that the internet does not resolve.
var privateDomains = []string{"localhost", "local", "internal", "svc", "test", "arpa", "lan"}

// privateHost reports whether only a private network can reach a host.
func privateHost(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.IsPrivate() || !ip.IsGlobalUnicast()
	}
	labels := strings.Split(NormalDomain(host), ".")
	return len(labels) == 1 || slices.Contains(privateDomains, labels[len(labels)-1])
}
