package config

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
	"sluice/node/report/webhook"
	"sluice/node/secret"
	"sluice/raftfsm/backupfile"
)

// RestrictsLocalOperators reports whether restrict_local_operators is in force. Only Linux tells who has opened a TCP connection.
func RestrictsLocalOperators(c *Config) bool {
	return c.RestrictLocalOperators && runtime.GOOS == "linux"
}

// operatorFindings warns if every user of the machine is an operator.
func (c *Config) operatorFindings() []Finding {
	host, _, err := net.SplitHostPort(c.Admin.Listen)
	onLoopback := err == nil && (host == "" || netname.Loopback(host) || net.ParseIP(host).IsUnspecified())
	if !onLoopback || c.Admin.LocalRole != "operate" || c.Admin.ClientCA != "" || RestrictsLocalOperators(c) {
		return nil
	}
	cure := "write restrict_local_operators = true at the top of the file"
	if runtime.GOOS != "linux" {
		cure = "set admin.listen to a Unix socket, because restrict_local_operators works only on Linux"
	}
	return []Finding{finding.New("restrict_local_operators", "every user of this machine can take over any account at "+c.Admin.Listen, cure)}
}

// This part names the valid settings that trust more than their author is likely to mean.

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

// pastedKeyFindings names each key in a jwks that verifies no token.
func (c *Config) pastedKeyFindings() (found []Finding) {
	for i, e := range c.Auth.Issuers {
		key := issuerKey(i) + ".jwks"
		for _, k := range issuer.UnusableKeys(string(e.JWKS)) {
			found = append(found, Finding{
				Setting: key, Refused: true, Subject: e.Issuer + " " + k.ID,
				Cause: fmt.Sprintf("%s: %s of the issuer %s cannot be used, so its tokens get a 401: %s.", key, k.Name, logging.Quote(e.Issuer), k.Flaw),
				Cure:  "Paste the key again, or remove it",
			})
		}
	}
	return found
}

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

// secretFileFindings names the files with secrets that every user of the machine can read.
func (c *Config) secretFileFindings() (found []Finding) {
	files := map[string]string{
		"secrets.cluster_file": c.Secrets.ClusterFile, "secrets.key_file": c.Secrets.KeyFile, "secrets.previous_key_file": c.Secrets.PreviousKeyFile,
		"admin.token_file": c.Admin.TokenFile, "admin.read_token_file": c.Admin.ReadTokenFile, "grpc.token_file": c.GRPC.TokenFile,
		"http.tls_key": c.HTTP.TLSKey, "admin.tls_key": c.Admin.TLSKey, "grpc.tls_key": c.GRPC.TLSKey, "peer.tls_key": c.Peer.TLSKey,
		"tracing.headers_file": c.Tracing.HeadersFile, "secrets.previous_cluster_file": c.Secrets.PreviousClusterFile,
		"mail.password_file": c.Mail.PasswordFile,
	}
	if key, err := backupfile.ReadKeyFile(c.Backup.KeyFile); err == nil && len(key.Identities) > 0 {
		files["backup.key_file"] = c.Backup.KeyFile
	}
	for i, e := range c.Webhooks {
		files[webhook.Key(i)+".secret_file"] = e.SecretFile
	}
	for i, token := range c.Admin.Tokens {
		files[fmt.Sprintf("admin.tokens[%d].file", i)] = token.File
	}
	values := map[string]tomlfile.Secret{
		"secrets.cluster": c.Secrets.Cluster, "secrets.key": c.Secrets.Key, "secrets.previous_key": c.Secrets.PreviousKey,
		"admin.token": c.Admin.Token, "admin.read_token": c.Admin.ReadToken, "grpc.token": c.GRPC.Token,
		"secrets.previous_cluster": c.Secrets.PreviousCluster,
	}
	for _, p := range c.OAuth.All() {
		files[p.Key+".client_secret_file"], values[p.Key+".client_secret"] = p.ClientSecretFile, p.ClientSecret
	}
	for i, e := range c.Auth.Issuers {
		files[issuerKey(i)+".introspection.client_secret_file"] = e.Introspection.ClientSecretFile
		files[issuerKey(i)+".jwks_token_file"] = e.JWKSTokenFile
	}
	for i := range c.Routes {
		files[routes.Key(i)+".upstream_headers"] = c.Routes[i].UpstreamHeaders
	}
	for key, value := range values {
		if p, ok := c.origins.At(key); ok && value != "" && !p.Environment {
			files[key] = p.Source
		}
	}
	said := map[string]bool{}
	for _, key := range slices.Sorted(maps.Keys(files)) {
		if path := files[key]; path != "" && !said[path] && openToAll(path) {
			said[path] = true
			found = append(found, finding.New(key, key+": every user of this machine can read "+path, "`chmod o= "+path+"`"))
		}
	}
	return found
}

// openToAll reports whether every user of the machine can read a file. Secrets that an orchestrator mounts are exempt, because a
// container has no other users.
func openToAll(path string) bool {
	path, err := filepath.EvalSymlinks(path)
	if err != nil || strings.HasPrefix(path, "/run/secrets/") || strings.Contains(path, "/..") { // of Docker, and of Kubernetes
		return false
	}
	for need := fs.FileMode(0o004); ; need = 0o001 {
		info, err := os.Stat(path)
		if err != nil || info.Mode()&need == 0 {
			return false
		}
		if path == filepath.Dir(path) {
			return true
		}
		path = filepath.Dir(path)
	}
}

// This part checks scopes.self_service.

const selfServiceKey = "scopes.self_service"

// selfService checks only the form of the scopes. Which resources exist depends on other sections, which may change on their own.
func (v *validator) selfService() {
	list := v.c.Scopes.SelfService
	for i, scope := range list {
		key := fmt.Sprintf("%s[%d]", selfServiceKey, i)
		switch {
		case !policy.WellFormedScope(scope):
			v.fail(key, `want a scope as in "notes:read" or "notes:*", not %s`, logging.Quote(scope))
		case slices.Index(list, scope) < i:
			v.fail(key, "%s is in the list twice", scope)
		}
	}
}

// selfServiceFindings names listed scopes that nobody can be given.
func (c *Config) selfServiceFindings() (found []Finding) {
	scopes := c.catalog()
	for i, scope := range c.Scopes.SelfService {
		if !scopes.ValidScope(scope) || scopes.ForeignScope(scope) {
			resource, _, _ := strings.Cut(scope, ":")
			found = append(found, finding.New(fmt.Sprintf("%s[%d]", selfServiceKey, i),
				fmt.Sprintf("%s has %s, but Sluice knows no such resource of your application%s", selfServiceKey, scope, tomlfile.Suggest(resource, c.resources())),
				"correct the scope, or add "+resource+" to scopes.resources"))
		}
	}
	return found
}

// siteFindings lists the hosts with unequal routes. That is no error, because the settings cannot tell whether the proxies name their sites.
func (c *Config) siteFindings() []Finding {
	set, err := c.Compile()
	if err != nil {
		return nil // Validate reports it
	}
	set.CompareSites(!c.CORS.ForwardPreflights)
	unequal := set.Sites().Inequalities()
	mayBeAsked := len(c.TrustedProxies) > 0 || c.GRPC.Listen != "" ||
		slices.ContainsFunc(unequal, func(u route.Inequality) bool { return u.Route.Upstreams == nil })
	if unequal == nil || !mayBeAsked {
		return nil
	}
	const otherHosts = "all other hosts"
	var hosts []string
	for _, u := range unequal {
		hosts = append(hosts, u.Hosts[:]...)
	}
	hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))
	cure := "For each site of such a proxy, " + route.SiteCure + ". Write $host there only if your application tells hosts apart. An alias needs equal routes."
	if hosts[0] == "" {
		hosts = append(hosts[1:], otherHosts)
		var hostless []string
		for _, r := range routes.API(c.Routes) {
			if r.Host == "" {
				hostless = append(hostless, cmp.Or(r.Name, r.PathPrefix))
			}
		}
		cure += " If a route without a host (" + sortedList(hostless) + ") belongs to a site, give it that host, or that site's checks get a 403. " +
			"For a health check by address, copy its route for the site's host."
	}
	first, names := unequal[0], strings.Join(hosts, ", ")
	return []Finding{{
		Setting: routes.Key(first.Route.Index),
		Cause: "These hosts have unequal routes: " + names + ". For example, " + first.Path + " differs between " + cmp.Or(first.Hosts[0], otherHosts) +
			" and " + cmp.Or(first.Hosts[1], otherHosts) + ". A forward-auth check about such a path gets a 403, unless its proxy names a site that has a route.",
		Cure:    cure + " See docs/protect/proxies.md#several-hosts.",
		Subject: "sites " + names,
	}}
}
