package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/bench/apiclient"
	"sluice/bench/floor"
	"sluice/bench/local"
)

// The rows "one counter" show how far a client can tell three nodes from one counter, and what it costs to hide the difference.

const (
	countingName = "one counter, "
	// clientPause is the time between a response and the quick client's next request.
	clientPause = time.Millisecond
	// otherChecks is how many checks a second the other callers send.
	otherChecks = 2000
)

// countingBuilds names the clusters that take turns. The control runs the earlier binary too.
var countingBuilds = []string{"earlier", "subject", "control"}

// checkRule is the limit that a check brings.
type checkRule struct {
	limit, window int
	algorithm     string
}

// callers are many keys with the same limit.
type callers struct {
	keys int
	checkRule
}

var (
	// farCallers stay far from their limits at any load, but not so far that nodes would send no extra rounds for them.
	farCallers = callers{1000, checkRule{900, 1, "sliding_window"}}
	// nearCallers always have fewer than 8 units left, and seldom use them all.
	nearCallers = callers{20_000, checkRule{6, 1, "sliding_window"}}
	// manyCallers are those of the clients' comparison with Redis.
	manyCallers = callers{20_000, checkRule{1000, 60, "sliding_window"}}
)

// counting is a row in which a quick client sends checks to random nodes.
type counting struct {
	// Builds has what the client has seen in each round, by the names in countingBuilds.
	Builds map[string][]seen `json:"builds"`

	rule    checkRule
	clients int           // in each turn, one after the other; each has its own key
	rest    time.Duration // after each client
	pause   time.Duration // between a client's requests
	retries bool          // the client goes on until it is refused, and retries; otherwise it obeys Remaining
	beside  *callers      // nil on an idle cluster
}

// seen is what the quick clients of one turn have seen.
type seen struct {
	Admitted int `json:"admitted"`
	Exact    int `json:"exact"` // the admissions whose Remaining was right
	Clients  int `json:"clients"`
	// Refused counts the clients that obeyed Remaining or Retry-After, and got a refusal.
	Refused int `json:"refused"`
	// NodeCores is the mean CPU use of a node during the turn.
	NodeCores float64 `json:"node_cores"`
}

// countingRows need -earlier.
func (p *plan) countingRows() (rows []row) {
	if p.earlier == "" {
		return nil
	}
	five, hundred := checkRule{5, 60, "sliding_window"}, checkRule{100, 60, "sliding_window"}
	const rest = 50 * time.Millisecond
	for _, r := range []struct {
		name string
		counting
	}{
		{"limit 5", counting{rule: five, clients: 20, rest: rest, pause: clientPause}},
		{"limit 100", counting{rule: hundred, clients: 4, rest: 20 * rest, pause: clientPause}},
		{"limit 5, far callers", counting{rule: five, clients: 20, rest: rest, pause: clientPause, beside: &farCallers}},
		{"limit 5, near callers", counting{rule: five, clients: 20, rest: 4 * rest, pause: clientPause, beside: &nearCallers}},
		{"limit 5, no pause", counting{rule: five, clients: 20, rest: rest}},
		{"retries", counting{rule: checkRule{10, 60, "token_bucket"}, clients: 40, rest: rest, pause: clientPause, retries: true}},
	} {
		rows = append(rows, row{Name: countingName + r.name, group: countingName, Counting: &r.counting})
	}
	for _, load := range []struct {
		name    string
		callers callers
		batch   int
		most    float64
	}{{"far", farCallers, 1, 1.03}, {"near", nearCallers, 1, 1.15}, {"batches", manyCallers, 100, 1.15}} {
		name, earlier := countingName+"full load, "+load.name, checksOf(p.earlier, load.callers, load.batch)
		rows = append(rows,
			row{Name: name, group: name, MostCPU: load.most, referenceName: "earlier", reference: earlier, subject: checksOf(p.sluice, load.callers, load.batch)},
			row{Name: name + ", control", group: name, referenceName: "earlier", reference: earlier, subjectName: "control", subject: earlier})
	}
	return rows
}

// startForChecks starts three nodes of a binary, with one key for the check API.
func startForChecks(ctx context.Context, p *plan, dir, program string) (*server, error) {
	own := *p
	own.sluice, own.keys = program, 1
	return startWithKeys(ctx, &own, dir, local.ClusterConfig{Nodes: 3, Keys: 1}, nil)
}

// checksOf returns the starter of a cluster whose load is a closed loop of the callers' checks. With a batch above 1, each request
// has so many checks for random callers.
func checksOf(program string, c callers, batch int) starter {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		s, err := startForChecks(ctx, p, dir, program)
		if err != nil {
			return nil, err
		}
		const head = "POST %s HTTP/1.1\r\nHost: bench\r\nContent-Type: application/json\r\nX-API-Key: %s\r\nContent-Length: %d\r\n\r\n%s"
		requests := make([][]byte, c.keys)
		if batch > 1 {
			requests = requests[:10*c.keys/batch] // each caller is in about ten
		}
		for i := range requests {
			path, body := floor.CheckPath, c.body(strconv.Itoa(i))
			if batch > 1 {
				path, body = path+"-many", c.batch(batch)
			}
			requests[i] = fmt.Appendf(nil, head, path, local.AppendKey(nil, 0), len(body), body)
		}
		request := func(dst []byte, i int) []byte { return append(dst, requests[i]...) }
		return s.withLoop(ctx, p, local.Loop{Targets: s.targets, Request: request, Want: `"allowed"`}, len(requests))
	}
}

// batch returns the body of n checks for random callers.
func (c callers) batch(n int) string {
	checks := make([]string, n)
	for i := range checks {
		checks[i] = c.body(strconv.Itoa(rand.IntN(c.keys)))
	}
	return `{"checks":[` + strings.Join(checks, ",") + `]}`
}

func (r checkRule) body(key string) string {
	return fmt.Sprintf(`{"key":%q,"limit":%d,"window_seconds":%d,"algorithm":%q}`, key, r.limit, r.window, r.algorithm)
}

// verdict is the response to a check.
type verdict struct {
	Allowed    bool `json:"allowed"`
	Remaining  int  `json:"remaining"`
	RetryAfter int  `json:"retry_after"`
}

// checker sends checks to random nodes.
type checker struct {
	client  fasthttp.Client
	targets []string
}

func (c *checker) check(rule checkRule, key string) (v verdict, err error) {
	var req fasthttp.Request
	var resp fasthttp.Response
	req.SetRequestURI(c.targets[rand.IntN(len(c.targets))] + floor.CheckPath)
	req.Header.SetMethod(http.MethodPost)
	req.Header.SetContentType("application/json")
	req.Header.SetBytesV("X-API-Key", local.AppendKey(nil, 0))
	req.SetBodyString(rule.body(key))
	if err := c.client.DoTimeout(&req, &resp, 10*time.Second); err != nil {
		return v, fmt.Errorf("send a check: %w", err)
	}
	if resp.StatusCode() != http.StatusOK {
		return v, fmt.Errorf("a check returns %d: %s", resp.StatusCode(), resp.Body())
	}
	return v, json.Unmarshal(resp.Body(), &v)
}

// sendOthers sends otherChecks a second for random callers, until ctx ends or a check fails.
func (c *checker) sendOthers(ctx context.Context, others *callers) error {
	const senders = 8
	var running sync.WaitGroup
	var errs [senders]error
	for i := range senders {
		running.Go(func() {
			due := time.Now().Add(time.Duration(i) * time.Second / otherChecks)
			for ; errs[i] == nil && ctx.Err() == nil; due = due.Add(senders * time.Second / otherChecks) {
				time.Sleep(time.Until(due))
				_, errs[i] = c.check(others.checkRule, strconv.Itoa(rand.IntN(others.keys)))
			}
		})
	}
	running.Wait()
	return errors.Join(errs[:]...)
}

// spend sends one client's checks until Remaining is 0, or with retries until it is refused. It returns the last verdict.
func (o *counting) spend(c *checker, key string, all *seen) (verdict, error) {
	for left := o.rule.limit - 1; ; left-- {
		v, err := c.check(o.rule, key)
		if err != nil || !v.Allowed {
			return v, err
		}
		all.Admitted++
		if v.Remaining == left {
			all.Exact++
		}
		if v.Remaining == 0 && !o.retries {
			return v, nil
		}
		sleepUntil(time.Now().Add(o.pause))
	}
}

// runClients runs the quick clients of one turn. Their retries overlap with the later clients.
func (o *counting) runClients(ctx context.Context, c *checker) (all seen, err error) {
	var retries sync.WaitGroup
	var refused atomic.Int64
	errs := make([]error, o.clients)
	for ; all.Clients < o.clients && err == nil; all.Clients++ {
		key, i := "quick"+strconv.FormatUint(rand.Uint64(), 36), all.Clients
		var last verdict
		last, err = o.spend(c, key, &all)
		retries.Go(func() {
			if o.retries {
				time.Sleep(time.Duration(last.RetryAfter) * time.Second)
				last, errs[i] = c.check(o.rule, key)
			}
			if !last.Allowed {
				refused.Add(1)
			}
		})
		err = errors.Join(err, apiclient.Pause(ctx, o.rest))
	}
	retries.Wait()
	all.Refused = int(refused.Load())
	return all, errors.Join(err, errors.Join(errs...))
}

// turn measures one cluster once. Other callers begin three seconds earlier, so that the nodes have used up their bursts of extra rounds.
func (o *counting) turn(ctx context.Context, s *server) (all seen, err error) {
	c := &checker{targets: s.targets}
	defer c.client.CloseIdleConnections()
	if o.beside != nil {
		others, stop := context.WithCancel(ctx)
		failure := make(chan error)
		go func() { failure <- c.sendOthers(others, o.beside) }()
		defer func() {
			stop()
			err = errors.Join(err, <-failure)
		}()
		if err := apiclient.Pause(ctx, 3*time.Second); err != nil {
			return all, err
		}
	}
	before := s.read()
	all, err = o.runClients(ctx, c)
	all.NodeCores = before.cores() / float64(len(s.targets))
	return all, err
}

// measureCounting fills in rows that have Counting. In each round, every build gets a turn.
func (p *plan) measureCounting(ctx context.Context, rows []row, home string) error {
	var servers []*server
	for i, program := range []string{p.earlier, p.sluice, p.earlier} {
		s, err := startForChecks(ctx, p, filepath.Join(home, countingBuilds[i]), program)
		if err != nil {
			return err
		}
		defer s.stop()
		servers = append(servers, s)
	}
	for _, r := range rows {
		fmt.Fprintf(p.stderr, "peers: %s\n", r.Name)
		r.Counting.Builds = map[string][]seen{}
		for turn := range p.rounds * len(servers) {
			at := (turn + turn/len(servers)) % len(servers)
			all, err := r.Counting.turn(ctx, servers[at])
			if err != nil {
				return fmt.Errorf("%s: %w", countingBuilds[at], err)
			}
			r.Counting.Builds[countingBuilds[at]] = append(r.Counting.Builds[countingBuilds[at]], all)
		}
	}
	return nil
}

// printCounting prints a table of rows that have Counting.
func printCounting(w io.Writer, rows []row) error {
	if len(rows) == 0 {
		return nil
	}
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, "\nrow\tbuild\texact Remaining\tclients refused\t% of a core on a node\tmore than earlier (least to greatest)\t")
	for _, r := range rows {
		for _, build := range countingBuilds {
			rounds := r.Counting.Builds[build]
			var sum seen
			var more []float64
			for i, s := range rounds {
				sum.Admitted += s.Admitted
				sum.Exact += s.Exact
				sum.Clients += s.Clients
				sum.Refused += s.Refused
				more = append(more, 100*(s.NodeCores-r.Counting.Builds[countingBuilds[0]][i].NodeCores))
			}
			fmt.Fprintf(out, "%s\t%s\t%.1f %% of %d\t", r.Name, build, 100*float64(sum.Exact)/float64(sum.Admitted), sum.Admitted)
			fmt.Fprintf(out, "%d of %d\t%.1f\t", sum.Refused, sum.Clients, medianOf(rounds, func(s *seen) float64 { return 100 * s.NodeCores }))
			fmt.Fprintf(out, "%.1f (%.1f to %.1f)\t\n", median(more), slices.Min(more), slices.Max(more))
		}
	}
	return out.Flush()
}
