package config

import (
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"

	"sluice/node/base/finding"
	"sluice/node/base/netname"
	"sluice/node/secret"
)

// uncoveredHostFindings names each of Sluice's own hosts that gets no certificate, if the cluster orders its certificates.
func (c *Config) uncoveredHostFindings() (found []Finding) {
	domains := c.HTTP.ACME.Names()
	if len(domains) == 0 {
		return nil
	}
	file, _, noFile := secret.LoadCertificate(c.HTTP.TLSCert, c.HTTP.TLSKey)
	hosts := c.ownHosts()
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		inFile := noFile == nil && file.Leaf.VerifyHostname(host) == nil
		if !inFile && !slices.Contains(domains, host) {
			found = append(found, finding.New("http.acme.domains",
				fmt.Sprintf("no certificate covers %s (%s), so clients and links that use this host get a certificate error", host, hosts[host]),
				"add it to http.acme.domains, or use a name from that list"))
		}
	}
	return found
}

// ownHosts returns the hosts at which users reach Sluice itself, each with a setting that names it.
func (c *Config) ownHosts() map[string]string {
	hosts := map[string]string{}
	for _, host := range c.APIHosts {
		if strings.Contains(host, ".") && c.HTTP.ACME.DomainProblem(host) == "" {
			hosts[host] = "api_hosts"
		}
	}
	// `sluice init` lists the nodes too, but a public authority does not reach them by these names.
	for _, address := range slices.Concat(c.InitialMembers, c.Join, []string{c.Peer.Advertise}) {
		host, _, _ := net.SplitHostPort(netname.WithPort(address, c.Peer.Listen))
		delete(hosts, netname.NormalHost(host))
	}
	if u, err := url.Parse(c.PublicURL); err == nil && u.Host != "" {
		hosts[netname.NormalHost(u.Hostname())] = "public_url"
	}
	if c.Console.Public && c.Console.Host != "" {
		hosts[c.Console.Host] = "console.host"
	}
	return hosts
}
