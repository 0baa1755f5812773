package keycli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

type keyReinstateCommand struct {
	Key          *string `arg:"" optional:"" help:"Id of the revoked key (key_…), or the key itself. '-' reads either from standard input."`
	Organization *string `placeholder:"ID|NAME" help:"Instead, undo one 'key revoke --organization' for this organization. Keys that were revoked in another way stay revoked, and are listed."`
	Since        *string `placeholder:"TIME" help:"With --organization, the time that the revocation has printed, or an earlier one: RFC 3339, a date in UTC, or an age such as 2h. If that covers several revocations, the command only lists them."`
	Note         string  `placeholder:"TEXT" help:"An operator's reason, for the audit log. Only operators and sellers can read it."`
	keyFlags
}

// Run undoes the revocation of the key, or of the organization's keys.
func (c *keyReinstateCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	c.caller = adminclient.OperatorOnly
	if c.Key == nil {
		return c.reinstateAll(ctx, env)
	}
	return (&namedKey{*c.Key, c.keyFlags}).withKey(ctx, env, func(ctx context.Context, client keyClient, id string) error {
		key, err := callKey(ctx, client, adminapi.ReinstateKey.For(id), adminapi.NoteRequest{Note: c.Note})
		if err != nil {
			return err
		}
		return c.Print(env, key, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s of %s: reinstated, and %s\n", key.ID, key.OrganizationID, key.state())
			return err
		})
	})
}

// check refuses empty values too, because they come from a script's unset variable.
func (c *keyReinstateCommand) check() error {
	empty := func(value *string) bool { return value != nil && strings.TrimSpace(*value) == "" }
	switch {
	case empty(c.Key):
		return shell.Usagef("<key> is empty: give the id of the revoked key")
	case empty(c.Organization):
		return shell.Usagef("--organization is empty: give the organization's id or name")
	case empty(c.Since):
		return shell.Usagef("--since is empty: give a time before the revocation")
	case (c.Key == nil) == (c.Organization == nil), (c.Organization == nil) != (c.Since == nil):
		return shell.Usagef("give a key, or --organization with --since")
	}
	return nil
}

// reinstateAll can be run again if it fails.
func (c *keyReinstateCommand) reinstateAll(ctx context.Context, env shell.Env) error {
	if err := adminclient.CheckName(*c.Organization, "an organization"); err != nil {
		return err
	}
	since, err := shell.Moment(env, "--since", *c.Since, time.Now().UTC())
	if err != nil {
		return err
	}
	request := adminapi.ReinstateKeysRequest{Since: since.UTC().Format(time.RFC3339Nano), NoteRequest: adminapi.NoteRequest{Note: c.Note}}
	return c.with(ctx, env, manyKeysTimeout, func(ctx context.Context, client keyClient) error {
		org, err := client.Organization(ctx, *c.Organization)
		if err != nil {
			return err
		}
		done, err := adminclient.Call(ctx, client.Client, adminapi.ReinstateKeys.For(org), request)
		if err != nil {
			return err
		}
		err = c.Print(env, done, func(w io.Writer) error {
			for _, key := range done.LeftKeys {
				fmt.Fprintf(w, "%s stays revoked: %s\n", key.ID, key.Detail)
			}
			_, err := fmt.Fprintf(w, "%s: %d keys reinstated, %d stay revoked\n", done.OrganizationID, done.Reinstated, done.Left)
			return err
		})
		adviseAfterReinstating(env.Stderr, &done)
		return err
	})
}

func adviseAfterReinstating(w io.Writer, done *operator.ReinstatedKeys) {
	if done.Reinstated == 0 && done.Left == 0 {
		fmt.Fprintln(w, "sluice: no revocation since then is recorded; try an earlier --since. Records last seven days, and begin with level 8")
	}
	if done.Suspended > 0 {
		fmt.Fprintf(w, "sluice: %d of the reinstated keys are disabled, because the key that created them stays revoked; see `sluice key list --disabled`\n",
			done.Suspended)
	}
	stolen := func(k operator.LeftKey) bool {
		return k.Reason == operator.ReasonLeaked || k.Reason == operator.ReasonRecovery
	}
	if done.Reinstated > 0 && slices.ContainsFunc(done.LeftKeys, stolen) {
		fmt.Fprintln(w, "sluice: if a leaked key or password could manage keys, a thief may know others; review `sluice key list --changed-since TIME`")
	}
}

// tellUndo prints the command that undoes a revocation.
func tellUndo(env shell.Env, undoable bool, arguments string) {
	if !undoable {
		fmt.Fprintln(env.Stderr, "sluice: this cannot be undone")
		return
	}
	fmt.Fprintf(shell.Escaping(env.Stderr), "sluice: for seven days, an operator can undo this with `sluice key reinstate %s`\n", arguments)
}
