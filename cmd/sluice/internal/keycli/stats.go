package keycli

import (
	"context"
	"encoding/json"
	"io"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
)

type keyStatsCommand struct {
	Organization string `placeholder:"ID|NAME" help:"The organization (default: that of your credential)."`
	adminclient.CallerFlags
}

// Run prints the counts.
func (c *keyStatsCommand) Run(ctx context.Context, env shell.Env) error {
	return c.As(ctx, env, adminclient.UserOnly, adminclient.DefaultTimeout, func(ctx context.Context, client *adminclient.Client) error {
		org, err := client.Organization(ctx, c.Organization)
		if err != nil {
			return err
		}
		return adminclient.Show(ctx, &c.Flags, env, client, publicKeyStats.For(org), nil, func(w io.Writer, stats map[string]json.RawMessage) error {
			return writeColumns(w, []map[string]json.RawMessage{stats}, []string{"keys", "live", "test", "expired", "never_used", "used_last_day", "complete"})
		})
	})
}
