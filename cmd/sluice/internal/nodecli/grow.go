package nodecli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sluice/cmd/sluice/internal/shell"
	"sluice/limiter/base/durable"
	"sluice/node/base/netname"
	"sluice/node/config"
	"sluice/node/config/routes"
)

// GrowCommand is `sluice cluster grow`.
type GrowCommand struct {
	Nodes  []string `required:"" placeholder:"HOST[:PORT]" help:"This node, and then the new ones. A node uses PORT (default: 7100) and the next two."`
	Dir    *string  `placeholder:"DIR" help:"Where to write the new nodes' directories (default: nodes)."`
	Config *string  `placeholder:"FILE" help:"This node's configuration (default: /etc/sluice/node.toml; in the image, the file on its volume is tried next)."`
}

// copySuffix ends the name of the copy of the first node's file.
const copySuffix = ".before-growing"

// Run changes the node's file last, so a run that fails or is killed leaves the node as it was. A second run adds what is missing.
func (c *GrowCommand) Run(ctx context.Context, env shell.Env) error {
	dir, err := flagOr(c.Dir, "--dir", "nodes")
	if err != nil {
		return err
	}
	path, err := flagOr(c.Config, "--config", "")
	if err != nil {
		return err
	}
	if path, err = findConfig(path, env); err != nil {
		return err
	}
	g, err := planGrowth(ctx, path, c.Nodes, dir, env)
	if err != nil {
		return err
	}
	var files newFiles
	for _, n := range g.nodes[1:] {
		if err := g.writeFolder(&files, n); err != nil {
			return files.undo(err, "--dir")
		}
	}
	changed, err := g.changeFirst(&files)
	if err != nil {
		return files.undo(err, "--config")
	}
	if err := durable.Sync(filepath.Dir(g.target)); err != nil {
		return err
	}
	g.printSteps(shell.Escaping(env.Stdout), changed)
	return nil
}

// flagOr returns a flag's value, or fallback if the flag is left out.
func flagOr(value *string, flag, fallback string) (string, error) {
	switch {
	case value == nil:
		return fallback, nil
	case strings.TrimSpace(*value) == "":
		return "", shell.Usagef("%s is empty: give a path, or leave the flag out", flag)
	}
	return *value, nil
}

// writeFolder writes a new node's file, copies the files beside the first node's, and checks the result as the node will.
func (g *growth) writeFolder(files *newFiles, n *newNode) error {
	text, err := g.edited(g.joinerSettings(n))
	if err != nil {
		return err
	}
	if err := files.mkdirLike(n.dir, g.home); err != nil {
		return err
	}
	if err := files.writeLike(n.configPath(), text, g.path); err != nil {
		return err
	}
	for _, name := range g.filesBeside() {
		if err := files.copyBelow(n.dir, g.home, name); err != nil {
			return err
		}
	}
	if err := n.writeDropIn(files); err != nil {
		return err
	}
	cfg, err := loadConfig(n.configPath(), g.env)
	if err != nil {
		return err
	}
	for _, file := range slices.Concat(cfg.Files(), cfg.LiveFiles(g.live.Text, n.dir)) {
		_, inFolder := below(n.dir, file)
		_, inServiceDir := below(serviceDir, file)
		arrives := inServiceDir && g.home == serviceDir
		if (n.service && !inFolder && !arrives) || !present(file) {
			g.elsewhere[file] = true
		}
	}
	return nil
}

// filesBeside returns the files below the configuration's directory that a node reads, relative to that directory.
func (g *growth) filesBeside() (names []string) {
	for _, file := range slices.Concat(g.cfg.Files(), g.cfg.LiveFiles(g.live.Text, g.live.WorkingDirectory)) {
		if name, ok := below(g.home, file); ok {
			names = append(names, name)
		}
	}
	for _, name := range []string{"cluster.secret", "key.secret"} { // the systemd unit reads these, whatever the file says
		if present(filepath.Join(g.home, name)) {
			names = append(names, name)
		}
	}
	return names
}

// below returns the absolute path relative to dir, and reports whether it lies inside dir.
func below(dir, path string) (string, bool) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", false
	}
	name, err := filepath.Rel(dir, path)
	return name, err == nil && filepath.IsLocal(name)
}

// changeFirst keeps a copy of the first node's file and replaces the file. It reports whether the file needed a change.
func (g *growth) changeFirst(files *newFiles) (bool, error) {
	text, err := g.edited(g.memberSettings(g.nodes[0]))
	if err != nil || slices.Equal(text, g.text) {
		return false, err
	}
	if err := g.check(text); err != nil {
		return false, err
	}
	if old, err := os.ReadFile(g.path + copySuffix); err == nil && !slices.Equal(old, g.text) {
		return false, shell.Usagef("%s already exists, and is not replaced: move it away", g.path+copySuffix)
	}
	if err := files.writeLike(g.path+copySuffix, g.text, g.path); err != nil {
		return false, err
	}
	temporary := partial(g.target)
	if err := files.writeLike(temporary, text, g.path); err != nil {
		return false, err
	}
	return true, os.Rename(temporary, g.target)
}

// check reads a text as the first node will. It needs a file beside the node's, because relative paths start there.
func (g *growth) check(text []byte) error {
	var trial newFiles
	err := trial.write(partial(g.path), text, 0o600)
	if err == nil {
		_, err = loadConfig(partial(g.path), g.env)
	}
	return trial.undo(err, "--config")
}

// partial returns the name of a temporary file beside path.
func partial(path string) string { return fmt.Sprintf("%s.%d.partial", path, os.Getpid()) }

// printSteps says what the command has written, and what comes next.
func (g *growth) printSteps(w io.Writer, changed bool) {
	if changed {
		fmt.Fprintf(w, "Changed %s. %s has its previous text.\n", g.path, g.path+copySuffix)
	} else {
		fmt.Fprintf(w, "%s lists these nodes already.\n", g.path)
	}
	if hosts := g.newAPIHosts(); len(hosts) > 0 {
		fmt.Fprintf(w, "Added %s to api_hosts, because proxies call the nodes there. On these hosts, your application loses Sluice's paths:\n",
			strings.Join(hosts, ", "))
		for paths := range slices.Chunk(routes.APIHostPaths(), 4) {
			fmt.Fprintf(w, "    %s\n", strings.Join(paths, " "))
		}
		fmt.Fprintln(w, "If it has such paths, or paths below them, give its clients a host name that is not in api_hosts.")
	}
	joiners := g.nodes[1:]
	for _, n := range joiners {
		fmt.Fprintf(w, "%s has the files of %s, with the cluster's secrets.\n", n.dir, n.Name)
	}
	for _, file := range slices.Sorted(maps.Keys(g.elsewhere)) {
		fmt.Fprintf(w, "Each new machine also needs %s, which is not in its directory.\n", file)
	}
	if g.liveErr != nil && !errors.Is(g.liveErr, errNeverRun) {
		fmt.Fprintf(w, "The live settings were not read: %v. If they name files, repeat this command while the node runs. "+
			"A node without those files refuses all requests.\n", g.liveErr)
	}
	if off := g.singleUses(); len(off) > 0 && !joiners[0].service {
		fmt.Fprintf(w, "Nodes share a machine, so the new ones do without %s.\n", strings.Join(off, ", "))
	}
	if local := loopbackURLs(&g.cfg); len(local) > 0 && g.nodes[0].machine() != localhost {
		fmt.Fprintf(w, "The configuration names %s, which each node looks for on its own machine. "+
			"`sluice settings show` prints the routes in force: every node must reach their upstreams.\n", strings.Join(local, ", "))
	}

	if len(g.nodes) == 2 {
		fmt.Fprintln(w, "Two nodes survive no failure: if either stops, the API is down. Add a third, as in docs/operate/nodes.md#adding-a-node.")
	}
	fmt.Fprintln(w, "\nRestart this node. Your API is down until it is back.")
	if g.home == serviceDir {
		fmt.Fprintln(w, "    systemctl restart sluice")
	}
	if joiners[0].service {
		fmt.Fprintln(w, "Copy each directory to its machine, keeping the files' owners, as `rsync -a` does. In that directory, start the node as root:")
		fmt.Fprintf(w, "    cp -an . %s/\n", serviceDir)
		joiners[0].printServiceStart(w)
		return
	}
	fmt.Fprintln(w, "Start the new nodes, and leave them running:")
	for _, n := range joiners {
		fmt.Fprintf(w, "    sluice node --config %s\n", shell.Quote(n.configPath()))
	}
}

// loopbackURLs returns the addresses on its own machine to which a node sends requests.
func loopbackURLs(cfg *config.Config) (local []string) {
	all := []string{cfg.Tracing.Endpoint}
	for _, r := range cfg.Routes {
		all = append(append(all, r.Upstream), r.Upstreams...)
	}
	for _, hook := range cfg.Webhooks {
		all = append(all, hook.URL)
	}
	for _, text := range all {
		if u, err := url.Parse(text); err == nil && netname.Loopback(u.Hostname()) {
			local = append(local, u.Scheme+"://"+u.Host) // a path may hold a secret
		}
	}
	slices.Sort(local)
	return slices.Compact(local)
}
