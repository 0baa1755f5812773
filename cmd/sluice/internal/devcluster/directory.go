package devcluster

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pelletier/go-toml/v2"

	"sluice/cmd/sluice/internal/shell"
	"sluice/limiter/base/durable"
	"sluice/node/config"
	"sluice/node/secret"
)

// devCluster is what a directory of `sluice dev` says.
type devCluster struct {
	dir   string
	host  string // on which new listeners for clients and operators listen
	nodes []devNode
	echo  string   // address of the echo upstream
	made  []string // files that this call has written
}

type devNode struct {
	name   string
	config string // path of its file
	cfg    config.Config
}

// devFile is dev.toml: what a node's own file has no place for.
type devFile struct {
	Echo string `toml:"echo"`
}

func (c *devCluster) urls() []string {
	urls := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		urls[i] = "http://" + reachable(n.cfg.HTTP.Listen)
	}
	return urls
}

func (c *devCluster) admins() []string {
	addresses := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		addresses[i] = reachable(n.cfg.Admin.Listen)
	}
	return addresses
}

const localhost = "127.0.0.1"

// reachable returns the address at which this machine reaches a listener.
func reachable(listen string) string {
	if strings.HasPrefix(listen, ":") {
		return localhost + listen
	}
	return listen
}

// listener returns the address of a listener for clients or operators.
func (c *devCluster) listener(port int) string { return net.JoinHostPort(c.host, strconv.Itoa(port)) }

func nodeFile(dir string, i int) string { return filepath.Join(dir, fmt.Sprintf("node%d.toml", i)) }

// openDevCluster reads the directory, or fills it where it is new, and sees to it that every address is free. nodes and
// port are 0 if the user left them open. After an error a new directory is as empty as before.
func openDevCluster(dir string, nodes, port int, variables []string) (*devCluster, error) {
	c := &devCluster{dir: dir, host: localhost}
	if (shell.Env{Variables: variables}).InImage() {
		c.host = "" // a published port does not reach the container's loopback address
	}
	_, err := os.Stat(nodeFile(dir, 1))
	switch {
	case errors.Is(err, os.ErrNotExist):
		err = c.create(cmp.Or(nodes, defaultDevNodes), cmp.Or(port, defaultDevPort))
	case err == nil:
		err = c.reopen(nodes)
	}
	if err == nil {
		err = c.load(variables)
	}
	var moved []string
	if err == nil && len(c.made) == 0 && port != 0 {
		moved, err = c.move(port)
	}
	if err == nil {
		err = c.checkAddresses()
	}
	// Only now, with nothing left to refuse: a cluster may be running on these files.
	if err == nil && moved != nil {
		err = c.writeMove(moved)
	}
	if err != nil {
		c.discard()
		return nil, err
	}
	return c, nil
}

// discard removes what create has written.
func (c *devCluster) discard() {
	for _, path := range c.made {
		os.Remove(path)
	}
	c.made = nil
}

// What clients do not use lies at a fixed distance from --port, the first node's of each. So people can name it to a firewall, and clusters
// whose --port is 100 apart never meet.
const (
	peersFrom  = 10
	gossipFrom = 20
	adminFrom  = 30
	echoFrom   = 40
)

// create writes the files of a new cluster, node1.toml last: its presence says that the others are there.
func (c *devCluster) create(nodes, port int) error {
	if port+echoFrom > 65535 {
		return shell.Usagef("--port: want at most %d, because the cluster uses further ports up to %d above it", 65535-echoFrom, echoFrom)
	}
	if left, err := filepath.Glob(filepath.Join(c.dir, "node[0-9]*")); err != nil || len(left) > 0 {
		return shell.Usagef("%s has no node1.toml, but contains %s: remove what is left there, or choose another --dir", c.dir, strings.Join(left, ", "))
	}
	entries, err := os.ReadDir(c.dir)
	if err != nil {
		return fmt.Errorf("read the directory: %w", err)
	}
	for _, e := range entries {
		if e.Name() != "lost+found" { // secrets of the same names would be replaced
			return shell.Usagef("%s is neither empty nor a cluster's directory, because it contains %s: choose another --dir", c.dir, e.Name())
		}
	}
	address := func(port int) string { return net.JoinHostPort(localhost, strconv.Itoa(port)) }
	c.echo = address(port + echoFrom)
	for _, name := range []string{"cluster.secret", "key.secret"} {
		if err := c.write(name, secret.New()+"\n"); err != nil {
			return err
		}
	}
	dev, err := toml.Marshal(devFile{Echo: c.echo})
	if err != nil {
		return fmt.Errorf("encode dev.toml: %w", err)
	}
	if err := c.write("dev.toml", string(dev)); err != nil {
		return err
	}
	members := make([]string, nodes)
	for i := range members {
		members[i] = strconv.Quote(address(port + peersFrom + i))
	}
	for i := nodes; i >= 1; i-- {
		text := strings.NewReplacer(
			"{i}", strconv.Itoa(i), "{n}", strconv.Itoa(nodes), "{members}", strings.Join(members, ", "), "{http}", c.listener(port+i-1), "{first}", address(port),
			"{peer}", address(port+peersFrom+i-1), "{gossip}", address(port+gossipFrom+i-1), "{admin}", c.listener(port+adminFrom+i-1), "{echo}", c.echo,
		).Replace(nodeTemplate)
		if err := c.write(filepath.Base(nodeFile(c.dir, i)), text); err != nil {
			return err
		}
	}
	return nil
}

// write makes a file that is either whole or not there.
func (c *devCluster) write(name, text string) error {
	path := filepath.Join(c.dir, name)
	c.made = append(c.made, path)
	return replaceFile(path, text)
}

func replaceFile(path, text string) error {
	if err := durable.WriteFile(path, ".partial", []byte(text)); err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	return nil
}

const nodeTemplate = `# Node {i} of {n} of a cluster created by "sluice dev". "sluice node --config" with this file starts only this node. Changes
# are kept; docs/reference/settings.md explains every setting.
name = "node{i}"
cluster = "dev"
data_dir = "node{i}"
# The issuer of tokens, and the URL for OAuth discovery. A cluster has only one, so it is that of node 1.
public_url = "http://{first}"
trusted_proxies = ["127.0.0.0/8", "::1"]
initial_members = [{members}]

[http]
listen = "{http}"
drain_delay = "500ms"
drain_timeout = "5s"

[peer]
listen = "{peer}"

[gossip]
listen = "{gossip}"

[admin]
listen = "{admin}"

[secrets]
cluster_file = "cluster.secret"
key_file = "key.secret"

[log]
format = "text"

# Anybody who reaches a node may register, and use the routes below. Do not copy this to a public cluster.
[auth]
registration = "open"

[scopes]
self_service = ["triggers:*", "events:*"]

# Test keys may have a limit above limits.api_key, which "sluice bench" needs. Do not copy this to a public cluster.
[limits.key_ceiling]
exempt_environments = ["test"]

# The upstream is a small server inside "sluice dev" that responds with the request that it received.
[[routes]]
name = "triggers"
path = "/api/v1/triggers"
upstream = "http://{echo}"
rules = [
  { methods = ["GET"], scopes = ["triggers:read"], anonymous = true },
  { methods = ["*"], scopes = ["triggers:write"] },
]

[[routes]]
name = "events"
path = "/api/v1/events"
upstream = "http://{echo}"
rules = [
  { methods = ["GET"], scopes = ["events:read"], anonymous = true },
  { methods = ["*"], scopes = ["events:write"] },
]
`

// reopen looks how many nodes the directory has.
func (c *devCluster) reopen(nodes int) error {
	made := 0
	for {
		if _, err := os.Stat(nodeFile(c.dir, made+1)); errors.Is(err, os.ErrNotExist) {
			break
		} else if err != nil {
			return fmt.Errorf("look for nodes: %w", err)
		}
		made++
	}
	if nodes != 0 && nodes != made {
		return shell.Usagef("%s was created with --nodes %d, not %d", c.dir, made, nodes)
	}
	for i := range made {
		c.nodes = append(c.nodes, devNode{config: nodeFile(c.dir, i+1)})
	}
	data, err := os.ReadFile(filepath.Join(c.dir, "dev.toml"))
	if err != nil {
		return fmt.Errorf("read the options that the directory was created with: %w", err)
	}
	var dev devFile
	if err := toml.Unmarshal(data, &dev); err != nil {
		return shell.Usagef("%s: %v", filepath.Join(c.dir, "dev.toml"), err)
	}
	c.echo = dev.Echo
	return nil
}

// move takes the nodes to other public ports, in memory alone, and gives the addresses that their files have.
func (c *devCluster) move(port int) (before []string, err error) {
	if port+len(c.nodes)-1 > 65535 {
		return nil, shell.Usagef("--port: node %d would be on port %d", len(c.nodes), port+len(c.nodes)-1)
	}
	for i := range c.nodes {
		http := &c.nodes[i].cfg.HTTP
		before = append(before, http.Listen)
		http.Listen = c.listener(port + i)
	}
	return before, nil
}

// writeMove makes a move lasting. A file that cannot be written leaves all of them as they were.
func (c *devCluster) writeMove(before []string) error {
	for i, n := range c.nodes {
		err := moveNode(n.config, n.cfg.HTTP.Listen, before[0], c.nodes[0].cfg.HTTP.Listen)
		if err == nil {
			continue
		}
		for j := range i {
			err = errors.Join(err, moveNode(c.nodes[j].config, before[j], c.nodes[0].cfg.HTTP.Listen, before[0]))
		}
		return err
	}
	return nil
}

// moveNode makes the node of a file listen at another address. If its public_url is still the address that node 1 had (from), it
// becomes node 1's new one (to).
func moveNode(path, listen, from, to string) error {
	if err := config.SetListen(path, listen); err != nil {
		return err
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	const line = "public_url = \"http://%s\""
	if text := strings.Replace(string(data), fmt.Sprintf(line, reachable(from)), fmt.Sprintf(line, reachable(to)), 1); text != string(data) {
		return replaceFile(path, text)
	}
	return nil
}

// load reads the nodes' files as the nodes will.
func (c *devCluster) load(variables []string) error {
	if c.nodes == nil {
		for i := 1; len(c.made) > 0; i++ {
			if _, err := os.Stat(nodeFile(c.dir, i)); err != nil {
				break
			}
			c.nodes = append(c.nodes, devNode{config: nodeFile(c.dir, i)})
		}
	}
	for i := range c.nodes {
		n := &c.nodes[i]
		n.name = fmt.Sprintf("node%d", i+1)
		cfg, err := config.Load(n.config, variables)
		if err != nil {
			return err
		}
		n.cfg = cfg
	}
	return nil
}

// checkAddresses tells a port that is taken before anything is started.
func (c *devCluster) checkAddresses() error {
	for _, n := range c.nodes {
		for _, l := range []struct {
			address, what string
			udp           bool
		}{
			{n.cfg.HTTP.Listen, "clients", false}, {n.cfg.Peer.Listen, "peers", false}, {n.cfg.Gossip.Listen, "gossip", true}, {n.cfg.Admin.Listen, "admin", false},
		} {
			if l.address == "" || strings.HasPrefix(l.address, "unix:") { // the node takes its socket by itself
				continue
			}
			if err := free(l.address, l.udp, n.name+"'s "+l.what); err != nil {
				return err
			}
		}
	}
	// A predecessor whose nodes have all died holds this one for a moment longer.
	for deadline := time.Now().Add(abandonedAfter + 2*time.Second); ; {
		err := free(c.echo, false, "the echo upstream")
		if err == nil || len(c.made) > 0 || time.Now().After(deadline) {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func free(address string, udp bool, what string) error {
	err := listenable(address, udp)
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%s is in use by another process, and %s needs it: stop that process, or choose another --port", address, what)
	}
	if err != nil {
		return fmt.Errorf("%s for %s: %w", address, what, err)
	}
	return nil
}
