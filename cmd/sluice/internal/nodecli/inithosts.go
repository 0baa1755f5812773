package nodecli

import (
	"net/url"
	"strings"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/base/netname"
)

// normalizeURLs writes the hosts of --public-url and --upstream as clients send them. The check of the file reports invalid URLs.
func (c *InitCommand) normalizeURLs() error {
	if u, err := url.Parse(c.Upstream); err == nil {
		host := strings.TrimSuffix(u.Hostname(), ".") // the dot stays, because it turns off the resolver's search list
		c.Upstream = strings.Replace(c.Upstream, "//"+host, "//"+netname.NormalHost(host), 1)
	}
	if u, err := url.Parse(c.PublicURL); err == nil && u.Hostname() != "" {
		if listedHost(u.Hostname()) == "" {
			return shell.Usagef("--public-url: want a host name such as auth.example.com, or an IP address, not %q", u.Hostname())
		}
		c.PublicURL = strings.Replace(c.PublicURL, "//"+u.Hostname(), "//"+netname.NormalHost(u.Hostname()), 1)
	}
	return nil
}

// listedHost returns a typed host as api_hosts lists it, or "" if it is invalid.
func listedHost(host string) string {
	host, _, _ = strings.Cut(host, "%") // clients do not send the zone of an IPv6 address
	return netname.HTTPHost(netname.NormalHost(host))
}
