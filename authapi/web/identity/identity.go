// Package identity names the headers that tell applications who the caller is, and recognizes them in any spelling.
//
// Start with [NewNames], which checks the configured [Headers]. [Reserved] and [Names.Has] tell which request headers a client must
// not set. Many servers read X_Auth_User and X.Auth.User as X-Auth-User, so both functions ignore case and punctuation. Neither
// allocates.
//
// The package does not know the values of the headers. Package edge sets them.
package identity

import (
	"cmp"
	"errors"
	"fmt"
	"net/textproto"
	"slices"
	"strings"

	"sluice/authapi/web"
)

// Headers names the headers that tell applications who the caller is. They are set on responses of the forward-auth check
// and on requests that the gateway passes on. The names must differ and begin with X- or Remote-. The zero value means the
// preset "x-auth".
type Headers struct {
	Method       string // "anonymous", "api_key" or "jwt"
	User         string // id of a token's user
	Organization string // id of the key's organization, or of the one that a token is for
	Key          string // id of the key
	Scopes       string // of the key, with spaces between them
	// Username and Email describe a token's user. They are sent only if they have a name here, and no preset names them.
	Username string
	Email    string // only an address that is verified, or that an identity has: anyone can register with another person's address
	// Issuer carries the issuer of a foreign token, and is empty for all other callers. Every preset names it. "": not sent.
	Issuer string
	// Owner, Metadata and Environment describe a key. Every preset names them. "": not sent.
	Owner, Metadata, Environment string
	// Plan is the plan of the key's owner, or else of the organization. Every preset names it. "": not sent.
	Plan string
	// Role is the role of a token's user in the organization. No preset names it. "": not sent.
	Role string
}

// presets are names that applications may know already, by the name of the preset.
var presets = map[string]Headers{
	"x-auth": {
		Method: "X-Auth-Method", User: "X-Auth-User", Organization: "X-Auth-Organization", Key: "X-Auth-Key", Scopes: "X-Auth-Scopes",
		Issuer: "X-Auth-Issuer", Owner: "X-Auth-Owner", Metadata: "X-Auth-Metadata", Environment: "X-Auth-Environment", Plan: "X-Auth-Plan",
	},
	"x-auth-request": {
		Method: "X-Auth-Request-Method", User: "X-Auth-Request-User", Organization: "X-Auth-Request-Groups", Key: "X-Auth-Request-Key",
		Scopes: "X-Auth-Request-Scopes", Issuer: "X-Auth-Request-Issuer", Owner: "X-Auth-Request-Owner", Metadata: "X-Auth-Request-Metadata",
		Environment: "X-Auth-Request-Environment", Plan: "X-Auth-Request-Plan",
	},
	"remote": {
		Method: "Remote-Method", User: "Remote-User", Organization: "Remote-Groups", Key: "Remote-Key", Scopes: "Remote-Scopes", Issuer: "Remote-Issuer",
		Owner: "Remote-Owner", Metadata: "Remote-Metadata", Environment: "Remote-Environment", Plan: "Remote-Plan",
	},
}

// Preset returns the names of a preset: "x-auth", "x-auth-request" (as in oauth2-proxy, with the organization as
// groups) or "remote" (as in CGI). It returns false for any other name.
func Preset(name string) (Headers, bool) {
	h, ok := presets[name]
	return h, ok
}

// NameProblem returns why name is not valid for an identity header, or "" if it is valid.
func NameProblem(name string) string {
	lower := strings.ToLower(name)
	if len(name) > 64 || strings.Trim(lower, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" || strings.HasSuffix(name, "-") ||
		!strings.HasPrefix(lower, "x-") && !strings.HasPrefix(lower, "remote-") {
		return "want a header of up to 64 letters, digits and dashes that begins with X- or Remote-"
	}
	switch lower {
	case "x-request-id", "x-api-key", "x-real-ip", "x-csrf-token", "x-session-mode", "x-served-by", "remote-addr":
		return "this header means something else already"
	}
	for _, prefix := range []string{"x-forwarded-", "x-original-", "x-ratelimit-"} {
		if strings.HasPrefix(lower, prefix) {
			return "headers that begin with " + prefix + " mean something else already"
		}
	}
	return ""
}

// Names are Headers, checked and as they are sent.
type Names struct {
	Method, User, Organization, Key, Scopes                           []byte
	Username, Email, Issuer, Owner, Metadata, Environment, Plan, Role []byte // nil: not sent
	All                                                               []string
	Custom                                                            []string // those of All for which IsCustom is true
}

// NewNames checks h and returns its names. The error lists all mistakes.
func NewNames(h Headers) (Names, error) {
	standard := Headers{Method: h.Method, User: h.User, Organization: h.Organization, Key: h.Key, Scopes: h.Scopes}
	if standard == (Headers{}) {
		standard = presets["x-auth"]
	}
	var n Names
	var problems []error
	for _, field := range []struct {
		name     string
		to       *[]byte
		optional bool
	}{
		{standard.Method, &n.Method, false}, {standard.User, &n.User, false}, {standard.Organization, &n.Organization, false},
		{standard.Key, &n.Key, false}, {standard.Scopes, &n.Scopes, false}, {h.Username, &n.Username, true}, {h.Email, &n.Email, true},
		{cmp.Or(h.Issuer, standard.Issuer), &n.Issuer, true}, {cmp.Or(h.Owner, standard.Owner), &n.Owner, true},
		{cmp.Or(h.Metadata, standard.Metadata), &n.Metadata, true}, {cmp.Or(h.Environment, standard.Environment), &n.Environment, true},
		{cmp.Or(h.Plan, standard.Plan), &n.Plan, true}, {h.Role, &n.Role, true},
	} {
		if field.name == "" && field.optional {
			continue
		}
		if problem := NameProblem(field.name); problem != "" {
			problems = append(problems, fmt.Errorf("identity header %q: %s", field.name, problem))
		}
		name := textproto.CanonicalMIMEHeaderKey(field.name)
		if slices.Contains(n.All, name) {
			problems = append(problems, fmt.Errorf("identity header %q: is configured twice", field.name))
		}
		*field.to = []byte(name)
		n.All = append(n.All, name)
		if IsCustom(name) {
			n.Custom = append(n.Custom, name)
		}
	}
	return n, errors.Join(problems...)
}

// IsCustom reports whether some shipped file for forward auth leaves a client's copy of an identity header in the request. name is in
// canonical form.
func IsCustom(name string) bool {
	switch name {
	case "X-Auth-Method", "X-Auth-User", "X-Auth-Organization", "X-Auth-Key", "X-Auth-Scopes", "X-Auth-Issuer", "X-Auth-Owner", "X-Auth-Metadata",
		"X-Auth-Environment", "X-Auth-Plan", "X-Auth-Role", "X-Auth-Email", "X-Auth-Client":
		return false
	}
	return true
}

// Has reports whether a request header is one of n, in any spelling.
func (n *Names) Has(key []byte) bool { return spells(key, n.All) }

// HasCustom is like Has for n.Custom.
func (n *Names) HasCustom(key []byte) bool { return spells(key, n.Custom) }

func spells(key []byte, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return web.SameName(key, name) })
}

// Reserved reports whether a request header is, in any spelling, a credential of ours or claims what only this node or a proxy in front
// may say. The configuration names more such headers.
func Reserved(key []byte) bool {
	if web.HasNamePrefix(key, "x-auth-") || web.HasNamePrefix(key, "x-forwarded-") {
		return true
	}
	var folded [32]byte // longer than all names
	if len(key) > len(folded) {
		return false
	}
	for i, c := range key {
		folded[i] = web.FoldName(c)
	}
	switch string(folded[:len(key)]) {
	case "authorization", "x-api-key", "x-request-id", "forwarded", "x-real-ip", "x-rewrite-url", "x-original-url", "x-original-method",
		"remote-user", "remote-groups", "remote-name", "remote-email", "remote-method", "remote-key", "remote-scopes",
		"remote-issuer", "remote-owner", "remote-metadata", "remote-environment", "remote-plan":
		return true
	}
	return false
}

// Replaced reports whether a request header is, in any spelling, a reserved one that Sluice reads or sets itself. So nobody misses it.
func Replaced(key []byte) bool {
	for _, name := range [...]string{
		"authorization", "x-api-key", "x-request-id", "forwarded", "x-real-ip", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto",
		"x-forwarded-retry",
	} {
		if web.SameName(key, name) {
			return true
		}
	}
	return false
}

// SetByProxies reports whether a reserved header is one that Envoy writes or removes by default. It passes on other headers
// that begin with X-Forwarded-, such as X-Forwarded-Host and X-Forwarded-Port, as the client sent them.
func SetByProxies(key []byte) bool {
	return slices.ContainsFunc(proxyNames, func(name string) bool { return web.EqualFold(key, name) })
}

var proxyNames = []string{"x-forwarded-for", "x-forwarded-proto", "x-forwarded-client-cert", "x-request-id"}

// Respelled reports whether a header's name has other punctuation in place of a dash, as X.Auth.User has.
func Respelled(name string) bool {
	for i := range len(name) {
		if c := name[i]; c != '-' && web.FoldName(c) == '-' {
			return true
		}
	}
	return false
}
