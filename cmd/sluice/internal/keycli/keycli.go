// Package keycli contains the commands about API keys, and login and logout.
//
// The key commands call the public API as a user, or the admin listener as an operator. A key's secret never goes into a URL, and a
// saved token goes only to the cluster that issued it.
package keycli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
)

// Command is `sluice key`.
type Command struct {
	Create  keyCreateCommand  `cmd:"" help:"Create an API key and print its secret."`
	List    keyListCommand    `cmd:"" help:"List API keys, by organization and age."`
	Show    keyShowCommand    `cmd:"" help:"Show an API key with its organization and its last use."`
	Update  keyUpdateCommand  `cmd:"" help:"Change an API key. What you leave out stays as it is."`
	Enable  keyEnableCommand  `cmd:"" help:"Enable a disabled API key."`
	Disable keyDisableCommand `cmd:"" help:"Disable an API key and the keys that it created."`
	Rotate  keyRotateCommand  `cmd:"" help:"Give an API key a new secret and print it."`
	Revoke  keyRevokeCommand  `cmd:"" help:"Revoke an API key and stop the keys it created, or revoke all keys of an organization."`
	Restore keyRestoreCommand `cmd:"" help:"Enable the customers' keys that were disabled when the key that created them was revoked."`
	Verify  keyVerifyCommand  `cmd:"" help:"Check a key or a token. Exits with 1 if it is refused."`
	Periods keyPeriodsCommand `cmd:"" help:"Show what each quota has served in each period, for invoices."`
	Usage   keyUsageCommand   `cmd:"" help:"Show the requests of a key, an owner or an organization over time."`
	Stats   keyStatsCommand   `cmd:"" help:"Count an organization's keys."`

	Reinstate keyReinstateCommand `cmd:"" help:"Undo the revocation of an API key, or of all keys of an organization, within seven days (operators)."`

	SetLimit keySetLimitCommand `cmd:"" help:"Give an API key its own limit, which may be above its plan (operators)."`
	Names    keyNamesCommand    `cmd:"" hidden:"" help:"Print names and ids for shell completion."`
}

// namedKey is embedded by the commands about one key. The tag "keys" turns the completion of names on.
type namedKey struct {
	Key string `arg:"" keys:"" help:"Id (key_…) or name of the key. Operators may give the key itself: it is hashed locally and never sent. '-' reads an id or a key from standard input."`
	keyFlags
}

// withKey is keyFlags.with for the key that the argument names.
func (a *namedKey) withKey(ctx context.Context, env shell.Env, fn func(ctx context.Context, client keyClient, id string) error) error {
	return a.with(ctx, env, adminclient.DefaultTimeout, func(ctx context.Context, client keyClient) error {
		id, err := client.resolve(ctx, env, a.Key)
		if err != nil {
			return err
		}
		return fn(ctx, client, id)
	})
}

// wholeKey matches the random part of an API key. Ids and displayed prefixes are shorter.
var wholeKey = regexp.MustCompile(`[0-9A-Za-z]{32}`)

// filterFlag is a flag that becomes a query parameter. value is nil if the flag is absent.
type filterFlag struct {
	flag, parameter string
	value           *string
}

// filterQuery refuses empty values, because a script's unset variable would select everything.
func filterQuery(filters ...filterFlag) (url.Values, error) {
	query := url.Values{}
	for _, f := range filters {
		if f.value == nil {
			continue
		}
		if strings.TrimSpace(*f.value) == "" {
			return nil, shell.Usagef("--%s is empty: leave the flag out to select everything", f.flag)
		}
		query.Set(f.parameter, *f.value)
	}
	return query, nil
}

type keyListCommand struct {
	Search       *string `placeholder:"TEXT" help:"Only keys with this text in their name; for operators also in their id, owner or displayed prefix."`
	Organization *string `placeholder:"ID|NAME" help:"Only this organization's keys."`
	Owner        *string `placeholder:"TEXT" help:"Only this owner's keys."`
	Prefix       *string `placeholder:"TEXT" help:"Only keys with this prefix."`
	Metadata     *string `placeholder:"NAME=VALUE" help:"Only keys with this metadata entry."`
	ChangedSince *string `placeholder:"TIME" help:"Only keys that were changed, or whose secret was shown, since then: RFC 3339, a date in UTC, or an age such as 12h."`
	Enabled      bool    `xor:"enabled" help:"Only enabled keys."`
	Disabled     bool    `xor:"enabled" help:"Only disabled keys."`
	AbovePlan    bool    `help:"Only keys whose own limit lets them send more than their plan allows (operators)."`
	Limit        int     `default:"100" help:"Maximum number of entries (1 to 100000), or 0 for all."`
	keyFlags
}

// Run prints the keys as a table, or as lines of JSON.
func (c *keyListCommand) Run(ctx context.Context, env shell.Env) error {
	if wholeKey.MatchString(shell.TextOf(c.Search)) || len(shell.TextOf(c.Prefix)) > 32 {
		return shell.Usagef("this looks like a whole key, which must not be sent in a URL; give only its beginning, or use `sluice key show`")
	}
	if c.AbovePlan {
		c.caller = adminclient.OperatorOnly
	}
	if c.ChangedSince != nil {
		since, err := shell.Moment(env, "--changed-since", *c.ChangedSince, time.Now().UTC())
		if err != nil {
			return err
		}
		*c.ChangedSince = since.UTC().Format(time.RFC3339Nano)
	}
	if c.Metadata != nil {
		*c.Metadata = strings.Replace(*c.Metadata, "=", ":", 1)
	}
	return c.with(ctx, env, adminclient.DefaultTimeout, func(ctx context.Context, client keyClient) error {
		query, err := filterQuery(filterFlag{"search", client.searchParameter(), c.Search}, filterFlag{"organization", "organization_id", c.Organization},
			filterFlag{"owner", "owner", c.Owner}, filterFlag{"prefix", "prefix", c.Prefix}, filterFlag{"metadata", "metadata", c.Metadata},
			filterFlag{"changed-since", "changed_since", c.ChangedSince})
		if err != nil {
			return err
		}
		if err := client.ResolveQuery(ctx, query); err != nil {
			return err
		}
		if c.Enabled || c.Disabled {
			query.Set("enabled", strconv.FormatBool(c.Enabled))
		}
		if c.AbovePlan {
			query.Set("above_plan", "true")
		}
		stdout := shell.Escaping(env.Stdout)
		rows := [][]string{{"ID", "PREFIX", "ORGANIZATION", "OWNER", "STATE", "RATE", "LAST USED", "NAME"}}
		more, err := client.each(ctx, query, cmp.Or(c.Limit, adminclient.All), func(k *shownKey) error {
			if c.Output == "json" {
				return json.NewEncoder(stdout).Encode(k)
			}
			rows = append(rows, []string{k.ID, k.Prefix, k.OrganizationID, shell.TextOf(k.Owner), k.state(), keyLimitText(&k.keyFields), shell.TextOf(k.LastUsedAt), k.Name})
			return nil
		})
		if err == nil && c.Output != "json" {
			if err = shell.WriteRows(stdout, rows); err == nil && len(rows) == 1 && client.Public {
				err = explainEmpty(ctx, env, client, query.Get("organization_id"))
			}
		}
		adminclient.TellMore(env, more, "keys", c.Limit)
		return err
	})
}

// explainEmpty says which organization has no such keys, because a user may belong to several.
func explainEmpty(ctx context.Context, env shell.Env, client keyClient, given string) error {
	org, err := client.Organization(ctx, given)
	if err == nil {
		fmt.Fprintf(shell.Escaping(env.Stderr), "sluice: no keys found in the organization %s; --organization searches another\n", org)
	}
	return err
}

func (k *shownKey) state() string {
	switch {
	case k.RevokedAt != nil:
		return "revoked " + *k.RevokedAt
	case !k.Enabled && k.State != "expired":
		return "disabled by " + shell.TextOf(k.DisabledBy)
	}
	return k.State
}

func (k *shownKey) write(w io.Writer) error {
	rows := [][]string{
		{"id", k.ID}, {"name", k.Name}, {"prefix", k.Prefix}, {"organization", k.OrganizationID}, {"owner", shell.TextOf(k.Owner)}, {"state", k.state()},
		{"scopes", strings.Join(k.Scopes, " ")}, {"networks", strings.Join(k.AllowedNetworks, " ")}, {"rate", keyLimitText(&k.keyFields)},
		{"made", k.CreatedAt + " by " + shell.OrDash(k.CreatedBy)}, {"expires", shell.TextOf(k.ExpiresAt)},
		{"uses", strconv.FormatInt(k.UsageCount, 10)}, {"last used", shell.TextOf(k.LastUsedAt)}, {"last from", shell.TextOf(k.LastUsedIP)},
	}
	if k.EffectiveOwner != nil && k.EffectiveScopes != nil {
		rows = append(rows, []string{"at routes", fmt.Sprintf("owner %s, scopes %s, by scopes.self_service",
			*k.EffectiveOwner, shell.OrDash(strings.Join(*k.EffectiveScopes, " ")))})
	}
	for name, value := range k.Metadata.All() {
		rows = append(rows, []string{"metadata", name + "=" + value})
	}
	return shell.WriteRows(w, rows)
}

type keyShowCommand struct{ namedKey }

// Run prints the key.
func (c *keyShowCommand) Run(ctx context.Context, env shell.Env) error {
	return c.withKey(ctx, env, func(ctx context.Context, client keyClient, id string) error {
		key, err := client.get(ctx, id)
		if err != nil {
			return err
		}
		return c.Print(env, key, key.write)
	})
}

type keyNamesCommand struct{ keyFlags }

// shellWord matches what a shell neither splits nor expands. Other people choose the names of keys.
var shellWord = regexp.MustCompile(`^\w[\w.-]*$`)

// Run prints the ids and plain names of the first thousand keys.
func (c *keyNamesCommand) Run(ctx context.Context, env shell.Env) error {
	return c.with(ctx, env, 5*time.Second, func(ctx context.Context, client keyClient) error {
		_, err := client.each(ctx, url.Values{}, 1000, func(k *shownKey) error {
			if shellWord.MatchString(k.Name) && !secretForm.MatchString(k.Name) && !strings.HasPrefix(k.Name, "key_") {
				fmt.Fprintln(env.Stdout, k.Name)
			}
			if shellWord.MatchString(k.ID) {
				fmt.Fprintln(env.Stdout, k.ID)
			}
			return nil
		})
		return err
	})
}

// cure says how to enable a key that something else stops.
func (k *shownKey) cure() string {
	switch shell.TextOf(k.DisabledBy) {
	case "user":
		return "it descends from a disabled user; `sluice why " + k.ID + "` names the user, and what an operator can do"
	case "owner":
		return "enable its owner with `sluice owner set --enable`"
	}
	return "enable that key too"
}
