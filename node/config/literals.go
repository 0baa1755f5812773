package config

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"sluice/authapi/policy/route"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
	"sluice/node/report/webhook"
	"sluice/raftfsm/base/textfile"
	"sluice/raftfsm/state"
)

// This file warns of values that are compared literally, and that are not what any request has. Such a value often fails open: a quota
// counts nothing, or the next rule applies. It is only a warning, because released files must still load. A setting whose own check
// refuses all such values, such as the name of a plan, is not listed here.

// A literalKind returns why a value will not match, or "". A cure follows after a colon.
type literalKind func(value string) string

// literalFindings names each value that can never match.
func (c *Config) literalFindings() (found []Finding) {
	c.eachLiteral(func(key string, kind literalKind, values ...string) {
		for _, value := range values {
			if value == "" {
				continue
			}
			if why := kind(value); why != "" {
				cause, cure, _ := strings.Cut(why, ": ")
				found = append(found, finding.New(key, fmt.Sprintf("%s: %s %s", key, logging.Quote(value), cause), cure))
			}
		}
	})
	return found
}

// eachLiteral calls fn with every setting that is compared literally.
func (c *Config) eachLiteral(fn func(key string, kind literalKind, values ...string)) {
	fn("trusted_proxies", literalNetwork, c.TrustedProxies...)
	fn("api_hosts", literalHost, c.APIHosts...)
	fn("console.host", literalHost, c.Console.Host)
	fn("cors.origins", literalOrigin, c.CORS.Origins...)
	fn("auth.introspectors", literalOrganization, c.Auth.Introspectors...)
	fn("auth.forwarded_metadata", literalName, c.Auth.ForwardedMetadata...)
	fn("limits.exempt_networks", literalNetwork, c.Limits.ExemptNetworks...)
	fn("limits.key_ceiling.exempt_organizations", literalOrganization, c.Limits.KeyCeiling.ExemptOrganizations...)
	fn("oauth.redirect_uris", literalURI, c.OAuth.RedirectURIs...)
	for _, p := range c.OAuth.All() {
		fn(p.Key+".issuer", literalURI, p.Issuer)
		fn(p.Key+".previous_issuers", literalURI, p.PreviousIssuers...)
	}
	for i, e := range c.Webhooks {
		fn(webhook.Key(i)+".organizations", unlessStar(literalOrganization), e.Organizations...)
	}
	require := func(key string, table map[string][]string) {
		for _, name := range slices.Sorted(maps.Keys(table)) {
			fn(key, literalName, name)
			fn(tomlfile.Join(key, name), prefixOf(literalText), table[name]...)
		}
	}
	for i, e := range c.Auth.Issuers {
		key, claims := issuerKey(i), e.Claims
		fn(key+".issuer", literalName, e.Issuer)
		fn(key+".audience", literalName, e.Audience...)
		fn(key+".seller", literalOrganization, e.Seller)
		fn(key+".introspection.prefix", literalName, e.Introspection.Prefix)
		fn(key+".claims", literalName, claims.User, claims.Machine, claims.Audience, claims.Organization, claims.Plan, claims.Owner)
		fn(key+".claims.scopes", literalName, claims.Scopes...)
		fn(key+".claims.headers", literalName, slices.Sorted(maps.Values(claims.Headers))...)
		fn(key+".headers", literalName, slices.Sorted(maps.Values(e.Headers))...)
		require(key+".require", e.Settings().Require)
	}
	for i, p := range c.Limits.Policies {
		key := fmt.Sprintf("limits.policies[%d]", i)
		fn(key+".methods", c.literalMethod(p.Methods), p.Methods...)
		fn(key+".by", literalName, p.By...)
		for _, what := range slices.Sorted(maps.Keys(p.When)) {
			fn(key+".when", prefixOf(literalText), p.When[what]...)
		}
		fn(key+".cost_header", literalName, p.CostHeader)
		fn(key+".cost_fields", literalFields, p.CostFields...)
		for j, row := range p.Prices {
			fn(fmt.Sprintf("%s.prices[%d].tags", key, j), prefixOf(literalName), row.Tags...)
			fn(fmt.Sprintf("%s.prices[%d].cost_fields", key, j), literalFields, row.CostFields...)
		}
	}
	for i, d := range c.Limits.Descriptors {
		key := fmt.Sprintf("limits.descriptors[%d]", i)
		fn(key+".domain", literalName, d.Domain)
		for j, entry := range d.Entries {
			fn(fmt.Sprintf("%s.entries[%d].key", key, j), literalName, entry.Key)
			fn(fmt.Sprintf("%s.entries[%d].value", key, j), withStars(literalText), entry.Value)
		}
	}
	for i, r := range c.Routes {
		key := routes.Key(i)
		domain, _ := route.CutWildcard(r.Host)
		fn(key+".host", literalHost, domain)
		fn(key+".credentials", literalName, r.Credentials...)
		fn(key+".tag_header", literalName, r.TagHeader)
		fn(key+".tag_field", literalFields, r.TagField)
		fn(key+".cors.origins", literalOrigin, r.CORS.Origins...)
		headers := literalName
		if !r.CORS.Credentials { // only then do browsers take "*" for all headers
			headers = unlessStar(literalName)
		}
		fn(key+".cors.headers", headers, r.CORS.Headers...)
		fn(key+".cors.expose", headers, r.CORS.Expose...)
		for j, rule := range r.Rules {
			fn(fmt.Sprintf("%s.rules[%d].methods", key, j), c.literalMethod(rule.Methods), rule.Methods...)
			fn(fmt.Sprintf("%s.rules[%d].scopes", key, j), unlessStar(literalScope), rule.Scopes...)
			for _, table := range rule.RequireTables() {
				require(fmt.Sprintf("%s.rules[%d].require", key, j), table)
			}
		}
	}
}

// These find what people write for a wildcard, a placeholder or a regular expression. A name also has no list of alternatives, which
// a text such as "auth0|123" or "cn=ada,ou=staff" only seems to have.
var (
	patternInText = regexp.MustCompile(`\*|\{.*\}|<.*>|^[\^~]|\$$|(?:^|[/:.])\$|\\[.dw]|\.\+|\[.-.\]|\(.*\|.*\)|…`)
	patternInName = regexp.MustCompile(patternInText.String() + `|[,|]`)
	patternInURI  = regexp.MustCompile(patternInText.String() + `|[,| ]+https?://`)
)

// literal is the check that all kinds share.
func literal(value string, pattern *regexp.Regexp) string {
	for _, r := range value {
		if name := textfile.Lookalike(r); name != "" {
			return fmt.Sprintf("is compared literally, and U+%04X in it is %s", r, name)
		}
	}
	if strings.TrimFunc(value, unicode.IsSpace) != value {
		return "is compared literally, with the space at its beginning or end: remove that space"
	}
	if found := pattern.FindString(value); found != "" {
		return fmt.Sprintf("is compared literally, so %s matches only itself: write each value in full, and separately", logging.Quote(found))
	}
	return ""
}

func literalText(value string) string { return literal(value, patternInText) }
func literalName(value string) string { return literal(value, patternInName) }

func literalURI(value string) string { return literal(value, patternInURI) }

// literalScope allows the wildcard of "triggers:*".
func literalScope(value string) string { return literalName(strings.TrimSuffix(value, ":*")) }

// literalFields is for a path in a JSON response. "a|b" is one field with two paths.
func literalFields(value string) string {
	if strings.ContainsAny(value, "[]") {
		return `matches no field, because arrays have no part in a path: write only the names, as in "choices.usage.tokens"`
	}
	return cmp.Or(literalText(value), literalName(strings.ReplaceAll(value, "|", ".")))
}

func literalHost(value string) string {
	if slices.Contains(strings.Split(value, "."), "") {
		return "matches no host, because it has an empty label: correct the dots"
	}
	return ""
}

func literalOrigin(value string) string {
	u, err := url.Parse(value)
	if why := literalName(value); why != "" || err != nil {
		return why
	}
	want := netname.HTTPHost(strings.TrimSuffix(u.Hostname(), "."))
	if strings.HasSuffix(u.Hostname(), ".") {
		want += "."
	}
	if port, err := strconv.ParseUint(u.Port(), 10, 16); err == nil {
		want += ":" + strconv.FormatUint(port, 10)
	}
	if !strings.EqualFold(u.Host, want) || strings.Contains(want, "..") {
		return "matches no origin that a browser sends: copy the Origin header of a request from that page"
	}
	return ""
}

// registeredMethods are those of IANA's registry of HTTP methods.
var registeredMethods = strings.Fields(`GET HEAD POST PUT PATCH DELETE OPTIONS CONNECT TRACE QUERY
	ACL BASELINE-CONTROL BIND CHECKIN CHECKOUT COPY LABEL LINK LOCK MERGE MKACTIVITY MKCALENDAR MKCOL MKREDIRECTREF MKWORKSPACE MOVE
	ORDERPATCH PROPFIND PROPPATCH REBIND REPORT SEARCH UNBIND UNCHECKOUT UNLINK UNLOCK UPDATE UPDATEREDIRECTREF VERSION-CONTROL`)

// literalMethod returns the kind for the entries of a list. It leaves the near misses to [Config.methodLeaks].
func (c *Config) literalMethod(list []string) literalKind {
	return func(value string) string {
		if value == "*" || slices.Contains(registeredMethods, value) || c.meantMethod(value, list) != "" {
			return ""
		}
		return fmt.Sprintf(`is not a registered HTTP method, and matches only requests that send this very word; "*" stands for all methods%s`,
			tomlfile.Suggest(value, registeredMethods))
	}
}

var generatedOrganizationID = regexp.MustCompile(`^org_[0-7][0-9a-hjkmnp-tv-z]{25}$`)

func literalOrganization(value string) string {
	if value == state.DefaultOrgID || generatedOrganizationID.MatchString(value) {
		return ""
	}
	return "matches no organization, because it is not a whole id: `sluice org list` shows the ids"
}

func literalNetwork(value string) string {
	prefix, err := netip.ParsePrefix(value)
	switch network := prefix.Masked(); {
	case err != nil:
	case network.Addr().Is4In6():
		return "matches no client, because IPv4 addresses are compared as IPv4: write the network without ::ffff:"
	case prefix != network:
		return fmt.Sprintf("has host bits, and matches all of %s: write %[1]s for that network, or %s for the address", network, prefix.Addr())
	}
	return ""
}

// unlessStar returns kind for a setting in which "*" stands for all values.
func unlessStar(kind literalKind) literalKind {
	return func(value string) string {
		if value == "*" {
			return ""
		}
		return kind(value)
	}
}

// prefixOf returns kind for a setting in which a * at the end makes a prefix.
func prefixOf(kind literalKind) literalKind {
	return func(value string) string {
		if prefix, open := strings.CutSuffix(value, "*"); open {
			value = prefix + "x"
		}
		return kind(value)
	}
}

// withStars returns kind for a setting in which each * stands for any text.
func withStars(kind literalKind) literalKind {
	return func(value string) string { return kind(strings.ReplaceAll(value, "*", "x")) }
}
