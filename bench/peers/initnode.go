package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"sluice/bench/local"
)

// nodeFiles describes what `sluice init` has written.
type nodeFiles struct {
	config         string // the path of node.toml
	address, admin string // of the listeners
}

// initNode runs `sluice init` with these further flags, and moves the node to free ports.
func initNode(ctx context.Context, program, dir, upstream string, flags ...string) (*nodeFiles, error) {
	port, err := local.FreePort(4)
	if err != nil {
		return nil, err
	}
	n := &nodeFiles{config: filepath.Join(dir, "node.toml"), address: local.Address(port), admin: local.Address(port + 3)}
	args := []string{"init", "--dir", dir, "--upstream", "http://" + upstream, "--listen", n.address}
	if _, err := outputOf(ctx, program, append(args, flags...)...); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(n.config)
	if err != nil {
		return nil, err
	}
	ports := strings.NewReplacer(":7100", fmt.Sprint(":", port+1), ":7101", fmt.Sprint(":", port+2))
	return n, os.WriteFile(n.config, []byte(ports.Replace(string(text))), 0o600)
}

// variables returns the node's environment. It puts the limit of keys out of reach.
func (n *nodeFiles) variables() []string {
	return []string{"SLUICE_ADMIN__LISTEN=" + n.admin, "SLUICE_LIMITS__API_KEY__LIMIT=1000000000"}
}
