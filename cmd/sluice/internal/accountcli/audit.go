package accountcli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"time"

	"sluice/authapi/replica"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/report/webhook"
)

// AuditCommand is `sluice audit`.
type AuditCommand struct {
	Organization string `placeholder:"ID|NAME" help:"Only this organization's events (default: that of your credential; for operators all events)."`
	Event        string `placeholder:"NAME" help:"One event, or a group of them like 'user.*'."`
	Actor        string `placeholder:"ID" help:"Id of a user or a key."`
	Subject      string `placeholder:"ID" help:"Id of the object that was changed or requested."`
	Request      string `placeholder:"ID" help:"Request id, as shown in the response. Also finds each client's last refused requests, including rate-limited ones."`
	Result       string `placeholder:"RESULT" help:"success, failure or denied."`
	Since        string `placeholder:"TIME" help:"Start time, inclusive: RFC 3339, a date in UTC, or an age such as 10m or 3d."`
	Until        string `placeholder:"TIME" help:"End time, exclusive, in the same form as --since."`
	limitFlag
	callFlags
}

// Run prints events, the newest first. As JSON it is a line each, so that a long list can be read as it comes.
func (c *AuditCommand) Run(ctx context.Context, env shell.Env) error {
	query := url.Values{}
	for name, value := range map[string]string{
		"organization_id": c.Organization, "event": c.Event, "actor": c.Actor, "subject": c.Subject, "result": c.Result, "request_id": c.Request,
	} {
		if value != "" {
			query.Set(name, value)
		}
	}
	now := time.Now()
	for name, value := range map[string]string{"since": c.Since, "until": c.Until} {
		if value == "" {
			continue
		}
		at, err := shell.Moment(env, "--"+name, value, now)
		if err != nil {
			return err
		}
		query.Set(name, at.Format(time.RFC3339Nano))
	}
	return c.with(ctx, env, adminclient.OperatorFirst, func(ctx context.Context, at call) error {
		if err := at.ResolveQuery(ctx, query); err != nil {
			return err
		}
		stdout := &watchedWriter{Writer: env.Stdout}
		at.env.Stdout = stdout
		err := showList(ctx, at, at.Choose(publicAudit, adminapi.ListAuditEvents.Endpoint), query, c.Limit, writeEvent)
		if err == nil && !stdout.written {
			c.warnOfFilters(env)
		}
		return err
	})
}

// watchedWriter notes whether anything was written.
type watchedWriter struct {
	io.Writer
	written bool
}

func (w *watchedWriter) Write(p []byte) (int, error) {
	w.written = true
	return w.Writer.Write(p)
}

// idForm matches the ids that Sluice makes. Some actors and subjects have names instead, such as operators and owners.
var idForm = regexp.MustCompile(`^[a-z]+_\d[0-9a-z]*$`)

// warnOfFilters names the filters that may be the reason for an empty list, which would otherwise read as "nothing has happened".
func (c *AuditCommand) warnOfFilters(env shell.Env) {
	for _, f := range [][2]string{{"--actor", c.Actor}, {"--subject", c.Subject}} {
		if f[1] != "" && !idForm.MatchString(f[1]) {
			shell.Warn(env, fmt.Sprintf("no event was found, but %s %q is not an id: for a user, a key or an organization, "+
				"take the id from `sluice user list`, `sluice key list` or `sluice org list`", f[0], f[1]))
		}
	}
	if c.Event != "" && !webhook.KnownEvent(c.Event) {
		shell.Warn(env, fmt.Sprintf("--event %q matches no known event: docs/reference/events.md lists the names", c.Event))
	}
}

func writeEvent(w io.Writer, e *replica.AuditEntry) error {
	detail := ""
	for _, name := range slices.Sorted(maps.Keys(e.Detail)) {
		detail += fmt.Sprintf(" %s=%q", name, e.Detail[name])
	}
	_, err := fmt.Fprintf(w, "%s %s %s %s:%s -> %s:%s %s %s%s\n", e.At, e.Result, e.Event, e.Actor.Type, shell.OrDash(shell.TextOf(e.Actor.ID)),
		e.Subject.Type, shell.OrDash(shell.TextOf(e.Subject.ID)), shell.OrDash(shell.TextOf(e.OrganizationID)), shell.OrDash(shell.TextOf(e.IP)), detail)
	return err
}
