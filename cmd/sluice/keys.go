package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

type keyCommand struct {
	Create  keyCreateCommand  `cmd:"" help:"Create an API key and print its secret."`
	List    keyListCommand    `cmd:"" help:"List API keys, by organization and age."`
	Show    keyShowCommand    `cmd:"" help:"Show an API key with its organization and its last use."`
	Enable  keyEnableCommand  `cmd:"" help:"Switch an API key on again."`
	Disable keyDisableCommand `cmd:"" help:"Switch an API key off, with the keys it created."`
	Rotate  keyRotateCommand  `cmd:"" help:"Give an API key a new secret and print it."`
	Revoke  keyRevokeCommand  `cmd:"" help:"Revoke an API key and stop the keys it created, or revoke all keys of an organization."`
	Restore keyRestoreCommand `cmd:"" help:"Enable the customers' keys that were disabled when their maker was revoked."`
	Verify  keyVerifyCommand  `cmd:"" help:"Check a key or a token. Exits with 1 if it is refused."`
	Usage   keyUsageCommand   `cmd:"" help:"Show the requests of a key, an owner or an organization over time."`

	SetLimit keySetLimitCommand `cmd:"" help:"Give an API key its own limit, which may be above its plan."`
	Names    keyNamesCommand    `cmd:"" hidden:"" help:"Print names and ids for shell completion."`
}

// namedKey is embedded by the commands about one key. The tag "keys" turns the completion of names on.
type namedKey struct {
	Key string `arg:"" keys:"" help:"Id (key_…) or name of the key. Operators may give the key itself: it is hashed locally and never sent. '-' reads an id or a key from standard input."`
	keyFlags
}

// withKey is keyFlags.with for the path of the key.
func (a *namedKey) withKey(ctx context.Context, env environment, fn func(ctx context.Context, client keyClient, path string) error) error {
	return a.with(ctx, env, operatorPatience, func(ctx context.Context, client keyClient) error {
		path, err := client.path(ctx, env, a.Key)
		if err != nil {
			return err
		}
		return fn(ctx, client, path)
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
			return nil, usagef("--%s is empty: leave the flag out to select everything", f.flag)
		}
		query.Set(f.parameter, *f.value)
	}
	return query, nil
}

type keyListCommand struct {
	Search       *string `placeholder:"TEXT" help:"Only keys with this text in their name; for operators also in their id, owner or displayed prefix."`
	Organization *string `placeholder:"ID" help:"Only this organization's keys."`
	Owner        *string `placeholder:"TEXT" help:"Only this owner's keys."`
	Prefix       *string `placeholder:"TEXT" help:"Only keys that begin like this."`
	Metadata     *string `placeholder:"NAME=VALUE" help:"Only keys with this pair."`
	Enabled      bool    `xor:"enabled" help:"Only enabled keys."`
	Disabled     bool    `xor:"enabled" help:"Only disabled keys."`
	AbovePlan    bool    `help:"Only keys whose own limit lets them send more than their plan allows (operators)."`
	Limit        int     `default:"100" help:"Maximum number of entries (1 to 100000)."`
	keyFlags
}

// Run prints the keys as a table, or as lines of JSON.
func (c *keyListCommand) Run(ctx context.Context, env environment) error {
	if wholeKey.MatchString(textOf(c.Search)) || len(textOf(c.Prefix)) > 32 {
		return usagef("this looks like a whole key, which must not be sent in a URL; give only its beginning, or use `sluice key show`")
	}
	if c.Metadata != nil {
		*c.Metadata = strings.Replace(*c.Metadata, "=", ":", 1)
	}
	return c.with(ctx, env, operatorPatience, func(ctx context.Context, client keyClient) error {
		query, err := filterQuery(filterFlag{"search", client.either("name", "search"), c.Search}, filterFlag{"organization", "organization_id", c.Organization},
			filterFlag{"owner", "owner", c.Owner}, filterFlag{"prefix", "prefix", c.Prefix}, filterFlag{"metadata", "metadata", c.Metadata})
		if err != nil {
			return err
		}
		if c.Enabled || c.Disabled {
			query.Set("enabled", strconv.FormatBool(c.Enabled))
		}
		if c.AbovePlan {
			query.Set("above_plan", "true")
		}
		stdout := escaping(env.stdout)
		rows := [][]string{{"ID", "PREFIX", "ORGANIZATION", "OWNER", "STATE", "RATE", "LAST USED", "NAME"}}
		more, err := eachListed(ctx, client.adminClient, client.root(), query, c.Limit, func(k *shownKey) error {
			if c.Output == "json" {
				return json.NewEncoder(stdout).Encode(k)
			}
			rows = append(rows, []string{k.ID, k.Prefix, k.OrganizationID, textOf(k.Owner), k.state(), keyLimitText(&k.OperatorKey), textOf(k.LastUsedAt), k.Name})
			return nil
		})
		if err == nil && c.Output != "json" {
			err = writeRows(stdout, rows)
		}
		if more {
			fmt.Fprintln(env.stderr, "sluice: the list goes on: raise --limit")
		}
		return err
	})
}

// writeRows writes a table. A cell cannot begin a new row or column.
func writeRows(w io.Writer, rows [][]string) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	inCell := strings.NewReplacer("\t", `\t`, "\n", `\n`, "\v", `\v`, "\f", `\f`)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i := range row {
			cells[i] = orDash(inCell.Replace(row[i]))
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	return table.Flush()
}

func (k *shownKey) state() string {
	switch end, err := time.Parse(time.RFC3339, textOf(k.ExpiresAt)); {
	case k.RevokedAt != nil:
		return "revoked " + *k.RevokedAt
	case !k.Enabled:
		return "disabled by " + textOf(k.DisabledBy)
	case err == nil && !end.After(time.Now()):
		return "expired"
	}
	return "enabled"
}

func (k *shownKey) write(w io.Writer) error {
	rows := [][]string{
		{"id", k.ID}, {"name", k.Name}, {"prefix", k.Prefix}, {"organization", k.OrganizationID}, {"owner", textOf(k.Owner)}, {"state", k.state()},
		{"scopes", strings.Join(k.Scopes, " ")}, {"networks", strings.Join(k.AllowedNetworks, " ")}, {"rate", keyLimitText(&k.OperatorKey)},
		{"made", k.CreatedAt + " by " + orDash(k.CreatedBy)}, {"expires", textOf(k.ExpiresAt)},
		{"uses", strconv.FormatInt(k.UsageCount, 10)}, {"last used", textOf(k.LastUsedAt)}, {"last from", textOf(k.LastUsedIP)},
	}
	for name, value := range k.Metadata.All() {
		rows = append(rows, []string{"metadata", name + "=" + value})
	}
	return writeRows(w, rows)
}

type keyShowCommand struct{ namedKey }

// Run prints the key.
func (c *keyShowCommand) Run(ctx context.Context, env environment) error {
	return c.withKey(ctx, env, func(ctx context.Context, client keyClient, path string) error {
		var key shownKey
		if err := client.get(ctx, path, nil, &key); err != nil {
			return err
		}
		return c.print(env, &key, key.write)
	})
}

type keyNamesCommand struct{ keyFlags }

// shellWord matches what a shell neither splits nor expands. Other people choose the names of keys.
var shellWord = regexp.MustCompile(`^\w[\w.-]*$`)

// Run prints the ids and plain names of the first thousand keys.
func (c *keyNamesCommand) Run(ctx context.Context, env environment) error {
	return c.with(ctx, env, 5*time.Second, func(ctx context.Context, client keyClient) error {
		_, err := eachListed(ctx, client.adminClient, client.root(), url.Values{}, 1000, func(k *shownKey) error {
			if shellWord.MatchString(k.Name) && !secretForm.MatchString(k.Name) && !strings.HasPrefix(k.Name, "key_") {
				fmt.Fprintln(env.stdout, k.Name)
			}
			if shellWord.MatchString(k.ID) {
				fmt.Fprintln(env.stdout, k.ID)
			}
			return nil
		})
		return err
	})
}
