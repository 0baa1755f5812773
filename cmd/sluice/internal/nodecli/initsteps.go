package nodecli

import (
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/base/netname"
)

// printSteps says what `sluice init` has written, and which commands come next.
func (c *InitCommand) printSteps(w io.Writer, nodes []*newNode) {
	for _, n := range nodes {
		fmt.Fprintf(w, "Wrote %s, with cluster.secret and key.secret beside it.\n", n.configPath())
		if path := n.dropInPath(); path != "" {
			fmt.Fprintf(w, "%s lets the service listen on %s.\n", path, n.HTTP)
		}
	}
	fmt.Fprintln(w, "Keep copies of key.secret and node.toml elsewhere: a backup contains neither, and a restore needs both.")
	if len(nodes) == 1 {
		fmt.Fprintln(w, "To add nodes later, run `sluice cluster grow` (docs/start/cluster.md#grow-into-a-cluster).")
	}
	if c.Nodes != nil && c.TrustedProxies == nil {
		fmt.Fprintln(w, "A load balancer before these nodes needs --trusted-proxies, or trusted_proxies in each node.toml. Otherwise all visitors share its limits.")
	}
	fmt.Fprintln(w)

	first := nodes[0]
	if c.Upstream != "" {
		first.printRoute(w)
	}
	if c.Domain != nil {
		first.printDomains(w)
	}
	switch {
	case first.container:
		first.printContainerStart(w)
	case !first.service:
		if first.hasLowPort() {
			fmt.Fprintf(w, "To listen on %s, Sluice needs root or the capability CAP_NET_BIND_SERVICE.\n", first.HTTP)
		}
		fmt.Fprintln(w, "Start Sluice, and leave it running:")
		for _, n := range nodes {
			fmt.Fprintf(w, "    sluice node --config %s\n", shell.Quote(n.configPath()))
		}
	case c.Nodes == nil:
		fmt.Fprintln(w, "Start the node:")
		first.printServiceStart(w)
	default:
		fmt.Fprintln(w, "Copy each directory to its machine. In that directory, start the node as root:")
		fmt.Fprintf(w, "    cp -n --preserve=mode node.toml *.secret %s/\n", serviceDir)
		first.printServiceStart(w)
	}

	create := "sluice key create first"
	if first.container {
		create = "docker exec sluice " + create
	}
	if first.MovesAdmin() && !first.publishesAdmin() {
		create += " --admin " + shell.Quote(first.Admin)
	}
	host, port, _ := net.SplitHostPort(first.HTTP)
	if netname.Wildcard(first.HTTP) {
		host = "localhost"
	}
	address := "http://" + net.JoinHostPort(host, port) + "/"
	if c.Domain != nil {
		address = "https://" + c.Domain[0] + "/"
	}
	if c.Upstream == "" {
		address += "api/v1/auth/me"
	}
	fmt.Fprintf(w, "\nThen create a key on the same machine, and try it:\n    KEY=$(%s)\n", create)
	fmt.Fprintf(w, "    curl -i -H \"X-API-Key: $KEY\" %s\n", shell.Quote(address))
	if first.publishesAdmin() {
		fmt.Fprintln(w, "\nFor a link to the console:\n    docker exec sluice sluice console")
	}
}

// printRoute says what the route means for the application.
func (n *newNode) printRoute(w io.Writer) {
	if n.PreservesHost() {
		fmt.Fprintln(w, "Your application gets the client's Host header, and must accept that host (in Django: ALLOWED_HOSTS).")
	} else {
		fmt.Fprintln(w, "Your application gets the upstream's name as Host. If its links need the client's host, add preserve_host = true to the route.")
	}
	fmt.Fprintln(w, "WebSockets are allowed. Opening one counts as a request, and its messages are not counted.")
	fmt.Fprintf(w, "On the hosts in api_hosts (%s), Sluice itself serves paths such as /openapi.json and /api/v1/auth/login.\n",
		strings.Join(n.APIHosts, ", "))
	fmt.Fprint(w, "Give your application any other host name, where it gets these paths too.\n\n")
}

// stopSeconds is how long a container engine must wait for a node to stop: ten minutes for running answers, and one to
// hand over.
const stopSeconds = 660

// printContainerStart prints the command that runs the image with the node's files.
func (n *newNode) printContainerStart(w io.Writer) {
	if u, err := url.Parse(n.Upstream); err == nil && netname.Loopback(u.Hostname()) {
		fmt.Fprintf(w, "The upstream %s is the container itself, unless you start it with --network host.\n", u.Host)
	}
	flags := fmt.Sprintf("--name sluice --restart unless-stopped --stop-timeout %d -v sluice:%s", stopSeconds, imageVolume)
	if n.service {
		flags += " -v DIRECTORY:" + serviceDir + ":ro"
	}
	if n.publishesAdmin() {
		_, public := splitPort(n.HTTP)
		_, admin := splitPort(n.Admin)
		published := public
		if n.Domain != nil {
			published = httpsPort
		}
		flags += fmt.Sprintf(" -p %d:%d -p 127.0.0.1:%[3]d:%[3]d", published, public, admin)
		fmt.Fprintln(w, "Start the node with the volume that you gave to this command:")
	} else {
		flags += " --network host"
		fmt.Fprintln(w, "Copy each directory to its machine, keeping the files' owner. Start the node there:")
	}
	fmt.Fprintf(w, "    docker run -d %s IMAGE\n", flags)
}
