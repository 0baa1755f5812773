package nodecli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/secret"
)

// CertCommand is `sluice cert`.
type CertCommand struct {
	Renew certRenewCommand `cmd:"" help:"Order a new certificate for HTTPS now, and wait for it."`
	New   certNewCommand   `cmd:"" help:"Create a certificate authority or a node's certificate."`
	ID    certIDCommand    `cmd:"" name:"id" help:"Print a node's id, for its certificate. If the node has never started, create the id."`
}

type certNewCommand struct {
	CA   certNewCACommand   `cmd:"" name:"ca" help:"Create a certificate authority for a cluster's nodes: peer-ca.crt and peer-ca.key."`
	Node certNewNodeCommand `cmd:"" help:"Create a node's certificate: peer.crt and peer.key."`
}

// Names of the files. They are never replaced: a repeated command must not destroy files that a node or a cluster uses.
const (
	CACertFile   = "peer-ca.crt"
	caKeyFile    = "peer-ca.key"
	PeerCertFile = "peer.crt"
	PeerKeyFile  = "peer.key"
)

// maxDays bounds the life of what is made: 50 years.
const maxDays = 18_250

// lifetime is how long a certificate is good.
func lifetime(days int) (time.Duration, error) {
	if days < 1 || days > maxDays {
		return 0, shell.Usagef("--days: want 1 to %d, not %d", maxDays, days)
	}
	return time.Duration(days) * 24 * time.Hour, nil
}

type certNewCACommand struct {
	Cluster string `required:"" placeholder:"NAME" help:"The cluster's name, so that people can tell authorities apart."`
	Out     string `default:"." placeholder:"DIR" help:"Directory for the two files."`
	Days    int    `default:"3650" help:"Days until the certificate expires (1 to 18250)."`
}

// Run makes the two files.
func (c *certNewCACommand) Run(env shell.Env) error {
	life, err := lifetime(c.Days)
	if err != nil {
		return err
	}
	pair, err := peer.NewAuthority(c.Cluster, life, time.Now())
	if err != nil {
		return shell.Usagef("%v", err)
	}
	cert, key := filepath.Join(c.Out, CACertFile), filepath.Join(c.Out, caKeyFile)
	if err := writePair(cert, key, pair); err != nil {
		return err
	}
	_, err = fmt.Fprintf(env.Stdout, "%s: for every node, as peer.tls_ca; valid until %s\n%s: whoever has it can issue node certificates; keep it off the nodes\n",
		cert, pair.NotAfter.UTC().Format(time.RFC3339), key)
	return err
}

type certNewNodeCommand struct {
	CA      string `default:"." placeholder:"DIR" help:"Directory with the authority's peer-ca.crt and peer-ca.key."`
	CACert  string `placeholder:"FILE" help:"The authority's certificate, if its file has a different name."`
	CAKey   string `placeholder:"FILE" help:"The authority's key, if its file has a different name."`
	Config  string `placeholder:"FILE" help:"The node's configuration, for the cluster's name and the directory with the node's id. Use it on the node's machine."`
	Cluster string `placeholder:"NAME" help:"The cluster's name, instead of --config."`
	NodeID  string `placeholder:"ID" help:"The node's id, as 'sluice cert id' prints it, instead of --config."`
	Out     string `default:"." placeholder:"DIR" help:"Directory for the two files."`
	Days    int    `default:"365" help:"Days until the certificate expires (1 to 18250). It never outlives the authority."`
}

// Run makes the two files.
func (c *certNewNodeCommand) Run(env shell.Env) error {
	life, err := lifetime(c.Days)
	if err != nil {
		return err
	}
	named := c.Cluster != "" || c.NodeID != ""
	switch {
	case c.Config != "" && named:
		return shell.Usagef("--config cannot be combined with --cluster or --node-id")
	case c.Config == "" && (c.Cluster == "" || c.NodeID == ""):
		return shell.Usagef("give --config, or --cluster and --node-id")
	}
	var authority peer.Pair
	for _, f := range []struct {
		named, usual, flag string
		into               *[]byte
	}{{c.CACert, CACertFile, "ca-cert", &authority.Certificate}, {c.CAKey, caKeyFile, "ca-key", &authority.Key}} {
		path := cmp.Or(f.named, filepath.Join(c.CA, f.usual))
		if *f.into, err = os.ReadFile(path); err != nil {
			return shell.Usagef("--%s: %v", f.flag, err)
		}
	}
	id := secret.PeerIdentity{Cluster: c.Cluster, NodeID: c.NodeID}
	if c.Config != "" {
		if id, err = identityOf(c.Config, env); err != nil {
			return err
		}
	}
	pair, err := peer.NewCertificate(authority, id, life, time.Now())
	if err != nil {
		return shell.Usagef("%v", err)
	}
	cert, key := filepath.Join(c.Out, PeerCertFile), filepath.Join(c.Out, PeerKeyFile)
	if err := writePair(cert, key, pair); err != nil {
		return err
	}
	_, err = fmt.Fprintf(env.Stdout, "%s: peer.tls_cert of %s in %s; valid until %s\n%s: its peer.tls_key\n",
		cert, id.NodeID, id.Cluster, pair.NotAfter.UTC().Format(time.RFC3339), key)
	return err
}

type certIDCommand struct {
	Config string `required:"" placeholder:"FILE" help:"The node's configuration."`
}

// Run prints the id alone, for scripts.
func (c *certIDCommand) Run(env shell.Env) error {
	id, err := identityOf(c.Config, env)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(env.Stdout, id.NodeID)
	return err
}

// identityOf is what a node's certificate names.
func identityOf(file string, env shell.Env) (secret.PeerIdentity, error) {
	cluster, dir, err := config.LoadIdentity(file, env.Variables)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return secret.PeerIdentity{}, shell.Usagef("%v", err)
	}
	if err != nil {
		return secret.PeerIdentity{}, err
	}
	var id string
	err = asOwner(file)(dir, func(path string) (err error) {
		id, err = datadir.NodeID(path, time.Now())
		return err
	})
	return secret.PeerIdentity{NodeID: id, Cluster: cluster}, err
}

// writePair makes both files, for their owner alone, or none.
func writePair(certPath, keyPath string, pair peer.Pair) error {
	var files newFiles
	err := files.write(keyPath, pair.Key, 0o600)
	if err == nil {
		err = files.write(certPath, pair.Certificate, 0o600)
	}
	if err != nil {
		return files.undo(err, "--out")
	}
	return nil
}
