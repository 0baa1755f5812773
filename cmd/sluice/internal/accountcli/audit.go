package accountcli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"time"

	"sluice/authapi/cluster"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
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
		return showList(ctx, at, at.Choose(publicAudit, adminapi.ListAuditEvents.Endpoint), query, c.Limit, writeEvent)
	})
}

func writeEvent(w io.Writer, e *cluster.AuditEntry) error {
	detail := ""
	for _, name := range slices.Sorted(maps.Keys(e.Detail)) {
		detail += fmt.Sprintf(" %s=%q", name, e.Detail[name])
	}
	_, err := fmt.Fprintf(w, "%s %s %s %s:%s -> %s:%s %s %s%s\n", e.At, e.Result, e.Event, e.Actor.Type, shell.OrDash(shell.TextOf(e.Actor.ID)),
		e.Subject.Type, shell.OrDash(shell.TextOf(e.Subject.ID)), shell.OrDash(shell.TextOf(e.OrganizationID)), shell.OrDash(shell.TextOf(e.IP)), detail)
	return err
}
