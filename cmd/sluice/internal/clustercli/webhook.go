package clustercli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// WebhookCommand is `sluice webhook`.
type WebhookCommand struct {
	List webhookListCommand `cmd:"" help:"List the webhooks, and their delivery progress."`
	Test webhookTestCommand `cmd:"" help:"Send a signed test message from the node that handles this command."`
	Skip webhookSkipCommand `cmd:"" help:"Skip an event that the receiver refuses, so that the later ones are delivered."`
}

type webhookListCommand struct{ adminclient.Flags }

// Run prints the webhooks.
func (c *webhookListCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.ListWebhooks, nil, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, page operator.Page[adminapi.Webhook]) error {
		rows := [][]string{{"NAME", "URL", "EVENTS", "DELIVERED", "PENDING", "DROPPED", "STATE"}}
		for _, h := range page.Data {
			rows = append(rows, []string{
				h.Name, shell.OrDash(h.URL), shell.OrDash(strings.Join(h.Events, ",")),
				fmt.Sprint(h.Delivered), fmt.Sprint(h.Pending), fmt.Sprint(h.Dropped), cmp.Or(h.Problem, "ok"),
			})
		}
		err := shell.WriteRows(w, rows)
		for _, h := range page.Data {
			if h.Problem != "" && h.NextEventID != "" {
				fmt.Fprintf(w, "> %s waits for %s (%s); if the receiver refuses only this event, run `sluice webhook skip %[1]s %[2]s`\n",
					h.Name, h.NextEventID, h.NextEvent)
			}
		}
		return err
	})
}

type webhookTestCommand struct {
	Webhook string `arg:"" optional:"" omitted:"all webhooks" help:"The name or URL of a configured webhook. Default: all."`
	adminclient.Flags
}

// Run prints each receiver's result. It fails unless all have accepted the message.
func (c *webhookTestCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.TestWebhooks, adminapi.WebhookTest{Webhook: c.Webhook}, adminclient.DefaultTimeout)
	page, err := adminclient.Fetch(ctx, &c.Flags, env, req)
	if err != nil {
		return err
	}
	var failed error
	rows := [][]string{{"NAME", "URL", "RESULT"}}
	for _, r := range page.Data {
		rows = append(rows, []string{r.Name, r.URL, cmp.Or(r.Error, "delivered")})
		if r.Error != "" {
			failed = errors.New("a test message was not delivered")
		}
	}
	return cmp.Or(c.Print(env, page, func(w io.Writer) error { return shell.WriteRows(w, rows) }), failed)
}

type webhookSkipCommand struct {
	Webhook string `arg:"" help:"The webhook's name."`
	Event   string `arg:"" help:"The id of its first pending event, from 'sluice webhook list'. 'all' discards the queue of a webhook that no node has."`
	adminclient.Flags
}

// Run skips the event.
func (c *webhookSkipCommand) Run(ctx context.Context, env shell.Env) error {
	skip := adminapi.WebhookSkip{Webhook: c.Webhook, EventID: c.Event}
	req := adminclient.NewRequest(adminapi.SkipWebhookEvent, skip, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, s adminapi.WebhookSkipped) error {
		_, err := fmt.Fprintf(w, "%s has skipped %s (%s); the audit log keeps skipped events\n", s.Webhook, s.EventID, s.Event)
		return err
	})
}
