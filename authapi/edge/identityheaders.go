package edge

import (
	"cmp"
	"errors"
	"fmt"
	"net/textproto"
	"slices"
	"strings"

	"sluice/authapi/credential"
	"sluice/authapi/web"
)

// IdentityHeaders names the headers that tell applications who the caller is. They are set on answers of the forward-auth check
// and on requests that the gateway passes on. The names must differ and begin with X- or Remote-. The zero value means the
// preset "x-auth".
type IdentityHeaders struct {
	Method       string // "anonymous", "api_key" or "jwt"
	User         string // id of a token's user
	Organization string // id of the key's organization, or of the one that a token is for
	Key          string // id of the key
	Scopes       string // of the key, with spaces between them
	// Username and Email describe a token's user. They are sent only if they have a name here, and no preset names them.
	Username string
	Email    string // only an address that a provider has verified: anyone can register with another person's address
	// Issuer carries the issuer of a foreign token, and is empty for all other callers. Every preset names it. "": not sent.
	Issuer string
	// Owner and Metadata describe a key. Every preset names them. "": not sent.
	Owner, Metadata string
}

// identityPresets are names that applications may know already, by the name of the preset.
var identityPresets = map[string]IdentityHeaders{
	"x-auth": {
		Method: "X-Auth-Method", User: "X-Auth-User", Organization: "X-Auth-Organization", Key: "X-Auth-Key", Scopes: "X-Auth-Scopes",
		Issuer: "X-Auth-Issuer", Owner: "X-Auth-Owner", Metadata: "X-Auth-Metadata",
	},
	"x-auth-request": {
		Method: "X-Auth-Request-Method", User: "X-Auth-Request-User", Organization: "X-Auth-Request-Groups", Key: "X-Auth-Request-Key",
		Scopes: "X-Auth-Request-Scopes", Issuer: "X-Auth-Request-Issuer", Owner: "X-Auth-Request-Owner", Metadata: "X-Auth-Request-Metadata",
	},
	"remote": {
		Method: "Remote-Method", User: "Remote-User", Organization: "Remote-Groups", Key: "Remote-Key", Scopes: "Remote-Scopes", Issuer: "Remote-Issuer",
		Owner: "Remote-Owner", Metadata: "Remote-Metadata",
	},
}

// IdentityPreset returns the names of a preset: "x-auth", "x-auth-request" (as in oauth2-proxy, with the organization as
// groups) or "remote" (as in CGI). It returns false for any other name.
func IdentityPreset(name string) (IdentityHeaders, bool) {
	h, ok := identityPresets[name]
	return h, ok
}

// IdentityHeaderProblem returns why name is not valid for an identity header, or "" if it is valid.
func IdentityHeaderProblem(name string) string {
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

// identityNames are IdentityHeaders, checked and as they are sent.
type identityNames struct {
	method, user, organization, key, scopes  []byte
	username, email, issuer, owner, metadata []byte // nil: not sent
	all                                      []string
}

func newIdentityNames(h IdentityHeaders) (identityNames, error) {
	standard := h
	standard.Username, standard.Email, standard.Issuer, standard.Owner, standard.Metadata = "", "", "", "", ""
	if standard == (IdentityHeaders{}) {
		standard = identityPresets["x-auth"]
	}
	var n identityNames
	var problems []error
	for _, field := range []struct {
		name     string
		to       *[]byte
		optional bool
	}{
		{standard.Method, &n.method, false}, {standard.User, &n.user, false}, {standard.Organization, &n.organization, false},
		{standard.Key, &n.key, false}, {standard.Scopes, &n.scopes, false}, {h.Username, &n.username, true}, {h.Email, &n.email, true},
		{cmp.Or(h.Issuer, standard.Issuer), &n.issuer, true}, {cmp.Or(h.Owner, standard.Owner), &n.owner, true},
		{cmp.Or(h.Metadata, standard.Metadata), &n.metadata, true},
	} {
		if field.name == "" && field.optional {
			continue
		}
		if problem := IdentityHeaderProblem(field.name); problem != "" {
			problems = append(problems, fmt.Errorf("identity header %q: %s", field.name, problem))
		}
		name := textproto.CanonicalMIMEHeaderKey(field.name)
		if slices.Contains(n.all, name) {
			problems = append(problems, fmt.Errorf("identity header %q: is there twice", field.name))
		}
		*field.to = []byte(name)
		n.all = append(n.all, name)
	}
	return n, errors.Join(problems...)
}

// Claims reports whether a request header, in any spelling, holds a credential or may be set only by this node or a proxy.
func (e *Edge) Claims(key []byte) bool {
	if ownHeader(key) {
		return true
	}
	for _, name := range e.credentials.Issuers().Headers() {
		if len(key) == len(name.Text) && web.HasNamePrefix(key, name.Text) {
			return true
		}
	}
	for _, name := range e.identity.all {
		if len(key) == len(name) && web.HasNamePrefix(key, name) {
			return true
		}
	}
	return false
}

// setIdentity sets all identity headers, even empty ones. Proxies differ in what they do with a client's copy of a header that
// the check did not send.
func (c *Call) setIdentity(h web.HeaderSetter) {
	p, names := c.Principal, &c.edge.identity
	user, organization := p.UserID, p.OrganizationID
	if p.Foreign != nil {
		user, organization = p.Foreign.Subject, p.Foreign.Organization
	}
	b := append(c.scratch[:0], p.Method...)
	h.SetCanonical(names.method, b)
	b = append(b[:0], user...)
	h.SetCanonical(names.user, b)
	b = append(b[:0], organization...)
	h.SetCanonical(names.organization, b)
	b = append(b[:0], p.KeyID...)
	h.SetCanonical(names.key, b)
	b = b[:0]
	if c.Credential != nil {
		b = append(b, c.Credential.Scopes...)
	}
	h.SetCanonical(names.scopes, b)
	if names.owner != nil {
		b = append(b[:0], p.Owner...)
		h.SetCanonical(names.owner, b)
	}
	if names.metadata != nil {
		b = append(b[:0], c.Credential.ForwardedMetadata()...)
		h.SetCanonical(names.metadata, b)
	}
	if names.username != nil || names.email != nil {
		var u credential.UserNames
		if c.Credential != nil && c.Credential.Names != nil {
			u = *c.Credential.Names
		}
		if names.username != nil {
			b = append(b[:0], u.Username...)
			h.SetCanonical(names.username, b)
		}
		if names.email != nil {
			b = append(b[:0], u.Email...)
			h.SetCanonical(names.email, b)
		}
	}
	c.scratch = b[:0]
	c.setIssuer(h)
}

// ownNames are the request headers that only this node or a proxy in front may set, besides those of the configuration and
// those that begin with an ownPrefix.
var ownNames = map[string]bool{
	"authorization": true, "x-api-key": true, "x-request-id": true, "forwarded": true, "x-real-ip": true,
	"x-rewrite-url": true, "x-original-url": true, "x-original-method": true,
	"remote-user": true, "remote-groups": true, "remote-name": true, "remote-email": true, "remote-method": true, "remote-key": true, "remote-scopes": true,
	"remote-issuer": true, "remote-owner": true, "remote-metadata": true,
}

var ownPrefixes = []string{"x-auth-", "x-forwarded-"}

// ownHeader reports whether a request header is, in any spelling, a credential of ours or claims what only this node may say.
func ownHeader(key []byte) bool {
	for _, prefix := range ownPrefixes {
		if web.HasNamePrefix(key, prefix) {
			return true
		}
	}
	var buf [32]byte // longer than all names
	if len(key) > len(buf) {
		return false
	}
	for i, c := range key {
		buf[i] = web.FoldName(c)
	}
	return ownNames[string(buf[:len(key)])]
}

// Disguised reports whether name is another spelling of a reserved request header, such as X.Auth.User for X-Auth-User.
// Applications may confuse the two, so such a header must not reach them. Safe for concurrent use.
func (e *Edge) Disguised(name string) bool {
	for i := range len(name) {
		if c := name[i]; c != '-' && web.FoldName(c) == '-' {
			return e.Claims([]byte(name))
		}
	}
	return false
}
