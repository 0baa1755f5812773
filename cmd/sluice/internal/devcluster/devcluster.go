// Package devcluster runs `sluice dev`: a cluster on this machine, with one process for each node, and an echo upstream.
//
// [Command] writes or reopens the cluster's directory, and supervises the nodes. The nodes stop whenever this process exits.
// A node that exits is not restarted.
package devcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/authapi/base/tick"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
)

const (
	defaultDevNodes = 3
	defaultDevPort  = 8080
	maxDevNodes     = 9
)

// Command is `sluice dev`. It keeps nil for what was not given, because a directory that is started again knows its own values.
type Command struct {
	Nodes *int   `placeholder:"3" help:"Number of nodes (1 to 9). An existing DIR keeps its number."`
	Port  *int   `placeholder:"8080" help:"Node i serves clients on 127.0.0.1 (in the image: on every address) at this port plus i-1. Add 10 for peers, 20 for gossip, 30 for the admin listener and 40 for the echo upstream. An existing DIR remembers its ports."`
	Dir   string `placeholder:"DIR" help:"Directory for configuration, data, logs and pid files (default: a temporary one, removed on exit)."`
}

// perNode are settings that no environment variable can give to several nodes at once.
var perNode = []string{"name", "data_dir", "initial_members", "initial_count", "join", "membership.voter", "http.listen", "peer.listen", "peer.advertise", "peer.tls_cert", "peer.tls_key", "gossip.listen", "gossip.advertise", "admin.listen", "grpc.listen", "gubernator.listen"}

// plainOnly are settings with which nobody could ask the nodes as dev and its users do, over plain HTTP.
var plainOnly = []string{"http.proxy_protocol", "http.tls_cert", "http.tls_key", "http.acme.domains"}

// Run starts the cluster and ends with it.
func (c *Command) Run(ctx context.Context, env shell.Env) error {
	ctx, again, release := shell.UntilSignal(ctx)
	defer release()
	if err := c.check(env); err != nil {
		return err
	}
	dir, temporary, err := c.directory()
	if err != nil {
		return err
	}
	if temporary {
		defer os.RemoveAll(dir)
	}
	cluster, err := openDevCluster(dir, given(c.Nodes), given(c.Port), env.Variables)
	if err != nil {
		return err
	}
	echo, err := startEcho(cluster.echo)
	if err != nil {
		cluster.discard()
		return err
	}
	defer echo.Close()
	say := func(format string, args ...any) { fmt.Fprintf(env.Stderr, "sluice dev: "+format+"\n", args...) }
	kept := "kept there"
	if temporary {
		kept = "removed at the end"
	}
	say("%d nodes in %s (%s), a log each", len(cluster.nodes), dir, kept)

	children, err := startSupervisor(cluster, env)
	if err != nil {
		return err
	}
	runErr := c.attend(ctx, cluster, children, env, say)
	if err := children.stop(stopTimeout, again, say); err != nil {
		return errors.Join(runErr, err)
	}
	return runErr
}

// stopTimeout is longer than a node's own drain.
const stopTimeout = 20 * time.Second

// attend waits for the cluster to be ready and then for its end.
func (c *Command) attend(ctx context.Context, cluster *devCluster, children *supervisor, env shell.Env, say func(string, ...any)) error {
	ready := make(chan struct{})
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		if cluster.waitReady(waiting, say) {
			close(ready)
		}
	}()
	isReady := false
	left := len(cluster.nodes)
	var abandoned <-chan struct{} // closed when nothing of the cluster is left
	for {
		select {
		case <-abandoned:
			return errors.New("all nodes have exited")
		case <-ctx.Done():
			return nil
		case <-ready:
			ready, isReady = nil, true
			link := cluster.consoleLink(ctx, env) // first: a script may stop a node as soon as it reads the next line
			fmt.Fprintf(env.Stdout, "ready %s\n", strings.Join(cluster.urls(), " "))
			fmt.Fprint(env.Stderr, greeting(program(env), cluster.urls(), cluster.admins()[0], link))
			if !config.RestrictsLocalOperators(&cluster.nodes[0].cfg) {
				say("every user of this machine has full control of these nodes: their admin listeners accept requests without a token")
			}
			if env.InImage() {
				say("in this container, the nodes listen on every address. Publish the ports above, and run the commands on the host")
			}
		case e := <-children.ended:
			left--
			if !isReady && ctx.Err() == nil {
				return fmt.Errorf("%s exited before the cluster was ready: %v\n%s", e.name, e.state, e.lastLines())
			}
			say("%s (pid %d) ended: %v. It is not restarted; the others keep running. To start it again: sluice node --config %s\n%s",
				e.name, e.pid, e.state, e.config, e.lastLines())
			if left == 0 {
				abandoned = cluster.abandoned(waiting)
			}
		}
	}
}

// abandonedAfter is how long dev goes on without a node: one that was started by hand still needs its echo upstream.
const abandonedAfter = 3 * time.Second

// abandoned returns a channel that is closed once no node has listened for clients for a while.
func (c *devCluster) abandoned(ctx context.Context) <-chan struct{} {
	closed := make(chan struct{})
	go func() {
		ticker := time.Tick(100 * time.Millisecond)
		for seen := time.Now(); time.Since(seen) < abandonedAfter; {
			for _, n := range c.nodes {
				if conn, err := net.DialTimeout("tcp", n.cfg.HTTP.Listen, time.Second); err == nil {
					conn.Close()
					seen = time.Now()
				}
			}
			if !tick.Receive(ctx, ticker) {
				return
			}
		}
		close(closed)
	}()
	return closed
}

// given is 0 for what was not.
func given(n *int) int {
	if n == nil {
		return 0
	}
	return *n
}

func (c *Command) check(env shell.Env) error {
	switch {
	case c.Nodes != nil && (*c.Nodes < 1 || *c.Nodes > maxDevNodes):
		return shell.Usagef("--nodes: want 1 to %d, not %d", maxDevNodes, *c.Nodes)
	case c.Port != nil && (*c.Port < 1 || *c.Port > 65535):
		return shell.Usagef("--port: want 1 to 65535, not %d", *c.Port)
	}
	for _, key := range perNode {
		name := tomlfile.EnvironmentName(key)
		if slices.ContainsFunc(env.Variables, func(v string) bool { return strings.HasPrefix(v, name+"=") }) {
			return shell.Usagef("%s is set, and would be the same for every node: unset it", name)
		}
	}
	for _, key := range plainOnly {
		name := tomlfile.EnvironmentName(key)
		if slices.ContainsFunc(env.Variables, func(v string) bool { return strings.HasPrefix(v, name+"=") }) {
			return shell.Usagef("%s is set, and the development cluster uses plain HTTP: unset it", name)
		}
	}
	return nil
}

func (c *Command) directory() (dir string, temporary bool, err error) {
	if c.Dir == "" {
		dir, err = os.MkdirTemp("", "sluice-dev-")
		if err != nil {
			return "", false, fmt.Errorf("create a directory: %w", err)
		}
		return dir, true, nil
	}
	dir, err = filepath.Abs(c.Dir)
	if err != nil {
		return "", false, fmt.Errorf("find %s: %w", c.Dir, err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", false, fmt.Errorf("create the directory: %w", err)
	}
	return dir, false, nil
}

// waitReady returns true once every node is fit for traffic: it knows a leader and has, within the last lease, applied
// an entry that a majority committed, so that a write can be taken. It asks nothing that a limit counts.
func (c *devCluster) waitReady(ctx context.Context, say func(string, ...any)) bool {
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	ticker := time.Tick(50 * time.Millisecond)
	impatient := time.Tick(15 * time.Second)
	for {
		var missing []string
		for i, url := range c.urls() {
			if problem := notReady(ctx, client, url); problem != "" {
				missing = append(missing, fmt.Sprintf("node%d: %s", i+1, problem))
			}
		}
		if len(missing) == 0 {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-impatient:
			say("not ready yet: %s", strings.Join(missing, "; "))
		case <-ticker:
		}
	}
}

func notReady(ctx context.Context, client *http.Client, url string) string {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/readyz", nil)
	if err != nil {
		return err.Error()
	}
	response, err := client.Do(request)
	if err != nil {
		return "does not respond"
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		return ""
	}
	body, _ := io.ReadAll(io.LimitReader(response.Body, 512)) // a reason to show, or none
	return strings.Join(strings.Fields(string(body)), " ")
}

// listenable says why an address cannot be listened on, nil if it can.
func listenable(address string, udp bool) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	if err := l.Close(); err != nil {
		return fmt.Errorf("close listener: %w", err)
	}
	if !udp {
		return nil
	}
	p, err := net.ListenPacket("udp", address)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	if err := p.Close(); err != nil {
		return fmt.Errorf("close listener: %w", err)
	}
	return nil
}
