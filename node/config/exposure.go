package config

import (
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/node/internal/finding"
	"sluice/node/issuers"
	"sluice/node/logging"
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

// editableClaims are the objects that users write themselves at Auth0, Supabase and Clerk.
var editableClaims = []string{"user_metadata", "unsafe_metadata"}

// tokenFindings names the audiences and claims of issuers that prove nothing about a caller.
func (c *Config) tokenFindings() (found []Finding) {
	for i, e := range c.Auth.Issuers {
		for _, audience := range e.Audience {
			if others := c.othersWithAudience(&e, audience); others != "" {
				key := issuerKey(i) + ".audience"
				found = append(found, finding.New(key, fmt.Sprintf("%s: %s is also the audience of %s", key, logging.Quote(audience), others),
					"give your API its own audience at the issuer"))
			}
		}
		trusted := []string{e.Claims.User, e.Claims.Machine, e.Claims.Audience, e.Claims.Organization, e.Claims.Plan, e.Claims.Owner}
		for _, claim := range slices.Concat(trusted, e.Claims.Scopes, c.requiredClaims(&e)) {
			if slices.ContainsFunc(editableClaims, func(name string) bool { return strings.Contains(claim, name) }) {
				found = append(found, finding.New(issuerKey(i),
					fmt.Sprintf("%s relies on the claim %s, which users can edit", issuerKey(i), logging.Quote(claim)),
					"use one that only you can set, such as app_metadata"))
			}
		}
	}
	return found
}

// requiredClaims returns the sorted names of the claims that an issuer's entry or a rule requires of its tokens.
func (c *Config) requiredClaims(e *issuers.Entry) []string {
	names := slices.Collect(maps.Keys(e.Require))
	for _, r := range c.Routes {
		for _, rule := range r.Rules {
			for _, table := range rule.RequireTables() {
				if slices.Contains(table[route.ClaimIssuer], e.Issuer) {
					names = slices.AppendSeq(names, maps.Keys(table))
				}
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// othersWithAudience names the tokens that have this audience although they are not meant for the API, or returns "".
func (c *Config) othersWithAudience(e *issuers.Entry, audience string) string {
	otherClaim := e.Claims.Audience != "" && e.Claims.Audience != "aud"
	if otherClaim || len(e.Require) > 0 {
		return ""
	}
	if audience == "account" && strings.Contains(e.Issuer, "/realms/") {
		return "nearly every token of a Keycloak realm"
	}
	for _, p := range c.OAuth.Enabled() {
		if p.Issuer == e.Issuer && p.ClientID == audience {
			return "the ID tokens of " + p.Key
		}
	}
	return ""
}
