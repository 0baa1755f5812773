package keycli

import (
	"context"
	"encoding/json"
	"io"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

type keyStatsCommand struct {
	Organization string `placeholder:"ID|NAME" help:"The organization (default: that of your credential, or 'default' for operators)."`
	adminclient.CallerFlags
}

// Run prints the counts.
func (c *keyStatsCommand) Run(ctx context.Context, env shell.Env) error {
	return c.As(ctx, env, adminclient.UserFirst, adminclient.DefaultTimeout, func(ctx context.Context, client *adminclient.Client) error {
		if c.Organization == "" && !client.Public {
			c.Organization = operator.DefaultOrgName
		}
		org, err := client.Organization(ctx, c.Organization)
		if err != nil {
			return err
		}
		to := client.Choose(publicKeyStats.For(org), adminapi.CountKeys.Endpoint.For(org))
		return adminclient.Show(ctx, &c.Flags, env, client, to, nil, func(w io.Writer, stats map[string]json.RawMessage) error {
			return writeColumns(w, []map[string]json.RawMessage{stats}, []string{"keys", "live", "test", "expired", "never_used", "used_last_day", "complete"})
		})
	})
}
