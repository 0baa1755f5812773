package clustercli

import (
	"context"
	"fmt"
	"io"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
)

// clusterReadyCommand asks about one node. The status cannot serve as a health check, because it fails on all nodes if one is down.
type clusterReadyCommand struct {
	adminclient.Flags
}

func (c *clusterReadyCommand) Run(ctx context.Context, env shell.Env) error {
	client, ctx, cancel, err := c.Begin(ctx, env, adminclient.DefaultTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	if err := client.Ready(ctx); err != nil {
		return err
	}
	return c.Print(env, map[string]bool{"ready": true}, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, "ready")
		return err
	})
}
