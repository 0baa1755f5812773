package devcluster

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
)

// greeting returns the first screen. It has the README's commands, for the nodes at urls and the operators' listener at admin.
// program is how the reader's shell runs sluice.
func greeting(program string, urls []string, admin, consoleLink string) string {
	const requests = 150 // more than a key may make in a minute
	each := (requests + len(urls) - 1) / len(urls)
	ports := make([]string, len(urls))
	for i, url := range urls {
		ports[i] = portOf(url)
	}
	return fmt.Sprintf(`
In another terminal, create a key, and send more requests than its limit allows:

  KEY=$(%[1]s key create first --scope triggers:read --admin localhost:%[2]s)
  curl -s -o /dev/null -w '%%{http_code}\n' "localhost:{%[3]s}/api/v1/triggers?[1-%[4]d]" -H "X-API-Key: $KEY" | sort | uniq -c

The console shows why some were refused. Open it:

  as an operator  %[5]s
  as a user       %[6]s/console/

The first link works once. This command prints another:

  %[1]s console --admin localhost:%[2]s

Ctrl-C stops the cluster.
`, program, portOf(admin), strings.Join(ports, ","), each, consoleLink, urls[0])
}

func portOf(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }

// program returns the words that run sluice beside the nodes. They trust only callers on their own loopback address, which a
// container's host is not.
func program(env shell.Env) string {
	if !env.InImage() {
		return "sluice"
	}
	hostname, _ := os.Hostname() // without one, the reader names the container
	return inContainer(hostname)
}

// inContainer is program for the container with this host name. Unless they are told otherwise, Docker and podman use its id.
func inContainer(hostname string) string {
	if !regexp.MustCompile(`^[0-9a-f]{12}$`).MatchString(hostname) {
		hostname = "CONTAINER"
	}
	return "docker exec " + hostname + " sluice"
}

// consoleLink returns a link that signs an operator in, or the reason why there is none.
func (c *devCluster) consoleLink(ctx context.Context, env shell.Env) string {
	flags := adminclient.Flags{Config: c.nodes[0].config}
	link, err := flags.NewConsoleLink(ctx, env, "", c.nodes[0].cfg.Admin.LocalRole == "operate")
	if err != nil {
		return "no link: " + err.Error()
	}
	return link.URL
}
