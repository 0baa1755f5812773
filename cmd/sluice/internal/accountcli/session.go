package accountcli

import (
	"context"
	"fmt"
	"io"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// SessionCommand is `sluice session`.
type SessionCommand struct {
	List sessionListCommand `cmd:"" help:"List the live sessions of a user."`
	End  sessionEndCommand  `cmd:"" help:"End one session."`
}

type sessionListCommand struct {
	userArgument
	adminclient.Flags
}

// Run prints the sessions.
func (c *sessionListCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.ListSessions.For(c.User), nil, adminclient.DefaultTimeout)
	page, err := adminclient.Fetch(ctx, &c.Flags, env, req)
	if err != nil {
		return err
	}
	return c.Print(env, page.Data, func(w io.Writer) error {
		for _, s := range page.Data {
			fmt.Fprintf(w, "%s began %s, refreshed %s, from %s, %s\n", s.ID, s.CreatedAt, s.RefreshedAt, shell.OrDash(shell.TextOf(s.IP)), shell.OrDash(shell.TextOf(s.UserAgent)))
		}
		return nil
	})
}

type sessionEndCommand struct {
	Session string `arg:"" help:"Id of the session (ses_…)."`
	Note    string `placeholder:"TEXT" help:"Reason, for the audit log."`
	adminclient.Flags
}

// Run ends the session.
func (c *sessionEndCommand) Run(ctx context.Context, env shell.Env) error {
	if err := adminclient.CheckName(c.Session, "a session"); err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.EndSession.For(c.Session), adminapi.NoteRequest{Note: c.Note}, adminclient.DefaultTimeout)
	if _, err := adminclient.Fetch(ctx, &c.Flags, env, req); err != nil {
		return err
	}
	return c.Print(env, map[string]string{"id": c.Session}, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s has ended\n", c.Session)
		return err
	})
}
