package accountcli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// deleteUserTimeout allows for one change in each of the user's organizations.
const deleteUserTimeout = 10 * time.Minute

type userDeleteCommand struct {
	userArgument
	Note string `placeholder:"TEXT" help:"Reason, for the audit log."`
	adminclient.Flags
}

// Run deletes the user.
func (c *userDeleteCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	if !c.Yes {
		return shell.Usagef("deleting a user cannot be undone. It also deletes the organizations that the user owns alone, with all their keys: " +
			"check them with `sluice user show`, then add --yes")
	}
	req := adminclient.NewRequest(adminapi.DeleteUser.For(c.User), adminapi.NoteRequest{Note: c.Note}, deleteUserTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, user operator.User) error {
		keys := "go on working"
		if user.DisabledAt != nil {
			keys = "stay disabled, unless you run `sluice user enable " + user.ID + "`"
		}
		_, err := fmt.Fprintf(w, "%s: deleted\nif the user made keys in other organizations, they %s\n", user.ID, keys)
		if len(user.Remaining) > 0 {
			fmt.Fprintf(env.Stderr, "this account made organizations that other users own; they keep their data until `sluice org delete`:\n  %s\n",
				strings.Join(user.Remaining, "\n  "))
		}
		return err
	})
}
