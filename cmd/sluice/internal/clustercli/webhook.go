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
	List webhookListCommand `cmd:"" help:"List the webhooks, and how far their delivery has come."`
	Test webhookTestCommand `cmd:"" help:"Send a signed test message from the node that answers."`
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
		return shell.WriteRows(w, rows)
	})
}

type webhookTestCommand struct {
	Webhook string `arg:"" optional:"" help:"The name or URL of a configured webhook. Default: all."`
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
