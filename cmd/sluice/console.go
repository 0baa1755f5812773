package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"sluice/node"
)

type consoleCommand struct {
	URL string `name:"url" placeholder:"URL" help:"Where your browser reaches the admin listener, if that is through a tunnel or a proxy: http://localhost:7102."`
	adminFlags

	asLocal bool // send no token
}

// consoleLink is what `sluice console` prints as JSON.
type consoleLink struct {
	URL       string    `json:"url"`
	ExpiresAt time.Time `json:"expires_at"`
}

// Run prints a link that signs a browser in with the caller's role.
func (c *consoleCommand) Run(ctx context.Context, env environment) error {
	link, err := c.link(ctx, env)
	if err != nil {
		return err
	}
	return c.print(env, link, func(w io.Writer) error {
		fmt.Fprintf(env.stderr, "Open this link in a browser. It works once, until %s.\n", link.ExpiresAt.Local().Format("15:04 MST"))
		_, err := fmt.Fprintln(w, link.URL)
		return err
	})
}

func (c *consoleCommand) link(ctx context.Context, env environment) (consoleLink, error) {
	base := strings.TrimSuffix(c.URL, "/")
	if u, err := url.Parse(base); c.URL != "" && (err != nil || base != "http://"+u.Host && base != "https://"+u.Host) {
		return consoleLink{}, usagef("--url: want http:// or https:// and a host, without a path, not %q", c.URL)
	}
	client, ctx, cancel, err := c.begin(ctx, env, 10*time.Second)
	if err != nil {
		return consoleLink{}, err
	}
	defer cancel()
	if base == "" && strings.HasPrefix(client.name, "unix:") {
		return consoleLink{}, usagef("a browser cannot open %s: forward a port to it (ssh -L), and name that port with --url", client.name)
	}
	if c.asLocal {
		client.token = ""
	}
	var link node.ConsoleLink
	err = client.post(ctx, "/v1/console/links", struct{}{}, &link)
	return consoleLink{URL: cmp.Or(base, client.base) + link.Path, ExpiresAt: link.ExpiresAt}, err
}

// consoleGreeting says where the console of a development cluster is.
func (c *devCluster) consoleGreeting(ctx context.Context, env environment) string {
	command := consoleCommand{adminFlags: adminFlags{Config: c.nodes[0].config}, asLocal: c.nodes[0].cfg.Admin.LocalRole == "operate"}
	link, err := command.link(ctx, env)
	if err != nil {
		link.URL = "no link: " + err.Error()
	}
	return fmt.Sprintf(`
Open the console:

  as an operator  %s
  as a user       %s/console/

The first link works once. For another: sluice console --config %s
`, link.URL, c.urls()[0], command.Config)
}

// devEcho returns the URL of the echo upstream if `sluice dev` made the node's configuration file, otherwise "". It reads the
// directory, so that a node that is started again by hand knows the upstream too.
func devEcho(cfg *node.Config, file string) string {
	if cfg.Cluster != "dev" || file == "" {
		return ""
	}
	var dev devFile
	data, err := os.ReadFile(filepath.Join(filepath.Dir(file), "dev.toml"))
	if err != nil || toml.Unmarshal(data, &dev) != nil || !loopback(dev.Echo) {
		return ""
	}
	return "http://" + dev.Echo
}
