// Package privilege says what operators may do: their roles, their tokens, and the calls that a token may name.
//
// A [Source] is a setting that holds tokens, and an [Entry] is the table of one named token. Reading them gives [Token] values,
// which hold only digests. No error quotes a token.
//
// Each [Role] includes the lower ones. A named token may have single [Calls] beside its role, so that an application can reset
// passwords and nothing else.
//
// Package config reads the settings, and package admin judges the requests.
package privilege

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"sluice/node/secret"
)

// Role is a caller's level of access to the admin listener. Each role includes the lower ones.
type Role int

// The roles, from the lowest to the highest.
const (
	Open    Role = iota // anyone who reaches the listener: probes and metrics
	Read                // read anything that is not secret
	Operate             // change anything, or read secrets
)

// String returns the role's name as the configuration has it.
func (r Role) String() string {
	switch r {
	case Open:
		return "none"
	case Read:
		return "read"
	}
	return "operate"
}

// Token is the digest of one token. The zero value is that of a caller without one.
type Token struct {
	Role   Role
	Digest [sha256.Size]byte
	Name   string   // "" unless it is one of admin.tokens
	Calls  []string // allowed in addition to the role's calls
}

// Entry is one [[admin.tokens]] entry: the token of one operator, or of an application.
type Entry struct {
	Name string `toml:"name"` // as the audit log shows it
	File string `toml:"file"`
	// Calls lists roles ("read", "operate") or single calls, such as "POST /v1/users/{user}/password". Empty means "operate".
	Calls []string `toml:"calls"`
}

// Role returns what a token may do beside the single calls.
func (t Entry) Role() Role {
	switch {
	case len(t.Calls) == 0, slices.Contains(t.Calls, Operate.String()):
		return Operate
	case slices.Contains(t.Calls, Read.String()):
		return Read
	}
	return Open
}

// Source is where tokens are configured.
type Source struct {
	Key, FileKey string // the names of the settings
	Value        secret.Secret
	File         string
	Role         Role
	Name         string
	Calls        []string
}

// maxAdminTokens bounds the tokens of one role: two while one replaces another, and some for several operators.
const maxAdminTokens = 32

// Read returns the configured tokens, one per line. The error never quotes a token.
func (t Source) Read() ([]string, error) {
	if t.Value == "" && t.File == "" {
		return nil, nil
	}
	tokens, err := secret.ReadLines(t.Key, t.Value, t.File, maxAdminTokens)
	if err == nil && len(tokens) == 0 {
		return nil, fmt.Errorf("%s: %w: it is empty", t.Key, secret.ErrWeakSecret)
	}
	return tokens, err
}

// Calls returns the calls that admin.tokens may name. A test of the admin listener compares them with its routes.
func Calls() []string {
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
		"POST /v1/keys",
		"POST /v1/keys/verify",
		"POST /v1/keys/{key}/enable",
		"POST /v1/keys/{key}/disable",
		"POST /v1/keys/{key}/rotate",
		"POST /v1/keys/{key}/revoke",
		"POST /v1/keys/{key}/limit",
		"GET /v1/audit",
		"GET /v1/usage",
		"GET /v1/usage/top",
		"POST /v1/tokens/check",
		"POST /v1/tokens/revoke",
		"GET /v1/tokens/revoked",
		"GET /v1/secrets",
		"POST /v1/secrets/rotate",
		"GET /v1/contents",
		"GET /v1/debug",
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
		"GET /console/", "GET /console/session", "POST /console/session", "DELETE /console/session", "POST /v1/console/links",
		"GET /v1/figures", "POST /v1/why", "GET /v1/organizations/{organization}", "GET /v1/organizations/{organization}/members",
	}
}
