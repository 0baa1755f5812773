package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"text/tabwriter"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/compare"
	"sluice/bench/local"
	"sluice/bench/wire"
)

const (
	// latencyCommand measures one row in its own network namespace. It reads a latencyJob, and prints the row.
	latencyCommand = "latency-row"
	// roundTrip is about that between two availability zones.
	roundTrip = time.Millisecond
	// lowRate is the default of -rate for these rows. It leaves the cores mostly idle, so that no queue hides the network.
	lowRate = 540
)

// latency has what a row needs besides its rounds, if three nodes and Redis get a fixed rate over a network with a delay.
type latency struct {
	Percent int  `json:"percent"` // of its limit that each client uses
	Sticky  bool `json:"sticky"`  // each client stays on one node
	Clients int  `json:"clients"`
	// RoundTrips are in microseconds, one from before each turn.
	RoundTrips []float64 `json:"round_trips_us"`
	// The rest are sums over all turns of Sluice, with their warm-ups.
	Checks      float64 `json:"checks"`
	Borrowed    float64 `json:"borrowed_units"`
	Waits       float64 `json:"waits"`
	WaitSeconds float64 `json:"wait_seconds"`
}

func latencyRows() []row {
	return []row{
		{Name: "latency, 10 % of the limit, on all nodes", Latency: &latency{Percent: 10}},
		{Name: "latency, 90 % of the limit, on one node", Latency: &latency{Percent: 90, Sticky: true}},
	}
}

// latencyJob is a row with the part of the plan that it needs.
type latencyJob struct {
	Row                       *row
	Sluice, Dir               string
	Limit                     local.Limit
	Rate, Rounds, Concurrency int
	Duration, Warmup          time.Duration
}

// measureLatency fills in a row that has Latency. A child does the work, because a Go program cannot move itself into a namespace.
func (p *plan) measureLatency(ctx context.Context, r *row, home string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	job, err := json.Marshal(latencyJob{
		Row: r, Sluice: p.sluice, Dir: home, Limit: p.clientLimit,
		Rate: p.latencyRate, Rounds: p.rounds, Concurrency: p.concurrency, Duration: p.duration, Warmup: p.warmup,
	})
	if err != nil {
		return err
	}
	if _, err := local.Find("redis-server", "redis-server"); err != nil {
		return err
	}
	var out bytes.Buffer
	cmd := exec.CommandContext(ctx, self, latencyCommand)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = append(os.Environ(), frontVariable+"=1"), bytes.NewReader(job), &out, p.stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it must stop its servers
	if err := startIsolated(cmd); err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		return err
	}
	return json.Unmarshal(out.Bytes(), r)
}

// latencyRow is the child of measureLatency.
func latencyRow(ctx context.Context, stdin io.Reader, stdout, stderr io.Writer) error {
	network, err := openLink(ctx)
	if err != nil {
		return err
	}
	defer network.close()
	// The link and the load each sleep in a system call, which occupies one of the runtime's processors.
	runtime.GOMAXPROCS(runtime.NumCPU() + 2)
	var job latencyJob
	if err := json.NewDecoder(stdin).Decode(&job); err != nil {
		return fmt.Errorf("read the job: %w", err)
	}
	if err := job.measure(ctx, network, stderr); err != nil {
		return err
	}
	return json.NewEncoder(stdout).Encode(job.Row)
}

// clientRate returns the checks a second of one client.
func (j *latencyJob) clientRate() float64 {
	return float64(j.Limit.Units) * float64(j.Row.Latency.Percent) / 100 / j.Limit.Window().Seconds()
}

func (j *latencyJob) measure(ctx context.Context, network *link, stderr io.Writer) error {
	r, l := j.Row, j.Row.Latency
	l.Clients = max(int(math.Round(float64(j.Rate)/j.clientRate())), 1)
	p := &plan{
		sluice: j.Sluice, keys: l.Clients, ownerLimits: fmt.Sprintf("%d/%s", j.Limit.Units, j.Limit.Per), limit: manyLimit, window: 60,
		rounds: j.Rounds, concurrency: j.Concurrency, duration: j.Duration, stderr: stderr,
	}
	servers, err := p.startAll(ctx, []row{{reference: redisWithOwners, subject: clusterWithOwners(3, p.ownerLimits)}}, j.Dir)
	for _, s := range servers {
		defer s.stop()
	}
	if err != nil {
		return err
	}
	redis, sluice := servers[0], servers[1]
	if err := network.delay(ctx, slices.Concat(redis.redis, sluice.cluster.PeerAddresses())...); err != nil {
		return err
	}
	if err := network.calibrate(ctx, redis.redis[0], roundTrip); err != nil {
		return err
	}
	peers, err := p.takeTurns(ctx, r.Name, servers, func(s *server) (compare.PeerRound, error) {
		measured, err := pingRedis(ctx, redis.redis[0])
		if err != nil {
			return compare.PeerRound{}, err
		}
		l.RoundTrips = append(l.RoundTrips, float64(measured.Microseconds()))
		return j.send(ctx, s.targets)
	})
	if err != nil {
		return err
	}
	r.Reference, r.Subject, r.Failed = peers[0], peers[1], redis.failed+sluice.failed
	for name, sum := range map[string]*float64{
		`sluice_limit_decisions_total{policy="api_key",outcome="admitted"}`: &l.Checks,

		"sluice_limit_received_units_total": &l.Borrowed,
		"sluice_limit_wait_seconds_count":   &l.Waits,
		"sluice_limit_wait_seconds_sum":     &l.WaitSeconds,
	} {
		*sum, err = sluice.cluster.Counter(ctx, name)
		if err != nil {
			return err
		}
	}
	return nil
}

// send sends one turn with its warm-up. The clients take turns at an even pace, because one that sent 90 % of its limit at random
// times would often exceed it. So a refusal is a failure. Latency counts from the time when a check was due.
func (j *latencyJob) send(ctx context.Context, targets []string) (compare.PeerRound, error) {
	l := j.Row.Latency
	interval := time.Duration(float64(time.Second) / j.clientRate() / float64(l.Clients))
	warmups := int(j.Warmup / interval)
	micros := make([]float64, warmups+max(int(j.Duration/interval), 1))
	idle := make([]chan *wire.Conn, len(targets))
	for i, target := range targets {
		endpoint, err := wire.NewEndpoint(target, apiclient.Trust{})
		if err != nil {
			return compare.PeerRound{}, err
		}
		idle[i] = make(chan *wire.Conn, max(j.Concurrency/len(targets), 1))
		for range cap(idle[i]) {
			conn := wire.NewConn(endpoint, 10*time.Second)
			defer conn.Close()
			conn.Used = time.Now()
			if err := conn.Open(conn.Used); err != nil {
				return compare.PeerRound{}, err
			}
			idle[i] <- conn
		}
	}
	var sending sync.WaitGroup
	var admitted, refused atomic.Int64
	request, began := local.Get(apiclient.CredentialCheck, "X-API-Key", local.AppendKey), time.Now()
	for i := 0; i < len(micros) && ctx.Err() == nil; i++ {
		client, due := i%l.Clients, began.Add(time.Duration(i)*interval)
		node := client
		if !l.Sticky {
			node += i / l.Clients
		}
		pool := idle[node%len(idle)]
		sleepUntil(due)
		sending.Go(func() {
			conn := <-pool
			response, _ := conn.Exchange(request(nil, client)) // after an error, the status is 0
			micros[i] = float64(time.Since(due).Microseconds())
			pool <- conn
			switch response.Status {
			case http.StatusOK:
				admitted.Add(1)
			case http.StatusTooManyRequests:
				refused.Add(1)
			}
		})
	}
	sending.Wait()
	counted := slices.Sorted(slices.Values(micros[warmups:]))
	return compare.PeerRound{
		Throughput: float64(admitted.Load()) / time.Since(began).Seconds(), P50Micros: median(counted), P99Micros: counted[len(counted)*99/100],
		Admitted: admitted.Load(), Refused: refused.Load(), Failed: int64(len(micros)) - admitted.Load(),
	}, context.Cause(ctx)
}

// flaw returns why the row has not measured what its name says, or "".
func (l *latency) flaw() string {
	switch {
	case math.Abs(median(l.RoundTrips)/float64(roundTrip.Microseconds())-1) > 0.1:
		return fmt.Sprintf("not valid: the round trip was not %v", roundTrip)
	case l.Sticky && l.Borrowed == 0:
		return "not valid: no node has borrowed"
	}
	return ""
}

func printLatencies(w io.Writer, rows []row) error {
	if len(rows) == 0 {
		return nil
	}
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, "\nrow\tclients\tchecks/s\tround trip us (least-greatest)\tp50 us\tp99 us\tRedis p50\tRedis p99\tborrowed %\twaited %\tmean wait us\tfailed\t")
	for _, r := range rows {
		if r.LeftOut != "" {
			fmt.Fprintf(out, "%s\tleft out: %s\n", r.Name, r.LeftOut)
			continue
		}
		l := r.Latency
		fmt.Fprintf(out, "%s\t%d\t%.0f\t", r.Name, l.Clients, medianOf(r.Subject.Rounds, throughputOf))
		fmt.Fprintf(out, "%.0f (%.0f-%.0f)\t", median(l.RoundTrips), slices.Min(l.RoundTrips), slices.Max(l.RoundTrips))
		for _, rounds := range [][]compare.PeerRound{r.Subject.Rounds, r.Reference.Rounds} {
			fmt.Fprintf(out, "%.0f\t%.0f\t", medianOf(rounds, p50Of), medianOf(rounds, p99Of))
		}
		fmt.Fprintf(out, "%.1f\t%.1f\t%.0f\t", 100*l.Borrowed/l.Checks, 100*l.Waits/l.Checks, 1e6*l.WaitSeconds/max(l.Waits, 1))
		fmt.Fprintf(out, "%d\t%s\n", r.Failed, l.flaw())
	}
	return out.Flush()
}
