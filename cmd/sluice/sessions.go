package main

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"

	"sluice/authapi"
	"sluice/node"
)

type sessionCommand struct {
	List sessionListCommand `cmd:"" help:"List the live sessions of a user."`
	End  sessionEndCommand  `cmd:"" help:"End one session."`
}

type sessionListCommand struct {
	userArgument
	adminFlags
}

// Run prints the sessions.
func (c *sessionListCommand) Run(ctx context.Context, env environment) error {
	path, err := c.path("/sessions")
	if err != nil {
		return err
	}
	page, err := fetch[authapi.OperatorPage[authapi.OperatorSession]](ctx, &c.adminFlags, env, getRequest(path, operatorPatience))
	if err != nil {
		return err
	}
	return c.print(env, page.Data, func(w io.Writer) error {
		for _, s := range page.Data {
			fmt.Fprintf(w, "%s began %s, refreshed %s, from %s, %s\n", s.ID, s.CreatedAt, s.RefreshedAt, orDash(textOf(s.IP)), orDash(textOf(s.UserAgent)))
		}
		return nil
	})
}

type sessionEndCommand struct {
	Session string `arg:"" help:"Id of the session (ses_…)."`
	Note    string `placeholder:"TEXT" help:"Reason, for the audit log."`
	adminFlags
}

// Run ends the session.
func (c *sessionEndCommand) Run(ctx context.Context, env environment) error {
	if strings.Trim(c.Session, ".") == "" {
		return usagef("%q is not a session", c.Session)
	}
	req := postRequest("/v1/sessions/"+url.PathEscape(c.Session)+"/end", node.NoteRequest{Note: c.Note}, operatorPatience)
	if _, err := fetch[struct{}](ctx, &c.adminFlags, env, req); err != nil {
		return err
	}
	return c.print(env, map[string]string{"id": c.Session}, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s has ended\n", c.Session)
		return err
	})
}
