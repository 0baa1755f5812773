package cli_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/node/config"
	"sluice/node/nodetest"
)

func TestGrow_BringsTheFilesOfTheLiveSettings(t *testing.T) {
	t.Parallel()
	n, outside := newSingleNode(t, replacing()), singleNode{t, t.TempDir()}
	authority, _ := exampleCertificate(t)
	n.write("ca/app.pem", authority, 0o644)
	outside.write("other.pem", authority, 0o644)
	own, err := config.Load(filepath.Join(n.dir, "node.toml"), nil)
	if err != nil {
		t.Fatal(err)
	}
	c := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		own.HTTP, own.Peer, own.Gossip, own.Raft = cfg.HTTP, cfg.Peer, cfg.Gossip, cfg.Raft
		*cfg = own
		nodetest.Admin(i, cfg)
	}))
	n.write("node.toml", n.read("node.toml")+fmt.Sprintf("\n[admin]\nlisten = %q\n", c.Members[0].Node.AdminAddr()), 0o644)
	const route = "[[routes]]\npath = %q\nupstream = 'https://127.0.0.1:9000'\nupstream_ca_file = %q\nrules = [{ methods = ['*'] }]\n"
	other := filepath.Join(outside.dir, "other.pem")
	operatorAt{t, c.Members[0]}.applySettings(fmt.Sprintf(route+route, "/a", "ca/app.pem", "/b", other))

	const nodes = "--nodes=a.example,10.0.0.2,10.0.0.3"
	if got, want := n.grow(cli.ExitDone, nodes), "also needs "+other; !strings.Contains(got, want) {
		t.Errorf("want %q in\n%s", want, got)
	}
	if got := n.read("nodes/10.0.0.3/ca/app.pem"); got != authority {
		t.Errorf("got the copy %q, want %q", got, authority)
	}
	c.Stop(0)
	if got, want := n.grow(cli.ExitDone, nodes), "live settings were not read"; !strings.Contains(got, want) {
		t.Errorf("want %q in\n%s", want, got)
	}
}
