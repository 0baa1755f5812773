package keycli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/operator"
	"sluice/authapi/policy/advice"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

type keyCreateCommand struct {
	Name         string            `arg:"" help:"Name of the key."`
	Scope        []string          `placeholder:"SCOPE" help:"What the key may do; repeat for several. A key without scopes passes only rules that require none, and manages nothing."`
	Organization string            `placeholder:"ID|NAME" omitted:"the default organization" help:"The key's organization (default: that of your credential; for operators the organization 'default')."`
	Owner        *string           `placeholder:"TEXT" help:"Your id of the customer who gets the key."`
	Metadata     map[string]string `mapsep:"none" placeholder:"NAME=VALUE" help:"A metadata entry; repeat for several."`
	Network      []string          `sep:"none" placeholder:"CIDR" help:"Allow only this address or network; repeat for several."`
	Environment  *string           `enum:"live,test" help:"live or test (default: that of the calling key, otherwise live). A test key passes every route whose rules do not name environments."`
	Expires      *string           `placeholder:"TIME" help:"When the key expires: RFC 3339, a date in UTC, or a lifetime such as 30d."`
	Note         string            `placeholder:"TEXT" help:"An operator's reason, for the audit log. Only operators and sellers can read it."`
	keyLimitFlags
	keyFlags
}

// Run creates the key.
func (c *keyCreateCommand) Run(ctx context.Context, env shell.Env) (err error) {
	body := map[string]any{
		"name": c.Name, "environment": c.Environment, "owner": c.Owner, "metadata": c.Metadata, "allowed_networks": c.Network,
	}
	if len(c.Scope) > 0 {
		body["scopes"] = c.Scope
	}
	limit, err := c.parse()
	if err != nil {
		return err
	}
	if err := putLimit(env, body, limit, nil); err != nil {
		return err
	}
	if c.Expires != nil {
		if body["expires_at"], err = shell.Expiry(env, "--expires", c.Expires, time.Now()); err != nil {
			return err
		}
	}
	return c.with(ctx, env, adminclient.DefaultTimeout, func(ctx context.Context, client keyClient) (err error) {
		if !client.Public && c.Organization == "" {
			client.AwaitStart(ctx, env, c.Timeout/2) // this may be the first command after the node's start
		}
		if body["organization_id"], err = client.Organization(ctx, c.Organization); err != nil {
			return err
		}
		var key shownKey
		if err := client.change(ctx, client.Choose(publicCreateKey, adminapi.CreateKey.Endpoint), body, c.Note, &key); err != nil {
			return err
		}
		client.warnOfScopes(&key)
		if key.RateLimit != nil && c.Output != "json" {
			fmt.Fprintf(shell.Escaping(env.Stderr), "%s: %s\n", key.ID, keyLimitText(&key.keyFields))
		}
		return c.printSecret(env, &key)
	})
}

// warnOfScopes gives the one warning that follows from the key alone, because a node warns only operators and sellers.
func (c keyClient) warnOfScopes(key *shownKey) {
	if warning := advice.ScopeWarning(key.Scopes, shell.TextOf(key.Owner), key.Environment); warning != "" {
		c.Warn(key.ID + ": " + warning)
	}
}

// printSecret prints a new secret. As text it stands alone on standard output, so that a shell can capture it.
func (f *keyFlags) printSecret(env shell.Env, key *shownKey) error {
	return f.Print(env, key, func(w io.Writer) error {
		previous := ""
		if key.PreviousUntil != nil {
			previous = "; the previous one works until " + *key.PreviousUntil
		}
		fmt.Fprintf(shell.Escaping(env.Stderr), "%s: this secret is shown only once%s\n", key.ID, previous)
		_, err := fmt.Fprintln(w, key.Key)
		return err
	})
}

type keyChange struct {
	namedKey
	Note string `placeholder:"TEXT" help:"An operator's reason, for the audit log. Only operators and sellers can read it."`
}

type (
	keyEnableCommand  struct{ keyChange }
	keyDisableCommand struct{ keyChange }
)

// Run enables the key.
func (c *keyEnableCommand) Run(ctx context.Context, env shell.Env) error {
	return c.setEnabled(ctx, env, true, adminapi.EnableKey.Endpoint)
}

// Run disables the key.
func (c *keyDisableCommand) Run(ctx context.Context, env shell.Env) error {
	return c.setEnabled(ctx, env, false, adminapi.DisableKey.Endpoint)
}

func (c *keyChange) setEnabled(ctx context.Context, env shell.Env, enabled bool, operatorsCall adminapi.Endpoint) error {
	return c.withKey(ctx, env, func(ctx context.Context, client keyClient, id string) error {
		to, body := publicUpdateKey, map[string]any{"enabled": enabled}
		if !client.Public {
			to, body = operatorsCall, map[string]any{}
		}
		var key shownKey
		if err := client.change(ctx, to.For(id), body, c.Note, &key); err != nil {
			return err
		}
		if key.Enabled != enabled {
			return fmt.Errorf("%s is still %s: %s", key.ID, key.state(), key.cure())
		}
		defer adminclient.TellAffected(env, key.AffectedKeys)
		return c.Print(env, &key, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s of %s: %s\n", key.ID, key.OrganizationID, key.state())
			return err
		})
	})
}

type keyRotateCommand struct {
	keyChange
	Grace time.Duration `placeholder:"DURATION" help:"How long the previous secret still works, up to 7d (default: not at all). A rotation ends the grace period of an earlier one."`
}

// Run rotates the key.
func (c *keyRotateCommand) Run(ctx context.Context, env shell.Env) error {
	if c.Grace%time.Second != 0 {
		return shell.Usagef("--grace: want whole seconds, not %s", c.Grace)
	}
	return c.withKey(ctx, env, func(ctx context.Context, client keyClient, id string) error {
		if err := client.announceEndOfGrace(ctx, id); err != nil {
			return err
		}
		var key shownKey
		body := map[string]any{"grace_period_seconds": int64(c.Grace / time.Second)}
		to := client.Choose(publicRotateKey.For(id), adminapi.RotateKey.Endpoint.For(id))
		if err := client.change(ctx, to, body, c.Note, &key); err != nil {
			return err
		}
		return c.printSecret(env, &key)
	})
}

type keyRevokeCommand struct {
	Key          string `arg:"" optional:"" keys:"" omitted:"all keys of --organization" help:"The key, as for 'key show'."`
	Organization string `placeholder:"ID|NAME" omitted:"one key" help:"Revoke all keys of this organization instead (operators)."`
	Note         string `placeholder:"TEXT" help:"An operator's reason, for the audit log. Only operators and sellers can read it."`
	keyFlags
}

// Run revokes the key, or those of the organization.
func (c *keyRevokeCommand) Run(ctx context.Context, env shell.Env) error {
	if (c.Key == "") == (c.Organization == "") {
		return shell.Usagef("give a key, or --organization")
	}
	if c.Organization != "" {
		c.caller = adminclient.OperatorOnly
		return c.revokeAll(ctx, env)
	}
	return (&namedKey{c.Key, c.keyFlags}).withKey(ctx, env, func(ctx context.Context, client keyClient, id string) (err error) {
		if err := client.confirmDescendants(ctx, id); err != nil {
			return err
		}
		var out any
		var what string
		var affected *organization.AffectedKeys
		undoable := true // the public API does not say
		if client.Public {
			// The revocation's answer has no body. A key that cannot be read must still be revoked.
			if key, err := client.get(ctx, id); err == nil {
				affected = organization.StoppedWith(&key.KeyBody)
			}
			what = id
			out, err = map[string]string{"id": what}, client.change(ctx, publicRevokeKey.For(id), map[string]any{}, c.Note, nil)
		} else {
			var key *shownKey
			key, err = callKey(ctx, client, adminapi.RevokeKey.For(id), adminapi.NoteRequest{Note: c.Note})
			out, what = key, key.ID+" of "+key.OrganizationID
			affected = cmp.Or(key.AffectedKeys, organization.StoppedWith(&key.KeyBody)) // keys that were only disabled end too
			id, undoable = key.ID, key.Undoable
		}
		if err != nil {
			return err
		}
		defer tellUndo(env, undoable, id)
		adminclient.TellAffected(env, affected)
		if affected != nil {
			fmt.Fprintf(env.Stderr, "`sluice key restore %s --before TIME` enables those that have an owner\n", id)
		}
		return c.Print(env, out, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s: revoked\n", what)
			return err
		})
	})
}

func (c *keyRevokeCommand) revokeAll(ctx context.Context, env shell.Env) error {
	if err := adminclient.CheckName(c.Organization, "an organization"); err != nil {
		return err
	}
	return c.with(ctx, env, manyKeysTimeout, func(ctx context.Context, client keyClient) error {
		org, err := client.Organization(ctx, c.Organization)
		if err != nil {
			return err
		}
		if err := client.confirmAll(ctx, org); err != nil {
			return err
		}
		done, err := adminclient.Call(ctx, client.Client, adminapi.RevokeKeys.For(org), adminapi.NoteRequest{Note: c.Note})
		if err != nil {
			return err
		}
		client.Tell("all keys of the organization %s are revoked", org)
		if done.Revoked > 0 {
			defer tellUndo(env, done.UndoSince != "", "--organization "+done.OrganizationID+" --since "+done.UndoSince)
		}
		return c.Print(env, done, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s: %d keys revoked\n", done.OrganizationID, done.Revoked)
			return err
		})
	})
}

type keyRestoreCommand struct {
	Key    string `arg:"" help:"Id of the revoked key (key_…)."`
	Before string `required:"" placeholder:"TIME" help:"A time before the key leaked: RFC 3339, a date in UTC, or an age such as 12h or 30d. Keys that were shown or changed since then stay disabled."`
	keyFlags
}

// Run enables the keys. If it fails, it can be run again.
func (c *keyRestoreCommand) Run(ctx context.Context, env shell.Env) error {
	before, err := shell.Moment(env, "--before", c.Before, time.Now().UTC())
	if err != nil {
		return err
	}
	if !strings.HasPrefix(c.Key, "key_") || secretForm.MatchString(c.Key) {
		return shell.Usagef("give the id of the revoked key, which `sluice key list --disabled` shows after \"disabled by\"")
	}
	return c.with(ctx, env, manyKeysTimeout, func(ctx context.Context, client keyClient) error {
		restored, err := c.restore(ctx, client, before.UTC().Format(time.RFC3339Nano))
		if err != nil {
			return err
		}
		return c.Print(env, map[string]int{"restored": restored}, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s: %d keys enabled\n", c.Key, restored)
			fmt.Fprintf(env.Stderr, "sluice: a thief may know other keys; review `sluice key list --changed-since %s`\n",
				before.UTC().Format(time.RFC3339))
			return err
		})
	})
}

// restore returns how many keys it has enabled. The public API enables one page with each call.
func (c *keyRestoreCommand) restore(ctx context.Context, client keyClient, before string) (restored int, err error) {
	if !client.Public {
		done, err := adminclient.Call(ctx, client.Client, adminapi.RestoreKeys.For(c.Key), adminapi.RestoreKeysRequest{Before: before})
		return done.Restored, err
	}
	body := map[string]any{"key_id": c.Key, "before": before}
	for query := (url.Values{"limit": {"200"}}); ; {
		var page operator.Page[struct{}]
		if err := client.Do(ctx, publicRestoreKeys, query, body, &page); err != nil {
			return restored, fmt.Errorf("after %d keys: %w", restored, err)
		}
		if restored += len(page.Data); page.NextCursor == nil {
			return restored, nil
		}
		adminclient.NextPage(ctx, query, *page.NextCursor)
	}
}
