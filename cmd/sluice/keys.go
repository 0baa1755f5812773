package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"strings"

	"sluice/authapi"
	"sluice/node"
)

type keyCommand struct {
	List   keyListCommand   `cmd:"" help:"List API keys, by organization and age."`
	Show   keyShowCommand   `cmd:"" help:"Show an API key with its organization and its last use."`
	Revoke keyRevokeCommand `cmd:"" help:"Revoke an API key and the keys it created, or all keys of an organization."`

	SetLimit keySetLimitCommand `cmd:"" help:"Give an API key its own limit, which may be above its plan."`
}

// wholeKey matches the random part of an API key. Ids and displayed prefixes are shorter.
var wholeKey = regexp.MustCompile(`[0-9A-Za-z]{32}`)

type keyListCommand struct {
	Search       *string `placeholder:"TEXT" help:"Only keys with this text in their id, name or displayed prefix."`
	Organization *string `placeholder:"ID" help:"Only this organization's keys."`
	AbovePlan    bool    `help:"Only keys whose own limit lets them send more than their plan allows."`
	listFlags
}

// Run prints the keys.
func (c *keyListCommand) Run(ctx context.Context, env environment) error {
	query, err := searchQuery(c.Search)
	if err != nil {
		return err
	}
	if wholeKey.MatchString(textOf(c.Search)) {
		return usagef("--search: this looks like a whole key, which must not be sent in a URL; use `sluice key show`")
	}
	if c.Organization != nil {
		if *c.Organization == "" {
			return usagef("--organization is empty: leave the flag out to list the keys of all organizations")
		}
		query.Set("organization_id", *c.Organization)
	}
	if c.AbovePlan {
		query.Set("above_plan", "true")
	}
	return printList(ctx, &c.listFlags, env, "/v1/keys", query, writeKey)
}

func writeKey(w io.Writer, k *authapi.OperatorKey) error {
	state := ""
	if k.AbovePlan {
		state = ", " + keyLimitText(k)
	}
	if k.RevokedAt != nil {
		state = ", revoked " + *k.RevokedAt
	}
	_, err := fmt.Fprintf(w, "%s %s… of %s, made %s by %s, last used %s%s: %s\n", k.ID, k.Prefix, k.OrganizationID, k.CreatedAt, orDash(k.CreatedBy),
		orDash(textOf(k.LastUsedAt)), state, k.Name)
	return err
}

// keyPath is a key's place in the admin API. A key itself stays here: it is named by its SHA-256.
func keyPath(env environment, name, call string) (string, error) {
	name, err := argument(env, name)
	if err != nil {
		return "", err
	}
	if hash, err := hex.DecodeString(name); !strings.HasPrefix(name, "key_") && (err != nil || len(hash) != sha256.Size) {
		sum := sha256.Sum256([]byte(name))
		name = hex.EncodeToString(sum[:])
	}
	return "/v1/keys/" + url.PathEscape(name) + call, nil
}

type keyShowCommand struct {
	Key string `arg:"" help:"Id of the key (key_…). If you give the key itself, it is hashed locally and never sent. '-' reads the argument from standard input."`
	adminFlags
}

// Run prints the key.
func (c *keyShowCommand) Run(ctx context.Context, env environment) error {
	path, err := keyPath(env, c.Key, "")
	if err != nil {
		return err
	}
	return printAnswer(ctx, &c.adminFlags, env, getRequest(path, operatorPatience), func(w io.Writer, key authapi.OperatorKey) error {
		if err := writeKey(w, &key); err != nil {
			return err
		}
		_, err := fmt.Fprintf(w, "scopes %s; expires %s; used %d times, last from %s\n", strings.Join(key.Scopes, " "), orDash(textOf(key.ExpiresAt)),
			key.UsageCount, orDash(textOf(key.LastUsedIP)))
		return err
	})
}

type keyRevokeCommand struct {
	Key          string `arg:"" optional:"" help:"Id of the key (key_…). If you give the key itself, it is hashed locally and never sent. '-' reads the argument from standard input."`
	Organization string `placeholder:"ID" help:"Revoke all keys of this organization instead."`
	Note         string `placeholder:"TEXT" help:"Reason, for the audit log."`
	adminFlags
}

// Run revokes the key, or those of the organization.
func (c *keyRevokeCommand) Run(ctx context.Context, env environment) error {
	if (c.Key == "") == (c.Organization == "") {
		return usagef("give a key, or --organization")
	}
	if c.Organization != "" {
		return c.revokeAll(ctx, env)
	}
	path, err := keyPath(env, c.Key, "/revoke")
	if err != nil {
		return err
	}
	req := postRequest(path, node.NoteRequest{Note: c.Note}, operatorPatience)
	return printAnswer(ctx, &c.adminFlags, env, req, func(w io.Writer, key authapi.OperatorKey) error {
		_, err := fmt.Fprintf(w, "%s of %s: revoked\n", key.ID, key.OrganizationID)
		return err
	})
}

func (c *keyRevokeCommand) revokeAll(ctx context.Context, env environment) error {
	path, err := organizationPath(c.Organization, "/revoke-keys")
	if err != nil {
		return err
	}
	req := postRequest(path, node.NoteRequest{Note: c.Note}, manyKeysPatience)
	return printAnswer(ctx, &c.adminFlags, env, req, func(w io.Writer, done authapi.RevokedKeys) error {
		_, err := fmt.Fprintf(w, "%s: %d keys revoked\n", done.OrganizationID, done.Revoked)
		return err
	})
}
