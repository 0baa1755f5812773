package accountcli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// deleteUserTimeout allows for one change in each of the user's organizations.
const deleteUserTimeout = 10 * time.Minute

type userDeleteCommand struct {
	userArgument
	Note string `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// Run names the money of the user's organizations, and deletes the user.
func (c *userDeleteCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	client, ctx, cancel, err := c.Begin(ctx, env, deleteUserTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	findMoney(ctx, client, func(ctx context.Context, m *money) error {
		user, err := adminclient.Call(ctx, client, adminapi.GetUser.For(c.User), nil)
		if err != nil {
			return err
		}
		return m.addUser(ctx, user)
	}).warn(env)
	if !c.Yes {
		return shell.Usagef("only a backup can undo the deletion of a user. It also deletes the organizations that the user owns alone, with all their keys: " +
			"check them with `sluice user show`, then add --yes")
	}
	user, err := adminclient.Call(ctx, client, adminapi.DeleteUser.For(c.User), adminapi.NoteRequest{Note: c.Note})
	if err != nil {
		return err
	}
	return c.Print(env, user, func(w io.Writer) error {
		keys := "keep working"
		switch {
		case user.KeepSellerKeys:
			keys = "keep working in sellers, and stay disabled elsewhere"
		case user.DisabledAt != nil:
			keys = "stay disabled, unless you run `sluice user enable " + user.ID + "`"
		}
		_, err := fmt.Fprintf(w, "%s: deleted\nif the user created keys in other organizations, they %s\n", user.ID, keys)
		if len(user.Remaining) > 0 {
			fmt.Fprintf(env.Stderr, "this account created organizations that other users own; they keep their data until `sluice org delete`:\n  %s\n",
				strings.Join(user.Remaining, "\n  "))
		}
		return err
	})
}
