package scale

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"sluice/bench/local"
	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/bench/stats"
)

// Gateway measures the gateway of one node, which checks a key and its limit. It compares the gateway with nginx, which only
// passes requests on, and with the upstream alone. All three get the same requests from the same client.
type Gateway struct {
	Setup
	Keys        int // in use
	Connections int
	Duration    time.Duration // of one load
}

// GatewayReport is the result of [Gateway].
type GatewayReport struct {
	Header
	Keys        int     `json:"keys"`
	Connections int     `json:"concurrency"`
	Seconds     float64 `json:"seconds"` // of one load
	// Paths are the ways to the upstream: "direct", "nginx" if it is installed, and "sluice".
	Paths []Path `json:"paths"`
}

// Path is one way to the upstream.
type Path struct {
	Name    string   `json:"name"`
	Version string   `json:"version,omitempty"`
	Rounds  []Sample `json:"rounds"`
	// Ratio divides the gateway's throughput by that of this path.
	Ratio stats.Spread `json:"sluice_to_this,omitzero"`

	url  string
	pids []int
}

const (
	upstreamBody = `{"id":"evt_01m8a2mscxd7wxswqskrn2ct45","status":"delivered"}`
	gatewayRoute = `SLUICE_ROUTES=[{ path = "/events", upstream = "http://%s", max_requests = %d, rules = [{ methods = ["GET"], scopes = ["events:read"] }] }]`
	// nginx keeps its connections to the upstream open, as the gateway does.
	nginxUpstream = `upstream app { server %s; keepalive %d; keepalive_requests 10000000; }`
	nginxLocation = `location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; }`
)

// Run measures all paths in turn. If nginx is not installed, the report says so.
func (g *Gateway) Run(ctx context.Context) (*GatewayReport, error) {
	if err := g.check(func(wrong func(string, ...any)) {
		option.CheckRange(wrong, "keys", g.Keys, 1, maxKeys)
		checkLoad(wrong, g.Connections, g.Duration)
	}); err != nil {
		return nil, err
	}
	r := &GatewayReport{Header: g.header(ctx, "gateway"), Keys: g.Keys, Connections: g.Connections, Seconds: g.Duration.Seconds()}
	upstream, stopUpstream, err := local.StartUpstream(upstreamBody)
	if err != nil {
		return nil, err
	}
	defer stopUpstream()
	r.Paths = []Path{{Name: "direct", url: "http://" + upstream}}

	g.tell("starting a node with %s keys", count(g.Keys))
	node, err := g.startCluster(ctx, 1, g.Keys, fmt.Sprintf(gatewayRoute, upstream, option.MaxConcurrency))
	if err != nil {
		return nil, err
	}
	defer node.close()
	if err := node.ImportKeys(ctx, g.Keys); err != nil {
		return nil, err
	}
	nginx, err := local.StartNginx(ctx, filepath.Join(node.home, "nginx"), fmt.Sprintf(nginxUpstream, upstream, g.Connections), nginxLocation)
	if missing, ok := errors.AsType[*local.MissingError](err); ok {
		r.Notes = append(r.Notes, missing.Reason)
	} else if err != nil {
		return nil, err
	} else {
		defer nginx.Stop()
		r.Paths = append(r.Paths, Path{Name: "nginx", Version: nginx.Version, url: nginx.URL})
	}
	r.Paths = append(r.Paths, Path{Name: "sluice", Version: r.Measured, url: node.URLs[0], pids: node.Pids})

	if _, err := r.measure(nil, func() (local.Result, error) { return g.loop(node.URLs[0]).Each(ctx, 0, g.Keys) }); err != nil {
		return nil, err
	}
	if err := node.AwaitIdle(ctx); err != nil {
		return nil, err
	}
	if nginx != nil {
		r.Paths[1].pids = local.WithDescendants(nginx.Pid()) // its workers have started by now
	}
	if err := g.measureRounds(ctx, r); err != nil {
		return nil, err
	}
	return r, r.err()
}

func (g *Gateway) loop(url string) *local.Loop {
	return &local.Loop{Targets: []string{url}, Connections: g.Connections, Request: local.Get("/events", "X-API-Key", local.AppendKey), Want: upstreamBody}
}

// measureRounds loads the paths in turn. Each round begins with another path. An additional first round warms them up.
func (g *Gateway) measureRounds(ctx context.Context, r *GatewayReport) error {
	for round := range g.Rounds + 1 {
		for turn := range r.Paths {
			path := &r.Paths[(round+turn)%len(r.Paths)]
			sample, err := r.measure(path.pids, func() (local.Result, error) { return g.loop(path.url).Random(ctx, g.Keys, false, g.Duration) })
			if err != nil {
				return err
			}
			if round > 0 {
				path.Rounds = append(path.Rounds, sample)
				g.tell("round %d of %d: %s: %s requests a second", round, g.Rounds, path.Name, report.Rate(sample.Rate))
			}
		}
	}
	last := len(r.Paths) - 1
	for i := range last {
		r.Paths[i].Ratio = ratio(r.Paths[last].Rounds, r.Paths[i].Rounds, rateOf)
	}
	return nil
}

func (r *GatewayReport) table() report.Table {
	table := report.Table{
		Title: "Paths to the upstream",
		Head:  []string{"through", "requests/s", "p99 ms", "CPU µs", "sluice ÷ this"},
		Caption: fmt.Sprintf("Figures are medians of rounds of %v s with %d connections and %s keys. "+
			"The ratio is that of requests a second, with the minimum and maximum of the rounds. "+
			"The CPU column is the proxy's CPU time for one request. Sluice checks the key and its limit, and nginx checks nothing.",
			r.Seconds, r.Connections, count(r.Keys)),
	}
	for _, path := range r.Paths {
		cpu := "–"
		if micros := spread(path.Rounds, cpuOf).Median; micros > 0 {
			cpu = report.Digits(micros)
		}
		table.Rows = append(table.Rows, []string{
			path.Name, report.Rate(spread(path.Rounds, rateOf).Median), report.MillisNumber(spread(path.Rounds, p99Of).Median),
			cpu, stats.FormatSpread(path.Ratio),
		})
	}
	return table
}

// WriteText writes the report as a table.
func (r *GatewayReport) WriteText(w io.Writer) error { return r.writeText(w, r.answer(), r.table()) }

// WriteJSON writes the report with all rounds.
func (r *GatewayReport) WriteJSON(w io.Writer) error { return report.WriteJSON(w, r) }

// WriteHTML writes the report as one page with plots.
func (r *GatewayReport) WriteHTML(w io.Writer) error {
	rate := report.Chart{Title: "Throughput by round", XLabel: "round", YLabel: "requests a second"}
	p99 := report.Chart{Title: "99th percentile of latency by round", XLabel: "round", YLabel: "ms"}
	for _, path := range r.Paths {
		for i, s := range path.Rounds {
			addPoint(&rate, path.Name, false, float64(i+1), s.Rate)
			addPoint(&p99, path.Name, false, float64(i+1), s.P99/1e3)
		}
	}
	return r.writeHTML(w, "Sluice: the gateway compared with nginx", r.answer(), []report.Table{r.table()}, rate, p99)
}
