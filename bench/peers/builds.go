package main

import (
	"context"
	"fmt"
	"strings"

	"sluice/bench/apiclient"
	"sluice/bench/local"
)

// buildRows compare two binaries of Sluice on three nodes, where they also report to each other. They need -earlier.
func (p *plan) buildRows() (rows []row) {
	if p.earlier == "" {
		return nil
	}
	for _, load := range []struct{ name, path string }{{"checks", apiclient.CredentialCheck}, {"gateway", "/orders"}} {
		rows = append(rows, row{
			Name: "two builds, " + load.name, referenceName: "earlier", reference: threeNodesOf(p.earlier, load.path), subject: threeNodesOf(p.sluice, load.path),
		})
	}
	for _, sold := range []struct{ name, limits string }{{"quota", ownerQuota}, {"balance", ownerBalance}} {
		rows = append(rows, row{
			Name: "two builds, checks with a " + sold.name, referenceName: "earlier",
			reference: withProgram(p.earlier, clusterWithOwners(3, sold.limits)), subject: clusterWithOwners(3, sold.limits),
		})
	}
	return rows
}

// withProgram returns a starter that runs another binary of Sluice.
func withProgram(program string, start starter) starter {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		own := *p
		own.sluice = program
		return start(ctx, &own, dir)
	}
}

// threeNodesOf returns the starter of a cluster whose load is a GET of path, with a random one of the plan's keys.
func threeNodesOf(program, path string) starter {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		upstream, stop, err := local.StartUpstream(`{"text":"` + strings.Repeat("x", 100) + `"}`)
		if err != nil {
			return nil, err
		}
		own := *p
		own.sluice = program
		route := fmt.Sprintf(`SLUICE_ROUTES=[{ path = "/orders", upstream = "http://%s", rules = [{ methods = ["GET"] }] }]`, upstream)
		s, err := startWithKeys(ctx, &own, dir, local.ClusterConfig{Nodes: 3, Keys: p.keys, Variables: []string{route}}, nil)
		if err != nil {
			stop()
			return nil, err
		}
		s.cleanUp = append(s.cleanUp, stop)
		return s.withLoop(ctx, p, local.Loop{Targets: s.targets, Request: local.Get(path, "X-API-Key", local.AppendKey)}, p.keys)
	}
}
