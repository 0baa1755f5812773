package nodecli

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/report/accesslog"
)

// growth is the plan by which a single node becomes a cluster.
type growth struct {
	env    shell.Env
	path   string        // of the first node's file
	target string        // path without symbolic links
	home   string        // the absolute directory of path
	text   []byte        // of the file
	cfg    config.Config // what the file says, without this command's environment
	nodes  []*newNode    // the first is the node that exists

	live    adminapi.Settings // the newest
	liveErr error             // why the node has not shown them

	elsewhere map[string]bool // files that new machines need, and that their folders do not bring
}

// setting is a key with its value in TOML.
type setting struct{ key, value string }

// planGrowth reads the first node's file and live settings, and places the nodes as `sluice init --nodes` does.
func planGrowth(ctx context.Context, path string, entries []string, dir string, env shell.Env) (g *growth, err error) {
	if len(entries) < 2 {
		return nil, shell.Usagef("--nodes: list this node and then the new ones, as in 10.0.0.1,10.0.0.2,10.0.0.3")
	}
	running, err := loadConfig(path, env)
	if err != nil {
		return nil, err
	}
	g = &growth{env: env, path: path, elsewhere: map[string]bool{}}
	g.live, g.liveErr = fetchSettings(ctx, env, path, &running)
	if g.cfg, err = config.LoadUnchecked(path, nil); err != nil {
		return nil, err
	}
	if g.text, err = os.ReadFile(path); err != nil {
		return nil, err
	}
	if g.target, err = filepath.EvalSymlinks(path); err != nil {
		return nil, err
	}
	if g.home, err = filepath.Abs(filepath.Dir(path)); err != nil {
		return nil, err
	}

	layout := &InitCommand{Nodes: entries, Dir: dir, listen: g.cfg.HTTP.Listen, listenName: "http.listen"}
	if g.nodes, err = layout.listed(); err != nil {
		return nil, err
	}
	first := g.nodes[0]
	first.HTTP, first.Admin = g.cfg.HTTP.Listen, g.cfg.Admin.Listen
	for _, n := range g.nodes[1:] {
		n.HTTP = n.ownListener(n.HTTP)
		if n.Name == g.cfg.Name {
			n.Name = first.Name
		}
	}
	if err := layout.arrange(g.nodes, false); err != nil {
		return nil, err
	}
	return g, g.refusal()
}

// refusal returns why this node cannot grow in this way, or nil.
func (g *growth) refusal() error {
	const byHand = "docs/operate/nodes.md#adding-a-node"
	first := g.nodes[0]
	single := len(g.cfg.InitialMembers) == 1 && g.cfg.InitialCount <= 1
	grown := slices.Equal(g.cfg.InitialMembers, first.Members) && g.cfg.Peer.Advertise == first.Address
	switch {
	case g.cfg.Peer.TLSCert != "":
		return shell.Usagef("peer.tls_cert is set, so each new node needs its own certificate: see %s", byHand)
	case !isOwnHost(first.host):
		return shell.Usagef("--nodes: %s is not an address of this machine: list this node first", first.host)
	case single || grown:
		return nil
	case present(g.path + copySuffix):
		return shell.Usagef("%s lists other nodes already. If none of them has joined, put %s back and delete their directories. Otherwise see %s",
			g.path, g.path+copySuffix, byHand)
	}
	return shell.Usagef("%s lists other nodes already: see %s", g.path, byHand)
}

// isOwnHost reports whether a node could listen for host on this machine. It could for any name, because it then listens everywhere.
func isOwnHost(host string) bool {
	ip := net.ParseIP(host)
	addresses, err := net.InterfaceAddrs()
	if err != nil || ip == nil || ip.IsLoopback() {
		return true
	}
	return slices.ContainsFunc(addresses, func(address net.Addr) bool {
		network, ok := address.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

// ownListener returns a listener of the first node as this node needs it: an address in the network gives way to its own.
func (n *newNode) ownListener(address string) string {
	host, _, err := net.SplitHostPort(address)
	if _, isSocket := netname.SocketPath(address); isSocket || err != nil {
		return address
	}
	if netname.Wildcard(address) || netname.Loopback(host) {
		return address
	}
	return netname.SameHost(n.Peer, address)
}

// newAPIHosts returns the nodes' hosts that api_hosts lacks. Proxies call Sluice's API there.
func (g *growth) newAPIHosts() []string {
	if len(g.cfg.APIHosts) == 0 { // an empty list stands for all hosts
		return nil
	}
	hosts := netname.HTTPHosts(g.cfg.APIHosts)
	for _, n := range g.nodes {
		hosts = withHost(hosts, n.host)
	}
	return hosts[len(g.cfg.APIHosts):]
}

// memberSettings returns what changes in the file of every node, the first included.
func (g *growth) memberSettings(n *newNode) (changes []setting) {
	put := func(key, text string) { changes = append(changes, setting{key, tomlString(text)}) }
	for i, member := range n.Members {
		put(fmt.Sprintf("initial_members[%d]", i), member)
	}
	if g.cfg.InitialCount != 0 {
		changes = append(changes, setting{"initial_count", strconv.Itoa(len(n.Members))})
	}
	for i, host := range g.newAPIHosts() {
		put(fmt.Sprintf("api_hosts[%d]", len(g.cfg.APIHosts)+i), host)
	}
	put("peer.listen", n.Peer)
	put("gossip.listen", n.Gossip)
	// A second run finds the first node's new line in the file, and must write the same folders.
	firstAdvertises := g.cfg.Sets("peer.advertise") || g.nodes[0].Peer != g.nodes[0].Address
	if firstAdvertises || n.Peer != n.Address {
		put("peer.advertise", n.Address)
	}
	if g.cfg.Sets("gossip.advertise") {
		put("gossip.advertise", netname.SameHost(n.Address, n.Gossip))
	}
	return changes
}

// joinerSettings returns what changes in a new node's copy of the file.
func (g *growth) joinerSettings(n *newNode) []setting {
	changes := append(g.memberSettings(n), setting{"name", tomlString(n.Name)})
	change := func(key, from, to string) {
		if from != to {
			changes = append(changes, setting{key, tomlString(to)})
		}
	}
	change("http.listen", g.cfg.HTTP.Listen, n.HTTP)
	if _, besideFile := below(g.home, g.cfg.DataDir); besideFile || !n.service {
		change("data_dir", "", n.DataDir)
	}
	if !n.service {
		change("admin.listen", "", n.Admin)
		for _, key := range g.singleUses() {
			changes = append(changes, setting{key, `""`})
		}
		return changes
	}
	change("admin.listen", g.cfg.Admin.Listen, n.ownListener(g.cfg.Admin.Listen))
	change("grpc.listen", g.cfg.GRPC.Listen, n.ownListener(g.cfg.GRPC.Listen))
	change("gubernator.listen", g.cfg.Gubernator.Listen, n.ownListener(g.cfg.Gubernator.Listen))
	return changes
}

// singleUses returns the optional settings of the first node that a second node on the same machine cannot have too.
func (g *growth) singleUses() []string {
	values := map[string]string{
		"grpc.listen": g.cfg.GRPC.Listen, "gubernator.listen": g.cfg.Gubernator.Listen, "backup.dir": g.cfg.Backup.Dir, "access_log.path": g.cfg.AccessLog.Path,
	}
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" || value == accesslog.Stdout })
	return slices.Sorted(maps.Keys(values))
}

// edited returns the first node's file with these changes.
func (g *growth) edited(changes []setting) (text []byte, err error) {
	text = g.text
	for _, s := range changes {
		if text, err = tomlfile.Put(g.path, text, s.key, s.value); err != nil {
			return nil, err
		}
	}
	return text, nil
}
