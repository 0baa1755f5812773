package nodecli

import (
	"bytes"
	"cmp"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"text/template"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
	"sluice/node/config/netname"
	"sluice/node/secret"
)

// InitCommand is `sluice init`.
type InitCommand struct {
	Upstream       string   `placeholder:"URL" help:"The application to protect. Every request to it then needs a key or a token."`
	Listen         string   `default:":8080" placeholder:"ADDR" help:"Where clients reach a node (default: :8080)."`
	Dir            string   `placeholder:"DIR" help:"Where to write (default: /etc/sluice if it exists; otherwise, and with --nodes, the current directory)."`
	Nodes          []string `placeholder:"HOST[:PORT]" help:"Write a folder for each of these nodes of a cluster. A node uses PORT (default: 7100) and the next two."`
	PublicURL      string   `placeholder:"URL" help:"Where other machines reach Sluice's own API, as in https://auth.example.com."`
	TrustedProxies []string `placeholder:"CIDR" help:"Addresses or networks of your load balancers."`
}

// serviceDir is where the systemd unit reads the configuration and the secrets.
const serviceDir = "/etc/sluice"

// Run writes all files or none, and prints the next commands.
func (c *InitCommand) Run(env shell.Env) error {
	if _, err := os.Stat(serviceDir); err == nil && c.Dir == "" && c.Nodes == nil {
		c.Dir = serviceDir
	}
	nodes, err := c.plan()
	if err != nil {
		return err
	}
	var files newFiles
	clusterSecret, keySecret := secret.New(), secret.New()
	for _, n := range nodes {
		if err := n.write(&files, clusterSecret, keySecret); err != nil {
			return files.undo(err, "--dir")
		}
	}
	c.printSteps(shell.Escaping(env.Stdout), nodes)
	return nil
}

//go:embed node.toml.tmpl
var nodeTemplate string

// tomlString quotes a text. TOML knows all escapes that package json writes.
func tomlString(text string) string {
	quoted, _ := json.Marshal(text) // a text cannot fail
	return string(quoted)
}

func tomlList(texts []string) string {
	quoted := make([]string, len(texts))
	for i, text := range texts {
		quoted[i] = tomlString(text)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

func (n *newNode) configPath() string { return filepath.Join(n.dir, "node.toml") }

// write creates the node's files, and checks them as the node will. The service's user must be able to read the configuration.
// It gets the secrets from systemd.
func (n *newNode) write(files *newFiles, clusterSecret, keySecret string) error {
	layout := template.Must(template.New("").Funcs(template.FuncMap{"toml": tomlString, "list": tomlList}).Parse(nodeTemplate))
	var text bytes.Buffer
	if err := layout.Execute(&text, n); err != nil {
		return err
	}
	if err := files.mkdir(n.dir); err != nil {
		return err
	}
	if err := files.write(n.configPath(), text.Bytes(), 0o644); err != nil {
		return err
	}
	if err := files.write(filepath.Join(n.dir, "cluster.secret"), []byte(clusterSecret+"\n"), 0o600); err != nil {
		return err
	}
	if err := files.write(filepath.Join(n.dir, "key.secret"), []byte(keySecret+"\n"), 0o600); err != nil {
		return err
	}
	_, err := config.Load(n.configPath(), nil)
	if wrong, ok := errors.AsType[*config.ConfigError](err); ok {
		first := wrong.Mistakes[0]
		section, _, _ := strings.Cut(first.Key, "[")
		return shell.Usagef("%s: %s", cmp.Or(flagOfSetting[section], first.Key), first.Message)
	}
	return err
}

// flagOfSetting names the flag to correct if a setting is invalid.
var flagOfSetting = map[string]string{
	"routes": "--upstream", "initial_members": "--nodes", "public_url": "--public-url", "trusted_proxies": "--trusted-proxies",
}

func (c *InitCommand) printSteps(w io.Writer, nodes []*newNode) {
	for _, n := range nodes {
		fmt.Fprintf(w, "Wrote %s, with cluster.secret and key.secret beside it.\n", n.configPath())
	}
	fmt.Fprintln(w, "Keep a copy of key.secret elsewhere: you need it to restore a backup.")
	if len(nodes) == 1 {
		fmt.Fprintln(w, "To add nodes later, list all nodes in initial_members, also on this one (docs/start/one-node.md).")
	}
	fmt.Fprintln(w)

	first := nodes[0]
	switch {
	case !first.service:
		fmt.Fprintln(w, "Start Sluice, and leave it running:")
		for _, n := range nodes {
			fmt.Fprintf(w, "    sluice node --config %s\n", shellWord(n.configPath()))
		}
	case c.Nodes == nil:
		fmt.Fprintln(w, "Start the node:\n    systemctl enable --now sluice")
	default:
		fmt.Fprintln(w, "Copy each folder to its machine. In that folder, start the node as root:")
		fmt.Fprintf(w, "    cp -n --preserve=mode node.toml *.secret %s/\n    systemctl enable --now sluice\n", serviceDir)
	}

	create := "sluice key create first"
	if first.MovesAdmin() {
		create += " --admin " + shellWord(first.Admin)
	}
	host, port, _ := net.SplitHostPort(first.HTTP)
	if netname.Wildcard(first.HTTP) {
		host = "localhost"
	}
	address := "http://" + net.JoinHostPort(host, port) + "/"
	if c.Upstream == "" {
		address += "api/v1/auth/me"
	}
	fmt.Fprintf(w, "\nThen create a key on the same machine, and try it:\n    KEY=$(%s)\n", create)
	fmt.Fprintf(w, "    curl -i -H \"X-API-Key: $KEY\" %s\n", shellWord(address))
}

var plainWord = regexp.MustCompile(`^[\w./:-]+$`)

// shellWord quotes a text if a shell would split or expand it.
func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
