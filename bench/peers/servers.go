package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/compare"
	"sluice/bench/floor"
	"sluice/bench/load"
	"sluice/bench/local"
)

// Names of the peers.
const (
	floorName      = "floor"
	sluiceName     = "sluice"
	redisName      = "redis"
	nginxName      = "nginx"
	haproxyName    = "haproxy"
	gubernatorName = "gubernator"
)

// createKey is the scenario of writes.
const createKey = "create-key"

// starter starts a server that keeps its files in dir.
type starter = func(ctx context.Context, p *plan, dir string) (*server, error)

// peer is a kind of server.
type peer struct {
	name, describe string
	start          func(ctx context.Context, p *plan, dir string) (*server, error)
	writes         bool // takes writes
	checks         bool // answers checks
}

func allPeers() []peer {
	return []peer{
		{floorName, "fasthttp with an admitted request's headers, without any work", startFloor, false, true},
		{raftName, "hashicorp/raft over TLS on the same log store, callers in the leader's process, no state", startRaft, true, false},
		{sluiceName, "this project", startSluice, true, true},
		{redisName, "central Redis, go-redis/redis_rate behind fasthttp", startRedis, false, true},
		{nginxName, "limit_req, in the memory of one machine", startNginx, false, true},
		{haproxyName, "stick-table, in the memory of one machine", startHAProxy, false, true},
		{gubernatorName, "by URL", startGubernator, false, true},
	}
}

// does reports whether a peer can be measured at a scenario.
func (p *peer) does(scenario string) bool {
	if scenario == createKey {
		return p.writes
	}
	return p.checks
}

func peerNames() []string {
	var names []string
	for _, p := range allPeers() {
		names = append(names, p.name)
	}
	return names
}

// server is a peer that runs.
type server struct {
	name      string   // its role in a row of the table
	failed    int64    // requests of the row so far
	idle      float64  // the cores that it uses without requests
	cleanUp   []func() // end its helpers in this process
	redis     []string // addresses of the primary and its replicas; nil unless it is Redis
	targets   []string
	version   string
	keys      []string // API keys to send; none: keys are made by its API
	token     string   // access token to send; "": those of new accounts
	check     *load.CheckRequest
	processes []*local.Process
	behind    *server        // what it asks; nil for none
	cluster   *local.Cluster // nil unless it is Sluice
	// cpuClock, if not nil, replaces the CPU time of the processes in takeTurns. Tests set it.
	cpuClock func() time.Duration
	// load, where not nil, sends one round in place of the client of `sluice bench run`.
	load func(ctx context.Context) (compare.PeerRound, error)
}

// stop ends its processes, the last one first.
func (s *server) stop() {
	for i := len(s.processes) - 1; i >= 0; i-- {
		s.processes[i].Stop()
	}
	for _, end := range s.cleanUp {
		end()
	}
}

// usage returns what the server's processes and their descendants have used, including the servers behind it.
func (s *server) usage() local.Usage { return local.UsageOf(s.pids()...) }

func (s *server) pids() []int {
	var pids []int
	for ; s != nil; s = s.behind {
		for _, p := range s.processes {
			pids = append(pids, p.Pid())
		}
	}
	return local.WithDescendants(pids...)
}

// ownCPU is what this program has used.
func ownCPU() time.Duration { return local.UsageOf(os.Getpid()).CPU }

// startProcess starts a program with further variables in its environment.
func startProcess(program string, variables []string, args ...string) (*local.Process, error) {
	return local.Start(program, append(os.Environ(), variables...), args...)
}

// moduleVersion is that of a module which this program is made of, "" if it does not know.
func moduleVersion(path string) string {
	info, _ := debug.ReadBuildInfo()
	if info == nil {
		return ""
	}
	for _, module := range info.Deps {
		if module.Path == path {
			return module.Version
		}
	}
	return ""
}

// madeUp are keys for servers that know none: of the form and length of Sluice's.
func madeUp(n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("sk_test_%038d", i)
	}
	return keys
}

// sluiceProgram is the one that was given, or is built from the sources next to this module.
func sluiceProgram(ctx context.Context, p *plan, dir string) (string, error) {
	if p.sluice != "" {
		return p.sluice, nil
	}
	path := filepath.Join(dir, "sluice")
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	// In its own module: this one knows nothing of what the program is made of.
	sources, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "sluice").Output()
	if err != nil {
		return "", fmt.Errorf("find the sources of sluice (run this in bench/peers, or give -sluice): %w", err)
	}
	build := exec.CommandContext(ctx, "go", "build", "-o", path, "./cmd/sluice")
	build.Dir = strings.TrimSpace(string(sources))
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build sluice: %w: %s", err, out)
	}
	return path, nil
}

func startFloor(ctx context.Context, p *plan, dir string) (*server, error) {
	program, err := sluiceProgram(ctx, p, dir)
	if err != nil {
		return nil, err
	}
	return startReady(ctx, &server{keys: madeUp(p.keys)}, program, nil, "bench", "floor", "--listen", "127.0.0.1:0")
}

// threeFloors starts the empty answer three times. It shows what three processes on one machine cost before they do any work.
func threeFloors(ctx context.Context, p *plan, dir string) (*server, error) {
	all := &server{keys: madeUp(p.keys)}
	for range 3 {
		one, err := startFloor(ctx, p, dir)
		if err != nil {
			all.stop()
			return nil, err
		}
		all.processes, all.targets = append(all.processes, one.processes...), append(all.targets, one.targets...)
	}
	return all, nil
}

// startReady starts a program that prints where it serves. On an error all that s has is ended.
func startReady(ctx context.Context, s *server, program string, variables []string, args ...string) (*server, error) {
	started, err := startProcess(program, variables, args...)
	if err != nil {
		s.stop()
		return nil, err
	}
	s.processes = append(s.processes, started)
	if s.targets, err = started.AwaitLine(ctx); err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

// startSluice starts a cluster whose limits for accounts are out of the way: it is the keys' that are measured.
func startSluice(ctx context.Context, p *plan, dir string) (*server, error) {
	return startCluster(ctx, p, dir, p.nodes)
}

// startCluster is startSluice for a number of nodes, with further settings as NAME=VALUE.
func startCluster(ctx context.Context, p *plan, dir string, nodes int, variables ...string) (*server, error) {
	return startConfigured(ctx, p, dir, local.ClusterConfig{Nodes: nodes, Keys: p.keys, Variables: variables})
}

// startConfigured completes cfg from the plan, and starts that cluster.
func startConfigured(ctx context.Context, p *plan, dir string, cfg local.ClusterConfig) (*server, error) {
	program, err := sluiceProgram(ctx, p, dir)
	if err != nil {
		return nil, err
	}
	cfg.Program, cfg.Dir, cfg.Variables = program, filepath.Join(dir, "dev"), append(os.Environ(), cfg.Variables...)
	if p.scenario == createKey { // a round creates more keys than an account has room for
		cfg.Variables = append(cfg.Variables, "SLUICE_AUTH__MAX_ACCOUNT_BYTES=1000000000000")
	}
	c, err := local.StartCluster(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &server{version: local.VersionOf(ctx, program, "version"), targets: c.URLs, processes: []*local.Process{c.Process}, cluster: c}, nil
}

// fill puts the plan's limit into a configuration.
func (p *plan) fill(text string) string {
	return strings.NewReplacer("{limit}", strconv.FormatInt(p.limit, 10), "{window}", strconv.FormatInt(p.window, 10),
		"{unit}", map[int64]string{1: "s", 60: "m"}[p.window]).Replace(text)
}

// startNginxWith starts nginx with these directives in its blocks http and server. It serves the measured paths as empty files.
func startNginxWith(ctx context.Context, p *plan, dir, inHTTP, inServer string) (*server, error) {
	n, err := local.StartNginx(ctx, filepath.Join(dir, nginxName), p.fill(inHTTP), p.fill(inServer), apiclient.VerifyPath, floor.CheckPath)
	if err != nil {
		return nil, err
	}
	return &server{version: n.Version, keys: madeUp(p.keys), processes: []*local.Process{n.Process}, targets: []string{n.URL}}, nil
}

// nginx serves an empty file, because "return" would come before the limit. A POST to a file is a 405, which becomes an
// answer behind the limit.
const (
	nginxZone = `limit_req_zone $http_x_api_key zone=keys:64m rate={limit}r/{unit};
  limit_req_status 429;`
	nginxLimit = `location / {
      limit_req zone=keys burst={limit} nodelay;
      error_page 405 =200 @check;
    }
    location @check {
      default_type application/json;
      return 200 '{"allowed":true}';
    }`
)

func startNginx(ctx context.Context, p *plan, dir string) (*server, error) {
	return startNginxWith(ctx, p, dir, nginxZone, nginxLimit)
}

const haproxyConf = `global
  nbthread {cores}
  maxconn 8192
defaults
  mode http
  timeout client 30s
  timeout server 30s
  timeout connect 5s
frontend measured
  bind {address}
`

const haproxyKeys = `  stick-table type string len 64 size 1m expire 120s store http_req_rate({window}s)
  http-request track-sc0 req.hdr(x-api-key)
  http-request return status 429 if { sc_http_req_rate(0) gt {limit} }
  http-request return status 200 content-type application/json string "{\"allowed\":true}"
`

func startHAProxy(ctx context.Context, p *plan, dir string) (*server, error) {
	return startHAProxyWith(ctx, p, dir, haproxyKeys)
}

// startHAProxyWith starts HAProxy with these rules in its frontend.
func startHAProxyWith(ctx context.Context, p *plan, dir, rules string) (*server, error) {
	program, err := local.Find(haproxyName, haproxyName)
	if err != nil {
		return nil, err
	}
	port, err := local.FreePort(1)
	if err != nil {
		return nil, err
	}
	address, file := local.Address(port), filepath.Join(dir, "haproxy.conf")
	text := strings.NewReplacer("{address}", address, "{cores}", strconv.Itoa(runtime.NumCPU())).Replace(p.fill(haproxyConf + rules))
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		return nil, fmt.Errorf("write its configuration: %w", err)
	}
	started, err := startProcess(program, nil, "-f", file, "-db", "-q")
	if err != nil {
		return nil, err
	}
	if err := started.AwaitPort(ctx, address); err != nil {
		started.Stop()
		return nil, err
	}
	return &server{version: local.VersionOf(ctx, program, "-v"), keys: madeUp(p.keys), processes: []*local.Process{started}, targets: []string{"http://" + address}}, nil
}

func startGubernator(ctx context.Context, p *plan, _ string) (*server, error) {
	if p.gubernator == "" {
		return nil, &local.MissingError{Reason: "no -gubernator URL was given"}
	}
	if p.scenario != "limits-check" {
		return nil, &local.MissingError{Reason: "it supports only limits-check"}
	}
	base := strings.TrimRight(p.gubernator, "/")
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/v1/HealthCheck", nil)
	if err != nil {
		return nil, fmt.Errorf("-gubernator: %w", err)
	}
	client := &http.Client{Timeout: 5 * time.Second}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("reach it: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("its health check returns %s", resp.Status)
	}
	return &server{targets: []string{base}, keys: madeUp(p.keys), check: &load.CheckRequest{
		Path: "/v1/GetRateLimits", Head: `{"requests":[{"name":"peers","uniqueKey":"`,
		Tail:    fmt.Sprintf(`","hits":1,"limit":%d,"duration":%d}]}`, p.limit, p.window*1000),
		Refused: `"OVER_LIMIT"`,
	}}, nil
}
