package nodecli

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/base/netname"
	"sluice/node/cluster/peer"
	"sluice/node/config"
)

// newNode is a node that `sluice init` sets up. node.toml.tmpl reads the exported fields.
type newNode struct {
	*InitCommand
	Name, DataDir             string
	Address                   string // where the other nodes reach it
	HTTP, Peer, Gossip, Admin string // its listeners
	Members, APIHosts         []string

	host      string // of Address
	dir       string
	service   bool // it will find its files in serviceDir; otherwise it runs from dir
	container bool // the image will run it
}

const localhost = "127.0.0.1"

// MovesAdmin reports whether the admin listener is not at its default address.
func (n *newNode) MovesAdmin() bool { return n.Admin != config.Default().Admin.Listen }

// publishesAdmin reports whether a browser reaches the admin listener through a container's published port.
func (n *newNode) publishesAdmin() bool { return n.container && n.Nodes == nil }

// machine returns a text that is equal for nodes on the same machine.
func (n *newNode) machine() string {
	if netname.Loopback(n.host) {
		return localhost
	}
	return n.host
}

// plan returns the nodes that the flags describe. A single node does not listen for peers on the network.
func (c *InitCommand) plan(inImage bool) ([]*newNode, error) {
	if c.Edition != nil && *c.Edition != peer.Edition {
		return nil, shell.Usagef("--edition: there is no edition %d: leave the flag out", *c.Edition)
	}
	if err := c.normalizeURLs(); err != nil {
		return nil, err
	}
	if err := c.completeDomains(); err != nil {
		return nil, err
	}
	switch {
	case c.Listen != nil:
		c.listen = *c.Listen
	case c.Domain != nil && !inImage: // the image's user cannot open a low port
		c.listen = joinPort("", httpsPort)
	default:
		c.listen = config.Default().HTTP.Listen
	}
	if problem := netname.Problem(c.listen, true); problem != "" {
		return nil, shell.Usagef("--listen: %s", problem)
	}
	nodes, err := c.listed()
	if err != nil {
		return nil, err
	}
	return nodes, c.arrange(nodes, inImage)
}

// listed returns a node for each entry of --nodes, or the single node.
func (c *InitCommand) listed() (nodes []*newNode, err error) {
	entries := c.Nodes
	if entries == nil {
		entries = []string{localhost}
	} else if len(entries) == 0 {
		return nil, shell.Usagef("--nodes is empty: leave the flag out for a single node")
	}
	for i, entry := range entries {
		n, err := c.nodeAt(strings.TrimSpace(entry))
		if err != nil {
			return nil, err
		}
		if c.Nodes != nil {
			n.Name = fmt.Sprint("node", i+1)
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// arrange fills in what depends on the other nodes.
func (c *InitCommand) arrange(nodes []*newNode, inImage bool) error {
	var members []string
	machines := map[string][]*newNode{}
	for _, n := range nodes {
		if err := n.fitBeside(machines[n.machine()]); err != nil {
			return err
		}
		machines[n.machine()] = append(machines[n.machine()], n)
		members = append(members, n.Address)
	}
	if len(machines) > 1 && machines[localhost] != nil {
		return shell.Usagef("--nodes: other machines cannot reach %s: give its address in your network", machines[localhost][0].host)
	}
	for _, n := range nodes {
		n.Members, n.APIHosts, n.DataDir = members, c.apiHosts(nodes), "data"
		// A machine has only one service, so nodes that share a machine run from their folders.
		ownMachine := n.machine() != localhost && len(machines) == len(nodes)
		n.service = ownMachine || sameDir(n.dir, serviceDir)
		n.container = inImage && (n.service || sameDir(n.dir, imageVolume))
		if n.publishesAdmin() {
			_, port := splitPort(n.Admin)
			n.Admin = joinPort("", port) // a published port does not reach the container's loopback address
		}
		if n.service {
			n.DataDir = config.Default().DataDir
		}
	}
	return nil
}

// nodeAt returns the node for an entry of --nodes, with its directory and its listeners.
func (c *InitCommand) nodeAt(entry string) (*newNode, error) {
	n := &newNode{InitCommand: c, dir: c.Dir, HTTP: c.listen, Address: netname.WithPort(entry, config.Default().Peer.Listen)}
	if host, port, err := net.SplitHostPort(n.Address); err == nil {
		n.Address = net.JoinHostPort(netname.NormalHost(host), port)
	}
	if problem := netname.Problem(n.Address, false); problem != "" {
		return nil, shell.Usagef("--nodes: %s", problem)
	}
	host, port := splitPort(n.Address)
	if port+2 > math.MaxUint16 {
		return nil, shell.Usagef("--nodes: %s needs the next two ports too: choose a lower port", entry)
	}
	if host == "localhost" {
		host = localhost
	}
	n.host, n.Address = host, joinPort(host, port)
	admin := localhost
	if netname.Loopback(host) {
		admin = host
	} else if net.ParseIP(host) == nil {
		host = "" // a listener cannot have a host name
	}
	n.Peer, n.Gossip, n.Admin = joinPort(host, port), joinPort(host, port+1), joinPort(admin, port+2)
	if c.Nodes != nil {
		n.dir = filepath.Join(c.Dir, strings.NewReplacer(":", "_", "[", "", "]", "").Replace(entry))
		if netname.Loopback(host) && netname.Wildcard(c.listen) {
			n.HTTP = netname.SameHost(n.Address, c.listen)
		}
	}
	return n, nil
}

// fitBeside gives the node the next public port that the earlier nodes on its machine have left. It refuses any other port that
// would be used twice.
func (n *newNode) fitBeside(earlier []*newNode) error {
	var taken []string
	for _, other := range earlier {
		if netname.Collide(n.HTTP, other.HTTP) {
			host, port := splitPort(n.HTTP)
			n.HTTP = joinPort(host, port+1)
		}
		taken = append(taken, other.Peer, other.Gossip, other.Admin, other.HTTP)
	}
	inUse := func(address string) bool {
		return slices.ContainsFunc(taken, func(other string) bool { return netname.Collide(address, other) })
	}
	if slices.ContainsFunc([]string{n.Peer, n.Gossip, n.Admin}, inUse) {
		return shell.Usagef("--nodes: %s shares a port with another node: each node needs its own port and the next two", n.Address)
	}
	taken = append(taken, n.Peer, n.Gossip, n.Admin)
	if inUse(n.HTTP) {
		return shell.Usagef("%s: the port of %s is needed for peers or the admin listener: choose another", cmp.Or(n.listenName, "--listen"), n.HTTP)
	}
	if n.isUpstream() {
		return shell.Usagef("--upstream: Sluice itself would listen at %s: choose another port with --listen", n.HTTP)
	}
	return nil
}

// isUpstream reports whether the upstream's URL leads to the node's public listener.
func (n *newNode) isUpstream() bool {
	u, err := url.Parse(n.Upstream)
	if err != nil {
		return false
	}
	host := u.Hostname()
	if host == "localhost" {
		host = localhost
	}
	address := net.JoinHostPort(host, cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
	return address == n.HTTP || (netname.Loopback(host) || host == n.host) && netname.Collide(address, n.HTTP)
}

// PreservesHost reports whether the upstream gets the client's Host header. An application builds its links from that header. But an
// upstream with a full domain name may be a hosted service, which finds the application by that name.
func (c *InitCommand) PreservesHost() bool {
	u, err := url.Parse(c.Upstream)
	if err != nil {
		return false
	}
	return net.ParseIP(u.Hostname()) != nil || !strings.Contains(u.Hostname(), ".")
}

// apiHosts returns the names by which operators and services reach the nodes. All other names are left to the upstream. Without an
// upstream, the result is nil, and Sluice answers on every host.
func (c *InitCommand) apiHosts(nodes []*newNode) (hosts []string) {
	if c.Upstream == "" {
		return nil
	}
	add := func(host string) {
		hosts = withHost(hosts, host)
	}
	if u, err := url.Parse(c.PublicURL); err == nil {
		add(u.Hostname())
	}
	add("localhost")
	add(localhost)
	if host, _ := splitPort(c.listen); !netname.Wildcard(c.listen) {
		add(host)
	}
	for _, n := range nodes {
		add(n.host)
	}
	return hosts
}

// withHost appends a valid host to a list for api_hosts, unless it is empty or there already.
func withHost(hosts []string, host string) []string {
	host = listedHost(host)
	if host == "" || slices.Contains(hosts, host) {
		return hosts
	}
	return append(hosts, host)
}

// splitPort splits a valid address.
func splitPort(address string) (host string, port int) {
	host, text, _ := net.SplitHostPort(address)
	port, _ = strconv.Atoi(text)
	return host, port
}

func joinPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
