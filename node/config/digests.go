package config

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net"
	"slices"
	"strings"

	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
)

// Backups keep these digests. If a release lists the same values in another way, a restore of an older backup names a false difference.
// So list a new field only if it is set.

// LiveDigests returns a digest of each live section's values, by which nodes of one release compare them. It leaves out where
// files are, because each node may have its own directory, and the order of entries that have names.
func (c *Config) LiveDigests() map[string]string {
	common, sections := c.forSettings(), liveKeys()
	common.eachPath(func(key string, path *string) {
		if *path != "" && inSections(key, sections) {
			*path = "file"
		}
	})
	values, digests := common.liveValues(), map[string]string{}
	for _, section := range sections {
		var lines []string
		for _, v := range values {
			if v.Key == selfServiceKey && v.Text == "[]" {
				v.Text += " (by the edition)" // as in the backups of 0.15.0
			}
			if inSections(v.Key, []string{section}) {
				lines = append(lines, v.Key+" = "+v.Text)
			}
		}
		digests[section] = digestOf(lines)
	}
	return digests
}

// accessKeys are the settings and tables that decide who passes, or as whom, and that cannot change live. TestDigests_CoverEverySetting
// lists all other settings.
var accessKeys = []string{
	"public_url", "api_hosts", "trusted_proxies", "nat64_prefixes", "forwarded_header", "routes_default", "on_failure",
	"restrict_local_operators", "http.proxy_protocol", "http.max_header_bytes", "cors.origins", "cors.forward_preflights",
	"console.public", "console.host", "limits.on_isolation", "identity_headers", "oauth.google", "oauth.github", "oauth.providers",
	"auth.token_ttl", "auth.refresh_ttl", "auth.max_session_age", "auth.refresh_reuse_grace", "auth.max_staleness", "auth.on_stale",
	"auth.max_sessions", "auth.invitations", "auth.passwords", "auth.require_second_factor", "auth.require_verified_email",
	"auth.cookie_sessions", "auth.key_prefix", "auth.on_leaked_key", "auth.forwarded_metadata", "auth.imported_key_prefixes",
	"auth.introspectors",
}

// AccessDigests is [Config.LiveDigests] for the settings that decide who passes, and that only a node's own configuration can set.
// No digest depends on a secret.
func AccessDigests(c *Config) map[string]string {
	common, digests := c.normalAccess(), map[string]string{}
	for _, section := range accessKeys {
		var lines []string
		for key, value := range tomlfile.Leaves(common, section) {
			lines = append(lines, key+" = "+value)
		}
		digests[section] = digestOf(lines)
	}
	return digests
}

// normalAccess returns a copy in which accessKeys have one spelling for each meaning, and nothing that belongs to one machine.
func (c *Config) normalAccess() Config {
	n := c.forSettings()
	if len(n.HTTP.ACME.Names()) == 0 {
		n.HTTP.ProxyProtocol = new(n.HTTP.speaksProxyProtocol())
	}
	n.OnFailure = cmp.Or(n.OnFailure, "refuse")
	n.TrustedProxies, n.NAT64Prefixes = normalPrefixes(n.TrustedProxies), normalPrefixes(n.NAT64Prefixes)
	if len(n.APIHosts) > 0 {
		// Each node may list its own address. The placeholder keeps a list of addresses apart from the empty one, which means all hosts.
		isAddress := func(host string) bool { return net.ParseIP(strings.Trim(host, "[]")) != nil }
		n.APIHosts = append(slices.DeleteFunc(netname.HTTPHosts(n.APIHosts), isAddress), "[addresses]")
	}
	for _, set := range []*[]string{
		&n.TrustedProxies, &n.NAT64Prefixes, &n.APIHosts, &n.CORS.Origins, &n.Auth.ForwardedMetadata, &n.Auth.ImportedKeyPrefixes, &n.Auth.Introspectors,
	} {
		*set = slices.Compact(slices.Sorted(slices.Values(*set)))
	}
	for _, p := range n.OAuth.All() {
		p.ClientSecret, p.ClientSecretFile, p.CAFile = "", "", ""
		p.Put()
	}
	return n
}

// normalPrefixes writes each address or network of a valid list as a prefix.
func normalPrefixes(texts []string) (normal []string) {
	prefixes, _ := netname.Prefixes(texts)
	for _, prefix := range prefixes {
		normal = append(normal, prefix.Masked().String())
	}
	return normal
}

// digestOf returns a digest that does not depend on the order of the lines.
func digestOf(lines []string) string {
	slices.Sort(lines)
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Join(lines, "\n"))))
}
