package accountcli

import (
	"context"
	"fmt"
	"io"
	"net/url"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// SessionCommand is `sluice session`.
type SessionCommand struct {
	List sessionListCommand `cmd:"" help:"List the active sessions of a user."`
	End  sessionEndCommand  `cmd:"" help:"Revoke one session."`
}

type sessionListCommand struct {
	User *string `arg:"" optional:"" help:"Id, user name or e-mail address (operators). Without it, list your own sessions."`
	callFlags
}

// Run prints the sessions.
func (c *sessionListCommand) Run(ctx context.Context, env shell.Env) error {
	if c.User == nil {
		return c.with(ctx, env, adminclient.UserFirst, listOwnSessions)
	}
	if err := adminclient.CheckName(*c.User, "a user"); err != nil {
		return err
	}
	return c.with(ctx, env, adminclient.OperatorOnly, func(ctx context.Context, at call) error {
		page, err := adminclient.Call(ctx, at.Client, adminapi.ListSessions.For(*c.User), nil)
		if err != nil {
			return err
		}
		return printSessions(at, page.Data)
	})
}

func listOwnSessions(ctx context.Context, at call) error {
	if !at.Public {
		return shell.Usagef("name a user, or run `sluice login` to list your own sessions")
	}
	var sessions []operator.Session
	_, err := adminclient.EachListed(ctx, at.Client, publicListSessions, url.Values{}, adminclient.MaxListed, func(s *operator.Session) error {
		sessions = append(sessions, *s)
		return nil
	})
	if err != nil {
		return err
	}
	return printSessions(at, sessions)
}

func printSessions(at call, sessions []operator.Session) error {
	return at.flags.Print(at.env, sessions, func(w io.Writer) error {
		for _, s := range sessions {
			fmt.Fprintf(w, "%s began %s, refreshed %s, from %s, %s\n", s.ID, s.CreatedAt, s.RefreshedAt, shell.OrDash(shell.TextOf(s.IP)), shell.OrDash(shell.TextOf(s.UserAgent)))
		}
		return nil
	})
}

type sessionEndCommand struct {
	Session string `arg:"" help:"Id of the session (ses_…)."`
	Note    string `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	callFlags
}

// Run ends the session.
func (c *sessionEndCommand) Run(ctx context.Context, env shell.Env) error {
	if err := adminclient.CheckName(c.Session, "a session"); err != nil {
		return err
	}
	return c.with(ctx, env, adminclient.OperatorFirst, func(ctx context.Context, at call) error {
		to := at.Choose(publicEndSession.For(c.Session), adminapi.EndSession.Endpoint.For(c.Session))
		return at.remove(ctx, to, c.Note, c.Session, " has ended")
	})
}
