package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/local"
)

// Both clusters have gubernatorNodes nodes. All calls go to the first node, and are spread over gubernatorNames limits.
const (
	gubernatorNodes = 3
	gubernatorNames = 10_000
)

// getRateLimits returns the load of GetRateLimits at a target. header is "" or a whole line of a header.
func getRateLimits(target, header string) local.Loop {
	const before, after = `{"requests":[{"name":"peers","uniqueKey":"`, `","hits":1,"limit":1000000,"duration":60000}]}`
	const least = 1_000_000 // so that all names have the same length
	head := fmt.Sprintf("POST /v1/GetRateLimits HTTP/1.1\r\nHost: bench\r\n%sContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
		header, len(before+strconv.Itoa(least)+after), before)
	return local.Loop{
		Targets: []string{target},
		Request: func(dst []byte, i int) []byte {
			return append(strconv.AppendInt(append(dst, head...), int64(least+i), 10), after...)
		},
		// An error also has the status 200 and "UNDER_LIMIT", but it has no limit.
		Want: `"1000000"`,
	}
}

// threeGubernators starts a cluster of the program that -gubernator-program names, with tracing off.
func threeGubernators(ctx context.Context, p *plan, _ string) (*server, error) {
	if p.gubernatorProgram == "" {
		return nil, &local.MissingError{Reason: "no -gubernator-program was given"}
	}
	port, err := local.FreePort(3)
	if err != nil {
		return nil, err
	}
	s, first := new(server), "http://"+local.Address(port)
	for i := range gubernatorNodes {
		// Gubernator tells its peers apart by their IP addresses. On Linux, all of 127.0.0.0/8 is loopback.
		address := func(offset int) string { return fmt.Sprintf("127.0.0.%d:%d", i+1, port+offset) }
		api, grpc, gossip := address(0), address(1), address(2)
		node, err := startProcess(p.gubernatorProgram, []string{
			"OTEL_TRACES_EXPORTER=none", "OTEL_TRACES_SAMPLER=always_off", "GUBER_HTTP_ADDRESS=" + api, "GUBER_GRPC_ADDRESS=" + grpc,
			"GUBER_ADVERTISE_ADDRESS=" + grpc, "GUBER_MEMBERLIST_NODE_NAME=node" + strconv.Itoa(i), "GUBER_MEMBERLIST_ADDRESS=" + gossip,
			"GUBER_MEMBERLIST_BIND_ADDRESS=" + gossip, "GUBER_MEMBERLIST_KNOWN_NODES=" + local.Address(port+2),
		})
		if err == nil {
			s.processes = append(s.processes, node)
			err = node.Await(ctx, func() error { return hasPeers(ctx, first, i+1) })
		}
		if err != nil {
			s.stop()
			return nil, err
		}
	}
	return s.withLoop(ctx, p, getRateLimits(first, ""), gubernatorNames)
}

// hasPeers returns an error unless the health check reports a cluster of this size.
func hasPeers(ctx context.Context, target string, want int) error {
	client := apiclient.New(target, apiclient.Trust{}, time.Second, func(string) {})
	defer client.Close()
	var health struct {
		Peers int `json:"peer_count"`
	}
	if err := client.Do(ctx, http.MethodGet, "/v1/HealthCheck", "", nil, &health); err != nil {
		return err
	}
	if health.Peers != want {
		return fmt.Errorf("the cluster has %d nodes, want %d", health.Peers, want)
	}
	return nil
}

// asGubernator starts Sluice and loads its gubernator.listen, which like Gubernator takes no credential.
func asGubernator(ctx context.Context, p *plan, dir string) (*server, error) {
	s, err := startCluster(ctx, p, dir, gubernatorNodes)
	if err != nil {
		return nil, err
	}
	s.stop() // `sluice dev` opens that listener only if a node's file names it
	port, err := local.FreePort(1)
	if err != nil {
		return nil, err
	}
	file := s.cluster.NodePath(0) + ".toml"
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, fmt.Appendf(text, "\n[gubernator]\nlisten = %q\n", local.Address(port)), 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("configure the listener: %w", err)
	}
	if err := s.cluster.Start(ctx); err != nil {
		return nil, err
	}
	s.processes = []*local.Process{s.cluster.Process}
	// Nodes that were started again hold their shares of the limits back for a moment.
	if err := apiclient.Pause(ctx, 5*time.Second); err != nil {
		s.stop()
		return nil, err
	}
	return s.withLoop(ctx, p, getRateLimits("http://"+local.Address(port), ""), gubernatorNames)
}

// asGubernatorWithKey starts Sluice and loads its public listener, which also checks a key and that key's limit.
func asGubernatorWithKey(ctx context.Context, p *plan, dir string) (*server, error) {
	s, err := startCluster(ctx, p, dir, gubernatorNodes)
	if err != nil {
		return nil, err
	}
	if err := s.cluster.ImportKeys(ctx, 1); err != nil {
		s.stop()
		return nil, err
	}
	return s.withLoop(ctx, p, getRateLimits(s.targets[0], fmt.Sprintf("X-API-Key: %s\r\n", local.AppendKey(nil, 0))), gubernatorNames)
}
