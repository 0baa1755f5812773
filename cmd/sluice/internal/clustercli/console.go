package clustercli

import (
	"context"
	"fmt"
	"io"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
)

// ConsoleCommand is `sluice console`.
type ConsoleCommand struct {
	URL string `name:"url" placeholder:"URL" help:"Where your browser reaches the admin listener, if that is through a tunnel or a proxy: http://localhost:7102."`
	adminclient.Flags
}

// Run prints a link that signs a browser in with the caller's role.
func (c *ConsoleCommand) Run(ctx context.Context, env shell.Env) error {
	link, err := c.NewConsoleLink(ctx, env, c.URL, false)
	if err != nil {
		return err
	}
	return c.Print(env, link, func(w io.Writer) error {
		fmt.Fprintf(env.Stderr, "Open this link in a browser. It works once, until %s.\n", link.ExpiresAt.Local().Format("15:04 MST"))
		_, err := fmt.Fprintln(w, link.URL)
		return err
	})
}
