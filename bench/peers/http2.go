package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/bench/compare"
	"sluice/bench/local"
)

// The shape of every load over HTTP/2.
const (
	http2Connections = 8
	http2Streams     = 16 // on each connection
	http2Requests    = http2Connections * http2Streams
)

// withHTTP2 is the setting that lets a node's clients use HTTP/2.
const withHTTP2 = "SLUICE_HTTP__HTTP2=true"

// http2Rows are like httpsRows, but the client speaks HTTP/2. All proxies still speak HTTP/1.1 to the application.
func (p *plan) http2Rows() (rows []row) {
	upload := download(kib)
	upload.upload = 256 * kib
	for _, load := range []struct {
		name     string
		transfer transfer
		toCaddy  float64
	}{
		{"download 1 KiB", download(kib), 1.4},
		{"download 32 KiB", download(32 * kib), 1},
		{"download 256 KiB", download(256 * kib), 1},
		{"events", chunked(eventsType, 100, 100), 1},
		{"upload", upload, 1},
	} {
		group := "HTTP/2, " + load.name
		add := func(name string, least float64, reference proxy) {
			rows = append(rows, row{
				Name: group + " to " + name, Least: least, group: group, referenceName: name,
				reference: load.transfer.overHTTP2(reference), subject: load.transfer.overHTTP2(sluiceProxy(p.sluice)),
			})
		}
		add("nginx", 0, nginxProxy)
		add("Caddy", load.toCaddy, caddyProxy)
		if p.earlier != "" {
			add("earlier", 0, sluiceProxy(p.earlier))
		}
	}
	return rows
}

// overHTTP2 returns the starter of a site whose load is this transfer, sent by h2load.
func (t transfer) overHTTP2(start proxy) starter {
	t.http2 = true
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		if _, err := findH2load(); err != nil {
			return nil, err
		}
		s, err := startSite(ctx, p, dir, t, start)
		if err != nil {
			return nil, err
		}
		send := func(amount string) (compare.PeerRound, error) {
			// On an overloaded machine, h2load can miss the end of its turn.
			ctx, cancel := context.WithTimeout(ctx, p.warmup+p.duration+time.Minute)
			defer cancel()
			var run h2loadRun
			round, err := s.measured(p, func() (result local.Result, err error) {
				run, err = s.h2load(ctx, t, amount)
				return run.Result, err
			})
			round.ClientMicros += run.MicrosEach(run.cpu)
			return round, err
		}
		err = p.measureIdle(ctx, s.server)
		if err == nil {
			_, err = send(requests(4 * http2Requests)) // these open the connections to the application
		}
		if err != nil {
			s.stop()
			return nil, err
		}
		s.load = func(context.Context) (compare.PeerRound, error) {
			if p.warmup > 0 {
				if _, err := send(lasting(p.warmup)); err != nil {
					return compare.PeerRound{}, err
				}
			}
			return send(lasting(p.duration))
		}
		s.profileTurns(p)
		return s.server, nil
	}
}

// Go's client would take about as much CPU time as the proxy, from the cores that they share.
func findH2load() (string, error) { return local.Find("h2load", "nghttp2-client") }

const requestsFlag = "--requests="

// requests and lasting return the flag that says when h2load ends.
func requests(n int) string          { return requestsFlag + strconv.Itoa(n) }
func lasting(d time.Duration) string { return fmt.Sprintf("--duration=%dms", d.Milliseconds()) }

// h2loadRun is what one process of h2load has measured.
type h2loadRun struct {
	local.Result
	cpu time.Duration // its own
}

var h2loadSummary = regexp.MustCompile(`(?s)Application protocol: h2\n.*, (\d+) failed,.*\((\d+)\) data`)

// h2load sends the transfer on new connections. amount comes from requests or lasting.
func (s *site) h2load(ctx context.Context, t transfer, amount string) (run h2loadRun, err error) {
	program, err := findH2load()
	if err != nil {
		return run, err
	}
	log, upload := filepath.Join(s.dir, "h2load.log"), filepath.Join(s.dir, "upload")
	defer os.Remove(log) // h2load appends to it
	args := []string{
		amount, fmt.Sprint("--clients=", http2Connections), fmt.Sprint("--max-concurrent-streams=", http2Streams), "--groups=X25519",
		"--connection-inactivity-timeout=10s", "--log-file=" + log, "--header=x-api-key: " + s.key, "--connect-to=" + s.address,
	}
	if t.upload > 0 {
		if err := os.WriteFile(upload, []byte(strings.Repeat("x", t.upload)), 0o600); err != nil {
			return run, fmt.Errorf("write the upload: %w", err)
		}
		args = append(args, "--data="+upload, "--header="+strings.ToLower(strings.TrimSpace(binaryType)))
	}
	cmd := exec.CommandContext(ctx, program, append(args, "https://"+certifiedHost+"/orders")...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return run, fmt.Errorf("h2load: %w: %s", err, out)
	}
	summary := h2loadSummary.FindSubmatch(out)
	if summary == nil {
		return run, fmt.Errorf("h2load has not used HTTP/2: %s", out)
	}
	lines, err := os.ReadFile(log)
	if err != nil {
		return run, fmt.Errorf("read the log of h2load: %w", err)
	}
	run.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	run.Result, err = parseH2loadLog(string(lines))
	if err != nil {
		return run, err
	}
	failed, _ := strconv.ParseInt(string(summary[1]), 10, 64) // both are digits
	received, _ := strconv.ParseInt(string(summary[2]), 10, 64)
	if failed > run.Failed { // the log lacks the requests of a broken connection
		run.Failed, run.Failure = failed, cmp.Or(run.Failure, "a broken connection")
	}
	// h2load reports only the sum of all bodies. When its time is up, each stream can have a part of another one.
	least := run.Good * int64(t.download)
	most := least
	if !strings.HasPrefix(amount, requestsFlag) {
		most += http2Requests * int64(t.download)
	}
	if run.Failed == 0 && (received < least || received > most) {
		run.Failed, run.Failure = run.Good, fmt.Sprintf("%d bytes in %d responses", received, run.Good)
		run.Good = 0
	}
	return run, nil
}

// parseH2loadLog reads a line for each response: its request's start, its status and its latency. Times are in microseconds.
func parseH2loadLog(text string) (r local.Result, err error) {
	var starts, ends, latencies []int64
	for line := range strings.Lines(text) {
		var start, status, latency int64
		if _, err := fmt.Sscan(line, &start, &status, &latency); err != nil {
			return r, fmt.Errorf("read the line %q of h2load: %w", line, err)
		}
		starts, ends, latencies = append(starts, start), append(ends, start+latency), append(latencies, latency)
		if status == http.StatusOK {
			r.Good++
			continue
		}
		r.Failed++
		r.Failure = fmt.Sprint("status ", status) // -1 for a stream that was reset
	}
	if len(latencies) == 0 {
		return local.Result{Failed: 1, Failure: "no response at all", Elapsed: time.Second}, nil
	}
	slices.Sort(latencies)
	r.Elapsed = time.Duration(slices.Max(ends)-slices.Min(starts)) * time.Microsecond
	r.P50 = time.Duration(latencies[len(latencies)/2]) * time.Microsecond
	r.P99 = time.Duration(latencies[len(latencies)*99/100]) * time.Microsecond
	return r, nil
}
