package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"sluice/authapi"
	"sluice/node"
)

type keyCreateCommand struct {
	Name         string            `arg:"" help:"Name of the key."`
	Scope        []string          `required:"" placeholder:"SCOPE" help:"What the key may do; repeat for several."`
	Organization string            `placeholder:"ID" help:"The key's organization (default: that of your credential; operators must name one)."`
	Owner        *string           `placeholder:"TEXT" help:"Your id of the customer who gets the key."`
	Metadata     map[string]string `mapsep:"none" placeholder:"NAME=VALUE" help:"A pair of metadata; repeat for several."`
	Network      []string          `sep:"none" placeholder:"CIDR" help:"Allow only this address or network; repeat for several."`
	Environment  *string           `enum:"live,test" help:"live or test (default: that of the calling key, otherwise live)."`
	Expires      *string           `placeholder:"TIME" help:"A time as in RFC 3339, or a lifetime such as 12h or 30d."`
	Note         string            `placeholder:"TEXT" help:"Reason, for the audit log (operators)."`
	keyLimitFlags
	keyFlags
}

// Run creates the key.
func (c *keyCreateCommand) Run(ctx context.Context, env environment) (err error) {
	body := map[string]any{
		"name": c.Name, "scopes": c.Scope, "environment": c.Environment, "owner": c.Owner, "metadata": c.Metadata, "allowed_networks": c.Network,
	}
	if c.keyLimitFlags != (keyLimitFlags{Window: "1m"}) {
		if body["rate_limit"], err = c.rateLimit(); err != nil {
			return err
		}
	}
	if c.Expires != nil {
		if body["expires_at"], err = expiry(*c.Expires, time.Now().UTC()); err != nil {
			return err
		}
	}
	return c.with(ctx, env, operatorPatience, func(ctx context.Context, client keyClient) (err error) {
		if !client.public && c.Organization == "" {
			return usagef("operators need --organization; for your own keys, run `sluice login` first")
		}
		if body["organization_id"], err = client.organization(ctx, c.Organization); err != nil {
			return err
		}
		var key shownKey
		if err := client.change(ctx, http.MethodPost, client.root(), body, c.Note, &key); err != nil {
			return err
		}
		if key.RateLimit != nil && c.Output != "json" {
			fmt.Fprintf(escaping(env.stderr), "%s: %s\n", key.ID, keyLimitText(&key.OperatorKey))
		}
		return c.printSecret(env, &key)
	})
}

// expiry reads a time, or a lifetime that begins now.
func expiry(text string, now time.Time) (string, error) {
	if _, err := time.Parse(time.RFC3339, text); err == nil {
		return text, nil
	}
	ago, err := moment("--expires", text, now)
	if err != nil {
		return "", usagef("--expires: want a time as in 2030-01-31T12:00:00Z, or a lifetime as in 12h or 30d, not %q", text)
	}
	return now.Add(now.Sub(ago)).Format(time.RFC3339), nil
}

// printSecret prints a new secret. As text it stands alone on standard output, so that a shell can capture it.
func (f *keyFlags) printSecret(env environment, key *shownKey) error {
	return f.print(env, key, func(w io.Writer) error {
		previous := ""
		if key.PreviousUntil != nil {
			previous = "; the previous one works until " + *key.PreviousUntil
		}
		fmt.Fprintf(escaping(env.stderr), "%s: this secret is shown only once%s\n", key.ID, previous)
		_, err := fmt.Fprintln(w, key.Key)
		return err
	})
}

type keyChange struct {
	namedKey
	Note string `placeholder:"TEXT" help:"Reason, for the audit log (operators)."`
}

type (
	keyEnableCommand  struct{ keyChange }
	keyDisableCommand struct{ keyChange }
)

// Run enables the key.
func (c *keyEnableCommand) Run(ctx context.Context, env environment) error {
	return c.setEnabled(ctx, env, true, "/enable")
}

// Run disables the key.
func (c *keyDisableCommand) Run(ctx context.Context, env environment) error {
	return c.setEnabled(ctx, env, false, "/disable")
}

func (c *keyChange) setEnabled(ctx context.Context, env environment, enabled bool, operatorsCall string) error {
	return c.withKey(ctx, env, func(ctx context.Context, client keyClient, path string) error {
		method, body := http.MethodPatch, map[string]any{"enabled": enabled}
		if !client.public {
			method, path, body = http.MethodPost, path+operatorsCall, map[string]any{}
		}
		var key shownKey
		if err := client.change(ctx, method, path, body, c.Note, &key); err != nil {
			return err
		}
		if key.Enabled != enabled {
			return fmt.Errorf("%s is still %s: enable that key too", key.ID, key.state())
		}
		return c.print(env, &key, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s of %s: %s\n", key.ID, key.OrganizationID, key.state())
			return err
		})
	})
}

type keyRotateCommand struct {
	keyChange
	Grace time.Duration `placeholder:"DURATION" help:"How long the previous secret still works, up to 168h (default: not at all)."`
}

// Run rotates the key.
func (c *keyRotateCommand) Run(ctx context.Context, env environment) error {
	if c.Grace%time.Second != 0 {
		return usagef("--grace: want whole seconds, not %s", c.Grace)
	}
	return c.withKey(ctx, env, func(ctx context.Context, client keyClient, path string) error {
		var key shownKey
		body := map[string]any{"grace_period_seconds": int64(c.Grace / time.Second)}
		if err := client.change(ctx, http.MethodPost, path+"/rotate", body, c.Note, &key); err != nil {
			return err
		}
		return c.printSecret(env, &key)
	})
}

type keyRevokeCommand struct {
	Key          string `arg:"" optional:"" keys:"" help:"The key, as for 'key show'."`
	Organization string `placeholder:"ID" help:"Revoke all keys of this organization instead (operators)."`
	Note         string `placeholder:"TEXT" help:"Reason, for the audit log (operators)."`
	keyFlags
}

// Run revokes the key, or those of the organization.
func (c *keyRevokeCommand) Run(ctx context.Context, env environment) error {
	if (c.Key == "") == (c.Organization == "") {
		return usagef("give a key, or --organization")
	}
	if c.Organization != "" {
		return c.revokeAll(ctx, env)
	}
	return (&namedKey{c.Key, c.keyFlags}).withKey(ctx, env, func(ctx context.Context, client keyClient, path string) (err error) {
		var out any
		var what string
		if client.public {
			what = strings.TrimPrefix(path, client.root()+"/")
			out, err = map[string]string{"id": what}, client.change(ctx, http.MethodDelete, path, map[string]any{}, c.Note, nil)
		} else {
			var key shownKey
			err = client.post(ctx, path+"/revoke", node.NoteRequest{Note: c.Note}, &key)
			out, what = &key, key.ID+" of "+key.OrganizationID
		}
		if err != nil {
			return err
		}
		return c.print(env, out, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s: revoked\n", what)
			return err
		})
	})
}

func (c *keyRevokeCommand) revokeAll(ctx context.Context, env environment) error {
	path, err := organizationPath(c.Organization, "/revoke-keys")
	if err != nil {
		return err
	}
	return c.with(ctx, env, manyKeysPatience, func(ctx context.Context, client keyClient) error {
		if client.public {
			return usagef("--organization is for operators: add --config or --admin")
		}
		var done authapi.RevokedKeys
		if err := client.post(ctx, path, node.NoteRequest{Note: c.Note}, &done); err != nil {
			return err
		}
		return c.print(env, done, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s: %d keys revoked\n", done.OrganizationID, done.Revoked)
			return err
		})
	})
}

type keyRestoreCommand struct {
	Key    string `arg:"" help:"Id of the revoked key (key_…)."`
	Before string `required:"" placeholder:"TIME" help:"A time before the key leaked, as in RFC 3339, or an age such as 12h or 30d. Keys that were made or rotated since then stay disabled."`
	keyFlags
}

// Run enables the keys, page by page. If it fails, it can be run again.
func (c *keyRestoreCommand) Run(ctx context.Context, env environment) error {
	before, err := moment("--before", c.Before, time.Now().UTC())
	if err != nil {
		return err
	}
	if !strings.HasPrefix(c.Key, "key_") || secretForm.MatchString(c.Key) {
		return usagef("give the id of the revoked key, which `sluice key list --disabled` shows after \"disabled by\"")
	}
	return c.with(ctx, env, manyKeysPatience, func(ctx context.Context, client keyClient) error {
		if !client.public {
			return usagef("restore is for the organization: run `sluice login` first; operators enable single keys with `sluice key enable`")
		}
		body := map[string]any{"key_id": c.Key, "before": before.UTC().Format(time.RFC3339Nano)}
		restored := 0
		for query := (url.Values{"limit": {"200"}}); ; {
			var page authapi.OperatorPage[struct{}]
			if err := client.change(ctx, http.MethodPost, client.root()+"/restore?"+query.Encode(), body, "", &page); err != nil {
				return fmt.Errorf("after %d keys: %w", restored, err)
			}
			if restored += len(page.Data); page.NextCursor == nil {
				break
			}
			query.Set("cursor", *page.NextCursor)
		}
		return c.print(env, map[string]int{"restored": restored}, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s: %d keys enabled\n", c.Key, restored)
			return err
		})
	})
}
