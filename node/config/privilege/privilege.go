// Package privilege defines what operators may do: their tokens, and the roles and endpoints that a token may name.
//
// A [Source] is a setting that contains tokens, and an [Entry] is the table of one named token. Reading them gives [Token] values,
// which contain only digests. No error quotes a token.
//
// Each [adminapi.Role] includes the lower ones. A named token may have single [Calls] in addition to its role, so that an application can
// reset passwords and nothing else.
//
// Package config reads the settings, and package adminhttp authorizes the requests.
package privilege

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/secret"
)

// Token is the digest of one token. The zero value is that of a caller without one.
type Token struct {
	Role   adminapi.Role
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
func (t Entry) Role() adminapi.Role {
	switch {
	case len(t.Calls) == 0, slices.Contains(t.Calls, adminapi.Operate.String()):
		return adminapi.Operate
	case slices.Contains(t.Calls, adminapi.Read.String()):
		return adminapi.Read
	}
	return adminapi.Open
}

// Source is where tokens are configured.
type Source struct {
	Key, FileKey string // the names of the settings
	Value        tomlfile.Secret
	File         string
	Role         adminapi.Role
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

// Calls returns the calls that admin.tokens may name.
func Calls() (patterns []string) {
	for _, e := range adminapi.Endpoints() {
		patterns = append(patterns, e.Pattern)
	}
	return patterns
}
