// Package requestcli implements `sluice requests`, which prints the latest entries of the nodes' request logs.
//
// Standard output contains only entries, one on each line and the oldest first. Gaps in the list are reported on standard error.
package requestcli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/keycli"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// pollInterval is the pause between two calls of --follow.
const pollInterval = 250 * time.Millisecond

// Command is `sluice requests`.
type Command struct {
	Follow bool    `short:"f" help:"Keep printing new requests until Ctrl-C. --timeout then applies to each poll."`
	Key    *string `placeholder:"KEY" help:"Only this key: its id or name, or the key itself, which is hashed locally and never sent. '-' reads it from standard input."`
	Owner  *string `placeholder:"OWNER" help:"Only the keys of this owner."`
	Route  *string `placeholder:"NAME" help:"Only this route."`
	Status *string `placeholder:"STATUS" help:"Only a status such as 429, a class such as 5xx, or 'failed' for 400 and above and for responses that were cut off."`
	Limit  int     `default:"50" help:"How many of the latest requests to print (1 to 1000)."`
	adminclient.Flags
}

// Run prints the latest records, and with --follow those that come later.
func (c *Command) Run(ctx context.Context, env shell.Env) error {
	client, first, cancel, err := c.Begin(ctx, env, adminclient.DefaultTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	query, err := c.query(first, env, client)
	if err != nil {
		return err
	}
	list, err := adminclient.Call(first, client, adminapi.ListRequests, query)
	if p, ok := errors.AsType[*web.AdminProblem](err); ok && p.Status == http.StatusNotFound {
		return fmt.Errorf("the node at %s runs a release that has no request log: upgrade it, or ask another node", client.Name)
	}
	if err != nil {
		return err
	}
	out := &printer{stdout: shell.Escaping(env.Stdout), stderr: shell.Escaping(env.Stderr), json: c.Output == "json"}
	if err := out.print(&list); err != nil {
		return err
	}
	out.sayReach(&list)
	if !c.Follow {
		return nil
	}
	ctx, _, stop := shell.UntilSignal(ctx)
	defer stop()
	query.Set("limit", strconv.Itoa(adminapi.MaxRequests))
	query.Set("after", list.Cursor)
	return c.follow(ctx, client, query, out)
}

func (c *Command) query(ctx context.Context, env shell.Env, client *adminclient.Client) (url.Values, error) {
	query := url.Values{"limit": {strconv.Itoa(c.Limit)}}
	for name, value := range map[string]*string{"owner": c.Owner, "route": c.Route, "status": c.Status} {
		if value != nil {
			query.Set(name, *value)
		}
	}
	if c.Key == nil {
		return query, nil
	}
	id, err := keycli.KeyID(ctx, env, client, *c.Key)
	query.Set("key_id", id)
	return query, err
}

// follow prints new records until ctx ends. It waits for a node that does not answer, because the node may be restarting.
func (c *Command) follow(ctx context.Context, client *adminclient.Client, query url.Values, out *printer) error {
	lost := false
	for {
		if !tick.Pause(ctx, pollInterval) {
			return nil
		}
		call, cancel := context.WithTimeout(ctx, c.Timeout)
		list, err := adminclient.Call(call, client, adminapi.ListRequests, query)
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case isFinal(err):
			return err
		case err != nil:
			if !lost {
				out.say("no response from %s; trying again", client.Name)
			}
			lost = true
			continue
		case lost:
			out.say("%s responds again", client.Name)
		}
		lost = false
		query.Set("after", list.Cursor)
		if err := out.print(&list); err != nil {
			return err
		}
	}
}

// isFinal reports whether the node has refused a call, and would refuse it again.
func isFinal(err error) bool {
	if p, ok := errors.AsType[*web.AdminProblem](err); ok {
		return p.Status < http.StatusInternalServerError
	}
	_, wrong := errors.AsType[*shell.UsageError](err)
	return wrong
}

// printer prints one list after the other. It names a node that sends no records only when that begins.
type printer struct {
	stdout, stderr io.Writer
	json           bool
	missing        []string // as in the previous list
}

func (p *printer) say(format string, args ...any) {
	fmt.Fprintf(p.stderr, "sluice: "+format+"\n", args...)
}

func (p *printer) print(list *adminapi.Requests) error {
	if len(list.SkippedOn) > 0 {
		p.say("requests of %s may have been missed: they came too fast, or the node has restarted", strings.Join(list.SkippedOn, ", "))
	}
	encoder := json.NewEncoder(p.stdout)
	encoder.SetEscapeHTML(false)
	for _, r := range slices.Backward(list.Data) {
		var err error
		if p.json {
			err = encoder.Encode(r)
		} else {
			_, err = fmt.Fprintln(p.stdout, line(&r))
		}
		if err != nil {
			return err
		}
	}
	if names := without(list.MissingNodes, p.missing); names != "" {
		p.say("no response from %s: the requests there are missing", names)
	}
	p.missing = list.MissingNodes
	return nil
}

// without joins the names that known lacks.
func without(names, known []string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(known, name) }), ", ")
}

// sayReach says how far back the nodes remember the requests that the filters select.
func (p *printer) sayReach(list *adminapi.Requests) {
	if list.Since == nil {
		return
	}
	reach := "the records reach back to " + list.Since.Format(time.RFC3339)
	switch {
	case len(list.Data) == 0:
		p.say("no request matches; %s", reach)
	case list.More:
		p.say("these are the latest %d (see --limit); %s", len(list.Data), reach)
	default:
		p.say("%s", reach)
	}
}

// line returns a record as text. The columns of fixed width come first.
func line(r *requestlog.Record) string {
	words := []string{
		r.Time, shell.Word(r.RequestID), strconv.Itoa(r.Status), fmt.Sprintf("%7.1fms", r.DurationMS),
		shell.Word(r.Client), shell.Word(r.Method), shell.Word(r.Path),
	}
	for _, field := range [][2]string{
		{"code", r.Code}, {"refused_by", strings.Join(r.RefusedBy, ",")}, {"shadow_refused_by", strings.Join(r.ShadowRefusedBy, ",")}, {"route", r.Route},
		{"key", r.KeyID}, {"owner", r.Owner}, {"user", r.UserID}, {"issuer", r.Issuer}, {"node", r.Node}, {"setting", r.Setting}, {"values", r.Values},
	} {
		if field[1] != "" {
			words = append(words, field[0]+"="+shell.Word(field[1]))
		}
	}
	return strings.Join(words, " ")
}
