package config

import (
	"crypto/sha256"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"sluice/node/logging"
	"sluice/node/secret"
)

// AdminRole is a caller's level of access to the admin listener. Each role includes the lower ones.
type AdminRole int

// The roles, from the lowest to the highest.
const (
	AdminOpen    AdminRole = iota // anyone who reaches the listener: probes and metrics
	AdminRead                     // read anything that is not secret
	AdminOperate                  // change anything, or read secrets
)

// String returns the role's name as the configuration has it.
func (r AdminRole) String() string {
	switch r {
	case AdminOpen:
		return "none"
	case AdminRead:
		return "read"
	}
	return "operate"
}

// maxAdminTokens bounds the tokens of one role: two while one replaces another, and some for several operators.
const maxAdminTokens = 32

// AdminToken is the digest of one token. The zero value is that of a caller without one.
type AdminToken struct {
	Role   AdminRole
	Digest [sha256.Size]byte
	Name   string   // "" unless it is one of admin.tokens
	Calls  []string // allowed in addition to the role's calls
}

// AdminTokenConfig is one [[admin.tokens]] entry: the token of one operator, or of an application.
type AdminTokenConfig struct {
	Name string `toml:"name"` // as the audit log shows it
	File string `toml:"file"`
	// Calls lists roles ("read", "operate") or single calls, such as "POST /v1/users/{user}/password". Empty means "operate".
	Calls []string `toml:"calls"`
}

// role returns what a token may do beside the single calls.
func (t AdminTokenConfig) role() AdminRole {
	switch {
	case len(t.Calls) == 0, slices.Contains(t.Calls, AdminOperate.String()):
		return AdminOperate
	case slices.Contains(t.Calls, AdminRead.String()):
		return AdminRead
	}
	return AdminOpen
}

// BearerToken returns the token that commands present: the first of the role operate, otherwise the first of the role read,
// otherwise "". It reads the token files.
func (c AdminConfig) BearerToken() (string, error) {
	for _, t := range c.tokenSettings() {
		if t.name != "" {
			break // a named token belongs to one operator
		}
		tokens, err := t.read()
		if err != nil || len(tokens) > 0 {
			return firstOf(tokens), err
		}
	}
	return "", nil
}

func firstOf(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[0]
}

// tokenSetting is where tokens are configured.
type tokenSetting struct {
	key, fileKey string
	value        secret.Secret
	file         string
	role         AdminRole
	name         string
	calls        []string
}

func (c AdminConfig) tokenSettings() []tokenSetting {
	list := []tokenSetting{
		{key: "admin.token", fileKey: "admin.token_file", value: c.Token, file: c.TokenFile, role: AdminOperate},
		{key: "admin.read_token", fileKey: "admin.read_token_file", value: c.ReadToken, file: c.ReadTokenFile, role: AdminRead},
	}
	for i, t := range c.Tokens {
		key := fmt.Sprintf("admin.tokens[%d]", i)
		list = append(list, tokenSetting{key: key, fileKey: key + ".file", file: t.File, role: t.role(), name: t.Name, calls: t.Calls})
	}
	return list
}

// hasTokens reports whether any is configured.
func (c AdminConfig) hasTokens() bool {
	return c.Token != "" || c.TokenFile != "" || c.ReadToken != "" || c.ReadTokenFile != "" || len(c.Tokens) > 0
}

// read returns the configured tokens, one per line. The error never quotes a token.
func (t tokenSetting) read() ([]string, error) {
	if t.value == "" && t.file == "" {
		return nil, nil
	}
	tokens, err := secret.ReadLines(t.key, t.value, t.file, maxAdminTokens)
	if err == nil && len(tokens) == 0 {
		return nil, fmt.Errorf("%s: %w: it is empty", t.key, secret.ErrWeakSecret)
	}
	return tokens, err
}

// ReadTokens reads all configured tokens and returns their digests.
func (c AdminConfig) ReadTokens() (tokens []AdminToken, err error) {
	for _, t := range c.tokenSettings() {
		list, err := t.read()
		if err != nil {
			return nil, err
		}
		for _, token := range list {
			tokens = append(tokens, AdminToken{Role: t.role, Digest: sha256.Sum256([]byte(token)), Name: t.name, Calls: t.calls})
		}
	}
	return tokens, nil
}

// socketPrefix begins an admin.listen that is a path.
const socketPrefix = "unix:"

// maxSocketPath is how long the path of a Unix socket may be, in bytes (sockaddr_un).
const maxSocketPath = 107

// SocketPath returns the path in an admin.listen value, and reports whether the value names a Unix socket.
func SocketPath(address string) (path string, ok bool) {
	return strings.CutPrefix(address, socketPrefix)
}

// admin checks the operators' listener.
func (v *validator) admin() {
	a := v.c.Admin
	v.oneOf("admin.local_role", a.LocalRole, "operate", "read", "none")
	v.oneOf("admin.socket_mode", a.SocketMode, "0600", "0660")
	v.certificate("admin", a.TLSCert, a.TLSKey)
	v.namedTokens()
	switch {
	case a.ClientCA == "":
	case a.TLSCert == "":
		v.fail("admin.client_ca", "is set and %s is not: callers show certificates in TLS only", v.also("admin.tls_cert"))
	default:
		if _, err := secret.LoadPool(a.ClientCA); err != nil {
			v.fail("admin.client_ca", "%v", err)
		}
	}
	if path, ok := SocketPath(a.Listen); ok {
		switch {
		case path == "" || path == "/" || path[0] == '@' || strings.HasSuffix(path, "/"):
			v.fail("admin.listen", `want "unix:" and the path of a file, not %s`, logging.Quote(a.Listen))
		case len(path) > maxSocketPath:
			v.fail("admin.listen", "the path has %d bytes, and that of a socket at most %d", len(path), maxSocketPath)
		}
		return
	}
	if host, _, err := net.SplitHostPort(a.Listen); err == nil && !loopback(host) && a.hasTokens() && a.TLSCert == "" {
		v.fail("admin.tls_cert", "is missing: %s is reached from elsewhere, and the tokens would cross the network for anyone to read", v.also("admin.listen"))
	}
}

// adminTokens checks the tokens. The secrets are those of [secrets], nil if they could not be read.
func (v *validator) adminTokens(secrets ...[]byte) {
	seen := map[string]string{}
	for _, t := range v.c.Admin.tokenSettings() {
		at := t.key
		if t.file != "" {
			at = t.fileKey
		}
		if t.value != "" && t.file != "" {
			v.fail(at, "is set together with %s", v.also(t.key))
			continue
		}
		tokens, err := t.read()
		if err != nil {
			v.fail(at, "%v", err)
			continue
		}
		for _, token := range tokens {
			material, err := secret.Material(t.key, token)
			if err != nil {
				v.fail(at, "%v", err)
				continue
			}
			for _, secret := range secrets {
				if secret != nil && string(material) == string(secret) {
					v.fail(at, "is the same secret as one of [secrets]: it is sent over the network, and those never are")
				}
			}
			if other := seen[token]; other != "" && other != t.key {
				v.fail(at, "holds a token that %s holds too: one token has one role", v.also(other))
			}
			seen[token] = t.key
		}
	}
}

// operatorNames is what a name in the configuration may be.
var operatorNames = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@+-]{0,63}$`)

// namedTokens checks admin.tokens, except for what is in the files.
func (v *validator) namedTokens() {
	known := map[string]bool{AdminRead.String(): true, AdminOperate.String(): true}
	for _, call := range AdminCalls() {
		known[call] = true
	}
	for i, t := range v.c.Admin.Tokens {
		key := fmt.Sprintf("admin.tokens[%d]", i)
		if !operatorNames.MatchString(t.Name) {
			v.fail(key+".name", "want 1 to 64 letters, digits and any of . _ @ + -, not %s", logging.Quote(t.Name))
		}
		if t.File == "" {
			v.fail(key+".file", "is missing")
		}
		for _, call := range t.Calls {
			if !known[call] {
				v.fail(key+".calls", `there is no call %s: want "read", "operate", or a call as in "POST /v1/users/{user}/password"`, logging.Quote(call))
			}
		}
	}
}

// AdminCalls returns the calls that admin.tokens may name. A test of the admin listener compares them with its routes.
func AdminCalls() []string {
	return []string{
		"GET /livez",
		"GET /readyz",
		"GET /metrics",
		"GET /v1/cluster",
		"POST /v1/cluster/remove",
		"POST /v1/cluster/promote",
		"POST /v1/cluster/demote",
		"POST /v1/cluster/transfer-leader",
		"POST /v1/cluster/rotate-signing-key",
		"GET /v1/limits/explain",
		"POST /v1/limits/explain",
		"POST /v1/limits/reset",
		"GET /v1/settings",
		"GET /v1/settings/versions",
		"GET /v1/settings/versions/{version}",
		"POST /v1/settings/check",
		"PUT /v1/settings",
		"POST /v1/settings/rollback",
		"GET /v1/users",
		"POST /v1/users",
		"GET /v1/users/{user}",
		"GET /v1/users/{user}/sessions",
		"POST /v1/users/{user}/disable",
		"POST /v1/users/{user}/enable",
		"POST /v1/users/{user}/password",
		"POST /v1/users/{user}/reset-code",
		"POST /v1/sessions/{session}/end",
		"GET /v1/organizations",
		"POST /v1/organizations/{organization}/plan",
		"POST /v1/organizations/{organization}/revoke-keys",
		"GET /v1/keys",
		"GET /v1/keys/{key}",
		"POST /v1/keys/{key}/revoke",
		"POST /v1/keys/{key}/limit",
		"GET /v1/audit",
		"POST /v1/tokens/check",
		"POST /v1/tokens/revoke",
		"GET /v1/tokens/revoked",
		"GET /v1/secrets",
		"POST /v1/secrets/rotate",
		"GET /v1/contents",
		"GET /v1/backup",
		"POST /v1/restore",
		"GET /v1/export",
		"POST /v1/import",
		"/v1/",
		"GET /v1/cluster/keyring",
		"POST /v1/cluster/keyring/install",
		"POST /v1/cluster/keyring/use",
		"POST /v1/cluster/keyring/remove",
		"GET /debug/pprof/",
		"GET /debug/pprof/cmdline",
		"GET /debug/pprof/profile",
		"GET /debug/pprof/symbol",
		"GET /debug/pprof/trace",
	}
}
