package trust

import (
	"crypto/sha256"
	"fmt"
	"net"
	"regexp"
	"strings"

	"sluice/node/adminapi"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/config/privilege"
	"sluice/node/secret"
)

// AdminConfig is the operators' listener: /metrics, /livez, /readyz, and the admin API.
type AdminConfig struct {
	Listen     string `toml:"listen"`      // host:port, or "unix:" and a path; "": off
	SocketMode string `toml:"socket_mode"` // of a Unix socket's file: "0600" or "0660"
	TLSCert    string `toml:"tls_cert"`    // PEM, with the chain; "" with TLSKey: plain HTTP
	TLSKey     string `toml:"tls_key"`     // PEM
	ClientCA   string `toml:"client_ca"`   // PEM; authorities of the required client certificates; "": not required
	// LocalRole is what callers on this machine without a token may do: "operate", "read" or "none".
	LocalRole string `toml:"local_role"`
	// TokenFile or Token holds the tokens of the role operate, and ReadTokenFile or ReadToken those of the role read. There is
	// one token per line, and commands present the first. Calls from other machines require a token.
	TokenFile     string          `toml:"token_file"`
	Token         tomlfile.Secret `toml:"token"`
	ReadTokenFile string          `toml:"read_token_file"`
	ReadToken     tomlfile.Secret `toml:"read_token"`
	// Tokens are those of single operators and applications.
	Tokens []privilege.Entry `toml:"tokens"`
}

// DefaultAdmin returns the section of an empty file.
func DefaultAdmin() AdminConfig {
	return AdminConfig{Listen: "127.0.0.1:7102", SocketMode: "0600", LocalRole: "operate", Tokens: []privilege.Entry{}}
}

// BearerToken returns the token that commands present: the first of the role operate, otherwise the first of the role read,
// otherwise "". It reads the token files.
func (c AdminConfig) BearerToken() (string, error) {
	for _, t := range c.tokenSettings() {
		if t.Name != "" {
			break // a named token belongs to one operator
		}
		tokens, err := t.Read()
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

func (c AdminConfig) tokenSettings() []privilege.Source {
	list := []privilege.Source{
		{Key: "admin.token", FileKey: "admin.token_file", Value: c.Token, File: c.TokenFile, Role: adminapi.Operate},
		{Key: "admin.read_token", FileKey: "admin.read_token_file", Value: c.ReadToken, File: c.ReadTokenFile, Role: adminapi.Read},
	}
	for i, t := range c.Tokens {
		key := fmt.Sprintf("admin.tokens[%d]", i)
		list = append(list, privilege.Source{Key: key, FileKey: key + ".file", File: t.File, Role: t.Role(), Name: t.Name, Calls: t.Calls})
	}
	return list
}

// hasTokens reports whether any is configured.
func (c AdminConfig) hasTokens() bool {
	return c.Token != "" || c.TokenFile != "" || c.ReadToken != "" || c.ReadTokenFile != "" || len(c.Tokens) > 0
}

// ReadTokens reads all configured tokens and returns their digests.
func (c AdminConfig) ReadTokens() (tokens []privilege.Token, err error) {
	for _, t := range c.tokenSettings() {
		list, err := t.Read()
		if err != nil {
			return nil, err
		}
		for _, token := range list {
			tokens = append(tokens, privilege.Token{Role: t.Role, Digest: sha256.Sum256([]byte(token)), Name: t.Name, Calls: t.Calls})
		}
	}
	return tokens, nil
}

// maxSocketPath is how long the path of a Unix socket may be, in bytes (sockaddr_un).
const maxSocketPath = 107

// admin checks the operators' listener.
func (v *Checker) admin() {
	a := v.Admin
	v.OneOf("admin.local_role", a.LocalRole, "operate", "read", "none")
	v.OneOf("admin.socket_mode", a.SocketMode, "0600", "0660")
	v.Certificate("admin", a.TLSCert, a.TLSKey)
	v.namedTokens()
	switch {
	case a.ClientCA == "":
	case a.TLSCert == "":
		v.Fail("admin.client_ca", "is set and %s is not: callers show certificates in TLS only", v.Also("admin.tls_cert"))
	default:
		if _, err := secret.LoadPool(a.ClientCA); err != nil {
			v.Fail("admin.client_ca", "%v", err)
		}
	}
	if path, ok := netname.SocketPath(a.Listen); ok {
		switch {
		case path == "" || path == "/" || path[0] == '@' || strings.HasSuffix(path, "/"):
			v.Fail("admin.listen", `want "unix:" and the path of a file, not %s`, logging.Quote(a.Listen))
		case len(path) > maxSocketPath:
			v.Fail("admin.listen", "the path has %d bytes, and that of a socket at most %d", len(path), maxSocketPath)
		}
		return
	}
	if host, _, err := net.SplitHostPort(a.Listen); err == nil && !netname.Loopback(host) && a.hasTokens() && a.TLSCert == "" {
		v.Fail("admin.tls_cert", "is missing: %s is reached from elsewhere, and the tokens would cross the network for anyone to read", v.Also("admin.listen"))
	}
}

// adminTokens checks the tokens. The secrets are those of [secrets], nil if they could not be read.
func (v *Checker) adminTokens(secrets ...[]byte) {
	seen := map[string]string{}
	for _, t := range v.Admin.tokenSettings() {
		at := t.Key
		if t.File != "" {
			at = t.FileKey
		}
		if t.Value != "" && t.File != "" {
			v.Fail(at, "is set together with %s", v.Also(t.Key))
			continue
		}
		tokens, err := t.Read()
		if err != nil {
			v.Fail(at, "%v", err)
			continue
		}
		for _, token := range tokens {
			material, err := secret.Material(t.Key, token)
			if err != nil {
				v.Fail(at, "%v", err)
				continue
			}
			for _, secret := range secrets {
				if secret != nil && string(material) == string(secret) {
					v.Fail(at, "is the same secret as one of [secrets]: it is sent over the network, and those never are")
				}
			}
			if other := seen[token]; other != "" && other != t.Key {
				v.Fail(at, "holds a token that %s holds too: one token has one role", v.Also(other))
			}
			seen[token] = t.Key
		}
	}
}

// operatorNames is what a name in the configuration may be.
var operatorNames = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@+-]{0,63}$`)

// namedTokens checks admin.tokens, except for what is in the files.
func (v *Checker) namedTokens() {
	known := map[string]bool{adminapi.Read.String(): true, adminapi.Operate.String(): true}
	for _, call := range privilege.Calls() {
		known[call] = true
	}
	for i, t := range v.Admin.Tokens {
		key := fmt.Sprintf("admin.tokens[%d]", i)
		if !operatorNames.MatchString(t.Name) {
			v.Fail(key+".name", "want 1 to 64 letters, digits and any of . _ @ + -, not %s", logging.Quote(t.Name))
		}
		if t.File == "" {
			v.Fail(key+".file", "is missing")
		}
		for _, call := range t.Calls {
			if !known[call] {
				v.Fail(key+".calls", `there is no call %s: want "read", "operate", or a call as in "POST /v1/users/{user}/password"`, logging.Quote(call))
			}
		}
	}
}
