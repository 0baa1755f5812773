package config

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"sluice/authapi/policy/route"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
)

// shownLimits are written even if they are the defaults, because most edits are about them.
var shownLimits = []string{"limits.anonymous", "limits.api_key", "limits.user", "limits.documents"}

// defaultRemark begins a comment about a setting that nothing sets. As a setting, it would override later changes of the nodes' files.
const defaultRemark = "# In force by default: "

var defaultRemarks = regexp.MustCompile(`(?m)^` + defaultRemark + `.*\n?`)

// Document returns all live settings in force as a document that can be edited and applied. applied is the text that s was made from.
// It comes first, with its comments, and the sections from the node's own configuration follow.
func (s *LiveSettings) Document(applied string) string {
	w, sections := s.writer()
	own := slices.DeleteFunc(slices.Clone(sections), func(key string) bool { return slices.Contains(s.Sections, key) })
	text := strings.TrimSpace(defaultRemarks.ReplaceAllString(applied, "")) + "\n" + w.Document(own)
	if _, _, problem := tomlfile.Parse("", []byte(text)); problem != nil { // TOML cannot open a table of the applied text again
		text = w.Document(sections)
	}
	var remarks strings.Builder
	for _, v := range s.Config.liveValues() {
		if v.Text != "[]" && !inSections(v.Key, sections) {
			fmt.Fprintf(&remarks, "%s%s = %s\n", defaultRemark, v.Key, v.Text)
		}
	}
	return strings.TrimSpace(text+"\n"+remarks.String()) + "\n"
}

// writer chooses the settings to write, and returns their sections. It begins with those that were set. Some defaults depend on other
// settings, as a plan's window does. So it reads the result back, and adds the settings that differ until none does.
func (s *LiveSettings) writer() (w tomlfile.Writer, sections []string) {
	w = tomlfile.Writer{Root: s.Config, Keys: map[string]bool{}, Origins: s.Config.origins}
	for _, key := range shownLimits {
		w.Keys[key+".limit"], w.Keys[key+".window"] = true, true
	}
	sections = slices.Concat(shownLimits, s.Sections)
	choose := func(needed func(key, value string) bool) (more bool) {
		for _, section := range liveKeys() {
			for key, value := range tomlfile.Leaves(s.Config, section) {
				if !w.Keys[key] && needed(key, value) {
					w.Keys[key], more = true, true
					sections = append(sections, section)
				}
			}
		}
		sections = slices.DeleteFunc(liveKeys(), func(key string) bool { return !slices.Contains(sections, key) })
		return more
	}
	choose(func(key, _ string) bool { return s.Config.explicit(key) })
	for {
		read := liveLeaves(w.Document(sections))
		if !choose(func(key, value string) bool { return read[key] != value }) {
			return w, sections
		}
	}
}

// liveLeaves returns the live settings of a configuration that consists of text alone.
func liveLeaves(text string) map[string]string {
	c := Default()
	c.origins = tomlfile.NewOrigins("")
	c.decode("", []byte(text)) // a setting with a problem is missing from the result
	routes.Inherit(c.Routes, c.origins)
	c.fillEntries()
	leaves := map[string]string{}
	for _, section := range liveKeys() {
		maps.Copy(leaves, tomlfile.Leaves(c, section))
	}
	return leaves
}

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

// Show writes the configuration as TOML, secrets masked. What it writes can be read again except for the secrets that were set as
// values.
func (c Config) Show(w io.Writer) error {
	// go-toml writes a text type as its bytes, whatever its MarshalText says.
	for _, hidden := range []*tomlfile.Secret{&c.Secrets.Cluster, &c.Secrets.PreviousCluster, &c.Secrets.Key, &c.Secrets.PreviousKey, &c.Admin.Token, &c.Admin.ReadToken, &c.GRPC.Token} {
		*hidden = tomlfile.Secret(hidden.String())
	}
	c.OAuth.Providers = maps.Clone(c.OAuth.Providers) // the caller's keep their secrets
	for _, p := range c.OAuth.All() {
		p.ClientSecret = tomlfile.Secret(p.ClientSecret.String())
		p.Put()
	}
	c.Mail.URL = c.Mail.shownURL()
	c.Webhooks = slices.Clone(c.Webhooks)
	for i, e := range c.Webhooks {
		if shown := e.ShownURL(); shown != e.URL {
			c.Webhooks[i].URL = shown + "?" + tomlfile.Secret(e.URL).String()
		}
	}
	for _, s := range c.impliedSettings() {
		if c.OnFailure == "refuse" && *s.value == s.serve {
			c.OnFailure = "" // an explicit "refuse" would conflict
		}
	}
	c.Routes = routes.WithPlaces(c.Routes) // an empty list would be read as no place
	var document any = c
	if slices.ContainsFunc(routes.API(c.Routes), func(r route.Route) bool { return r.Parent != "" || r.IncludeUsageByPath }) {
		document = struct {
			Routes []any `toml:"routes"` // the encoder takes the first field of a name
			Config
		}{routes.Tables(c.Routes), c}
	}
	encoder := toml.NewEncoder(w)
	encoder.SetIndentTables(false)
	if err := encoder.Encode(document); err != nil {
		return fmt.Errorf("encode configuration: %w", err)
	}
	return nil
}

// Equal reports whether two configurations have the same values, regardless of where they were set.
func (c Config) Equal(other Config) bool {
	c.origins, other.origins = nil, nil
	return reflect.DeepEqual(c, other)
}

// Differences returns the sorted keys, such as "http.listen", whose values differ between the configurations.
func (c Config) Differences(other Config) []string {
	var names []string
	var walk func(a, b reflect.Value, key string)
	walk = func(a, b reflect.Value, key string) {
		for i := range a.NumField() {
			field := a.Type().Field(i)
			tag, ok := field.Tag.Lookup("toml")
			switch {
			case field.Anonymous:
				walk(a.Field(i), b.Field(i), key)
			case !ok:
			case field.Type.Kind() == reflect.Struct:
				walk(a.Field(i), b.Field(i), tomlfile.Join(key, tag))
			case !reflect.DeepEqual(a.Field(i).Interface(), b.Field(i).Interface()):
				names = append(names, tomlfile.Join(key, tag))
			}
		}
	}
	walk(reflect.ValueOf(c), reflect.ValueOf(other), "")
	slices.Sort(names)
	return names
}
