package keycli

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/authapi/account/organization"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

type keyUpdateCommand struct {
	Name     *string           `placeholder:"TEXT" help:"New name."`
	Scope    []string          `placeholder:"SCOPE" help:"Replace the scopes; repeat for several."`
	Owner    *string           `placeholder:"TEXT" help:"Your id of the customer who has the key."`
	Metadata map[string]string `mapsep:"none" placeholder:"NAME=VALUE" help:"Set one metadata entry; repeat for several."`
	Network  []string          `sep:"none" placeholder:"CIDR" help:"Replace the allowed addresses and networks; repeat for several."`
	Expires  *string           `placeholder:"TIME" help:"When the key expires: RFC 3339, a date in UTC, or a lifetime such as 30d."`
	keyLimitFlags
	Clear []string `placeholder:"FIELD" help:"Remove scope, owner, metadata, network, expires or limit."`
	Note  string   `placeholder:"TEXT" help:"An operator's reason, for the audit log. Only operators and sellers can read it."`
	namedKey
}

// clearable maps the values of --clear to the API's fields.
var clearable = map[string]string{
	"scope": "scopes", "owner": "owner", "metadata": "metadata", "network": "allowed_networks", "expires": "expires_at", "limit": "rate_limit",
}

// changes returns the fields that the flags set or remove. limit has the parts of a limit that they give.
func (c *keyUpdateCommand) changes(env shell.Env, limit organization.RateLimitBody) (map[string]any, error) {
	expires, err := shell.Expiry(env, "--expires", c.Expires, time.Now())
	if err != nil {
		return nil, err
	}
	body := map[string]any{}
	set := func(field string, given bool, value any) {
		if given {
			body[field] = value
		}
	}
	set("name", c.Name != nil, c.Name)
	set("scopes", len(c.Scope) > 0, c.Scope)
	set("owner", c.Owner != nil, c.Owner)
	set("metadata_patch", len(c.Metadata) > 0, c.Metadata)
	set("allowed_networks", len(c.Network) > 0, c.Network)
	set("expires_at", expires != nil, expires)
	if limit == (organization.RateLimitBody{WindowSeconds: defaultWindow}) && slices.Contains(c.Clear, "limit") { // scripts may always pass the default
		limit = organization.RateLimitBody{}
	}
	set("rate_limit", limit != organization.RateLimitBody{}, limit)
	for _, name := range c.Clear {
		switch field := clearable[name]; {
		case field == "":
			return nil, shell.Usagef("--clear: want one of %s, not %q", strings.Join(slices.Sorted(maps.Keys(clearable)), ", "), name)
		case body[field] != nil || body[field+"_patch"] != nil:
			return nil, shell.Usagef("--clear: another flag changes %s too", name)
		case field == "scopes":
			body[field] = []string{}
		default:
			body[field] = nil
		}
	}
	if len(body) == 0 {
		return nil, shell.Usagef("nothing to change: give a flag such as --name or --scope")
	}
	return body, nil
}

// Run changes the key and prints it.
func (c *keyUpdateCommand) Run(ctx context.Context, env shell.Env) error {
	limit, err := c.parse()
	if err != nil {
		return err
	}
	body, err := c.changes(env, limit)
	if err != nil {
		return err
	}
	return c.withKey(ctx, env, func(ctx context.Context, client keyClient, id string) error {
		key := new(shownKey)
		send := func(client keyClient) error {
			return client.change(ctx, client.Choose(publicUpdateKey.For(id), adminapi.UpdateKey.Endpoint.For(id)), body, c.Note, key)
		}
		var err error
		if body["rate_limit"] == nil {
			err = send(client)
		} else { // the API replaces the whole limit
			err = client.rewrite(ctx, id, func(client keyClient, present *shownKey) error {
				delete(body, "rate_limit")
				if err := putLimit(env, body, limit, present.RateLimit); err != nil {
					return err
				}
				return send(client)
			})
		}
		if err != nil {
			return err
		}
		client.warnOfScopes(key)
		defer adminclient.TellAffected(env, key.AffectedKeys)
		return c.Print(env, key, key.write)
	})
}
