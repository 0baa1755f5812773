package nodecli

import (
	"bytes"
	"cmp"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"text/template"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
	"sluice/node/secret"
)

// InitCommand is `sluice init`.
type InitCommand struct {
	Edition        *int     `hidden:"" help:"Has no effect. The manual of 0.15.0 shows it."`
	Upstream       string   `placeholder:"URL" help:"The application to protect. Every request to it then needs a key or a token."`
	Domain         []string `placeholder:"NAME" help:"Serve HTTPS for these names, with certificates from Let's Encrypt. The host of --public-url is added."`
	HTTP2          bool     `name:"http2" help:"Let HTTPS clients use HTTP/2, so that a browser can keep more than six streams open."`
	Listen         *string  `placeholder:"ADDR" help:"Where clients reach a node (default: :8080; with --domain :443, except in the image)."`
	Dir            string   `placeholder:"DIR" help:"Where to write (default: /etc/sluice if it exists; otherwise, and with --nodes, the current directory or the image's volume)."`
	Nodes          []string `placeholder:"HOST[:PORT]" help:"Write a directory for each of these nodes of a cluster. A node uses PORT (default: 7100) and the next two."`
	PublicURL      string   `placeholder:"URL" help:"Where other machines reach Sluice's own API, as in https://auth.example.com. Do not use the application's host name."`
	TrustedProxies []string `placeholder:"CIDR" help:"Addresses or networks of your load balancers."`
	IfMissing      bool     `help:"If the configuration exists already, change nothing and succeed."`

	listen     string // Listen, or its default
	listenName string // what errors call listen, if not --listen
}

// Run writes all files or none, and prints the next commands.
func (c *InitCommand) Run(env shell.Env) error {
	c.Dir = cmp.Or(c.Dir, c.defaultDir(env))
	nodes, err := c.plan(env.InImage())
	if err != nil {
		return err
	}
	stdout := shell.Escaping(env.Stdout)
	if c.IfMissing && allConfigured(nodes) {
		fmt.Fprintf(stdout, "%s is there already. Nothing was changed.\n", nodes[0].configPath())
		return nil
	}
	var files newFiles
	if err := writeNodes(&files, nodes, env); err != nil {
		if env.InImage() && errors.Is(err, fs.ErrPermission) {
			err = shell.Usagef("%v: mount a named volume, or give the host's directory to the user %d", err, os.Geteuid())
		}
		return files.undo(err, "--dir")
	}
	c.printSteps(stdout, nodes)
	if cfg, err := config.Load(nodes[0].configPath(), nil); err == nil {
		for _, note := range config.ExposureFindings(&cfg) {
			shell.Warn(env, note.String())
		}
	}
	return nil
}

// defaultDir returns where to write without --dir. "" is the current directory.
func (c *InitCommand) defaultDir(env shell.Env) string {
	switch {
	case c.Nodes == nil && present(serviceDir):
		return serviceDir
	case env.InImage() && sameDir(".", "/"): // no --workdir was chosen
		return imageVolume
	}
	return ""
}

func allConfigured(nodes []*newNode) bool {
	for _, n := range nodes {
		if _, err := os.Stat(n.configPath()); err != nil {
			return false
		}
	}
	return true
}

// writeNodes creates the files of all nodes, with new secrets that they share.
func writeNodes(files *newFiles, nodes []*newNode, env shell.Env) error {
	// A node prefers the variable to the file. With another key in key.secret, its operator would save the wrong one.
	keySecret := cmp.Or(strings.TrimSpace(env.Variable("SLUICE_SECRETS__KEY")), secret.New())
	clusterSecret := secret.New()
	for _, n := range nodes {
		if err := n.write(files, clusterSecret, keySecret); err != nil {
			return err
		}
	}
	if nodes[0].container && os.Geteuid() == 0 {
		return files.giveTo(imageUser) // no systemd reads the secrets for this node
	}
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

func (n *newNode) configPath() string { return filepath.Join(n.dir, configName) }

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
	if err := n.writeDropIn(files); err != nil {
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
	"http.acme.domains": "--domain",
}
