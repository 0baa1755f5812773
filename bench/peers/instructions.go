package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/bench/apiclient"
	"sluice/bench/local"
)

const (
	instructionsRow = "instructions"
	// tolerance is how many percent a count may be above the stored one.
	tolerance = 5
	// storedArchitecture is that of the stored counts. Other processors need other instructions.
	storedArchitecture = "amd64"

	// batch is how many requests are sent at once, so that the node seldom goes to sleep.
	batch = 16
	// The requests before a count, and those of a count.
	warmUpRequests  = 4 * batch
	countedRequests = 64 * batch
	// idleSample is how long the node's background work is counted.
	idleSample = 5 * time.Second
)

// instructions has the instructions in user space for one request, by the request's name.
type instructions map[string]int64

// countedRequest is a request whose instructions are counted. KEY in its text stands for an API key.
type countedRequest struct{ name, text string }

func requestsToCount() []countedRequest {
	const (
		check     = "GET /api/v1/auth/verify HTTP/1.1\nHost: localhost\n"
		gateway   = "GET /orders/17?page=2 HTTP/1.1\nHost: api.example.com\n"
		described = "X-Forwarded-Method: GET\nX-Forwarded-Uri: /orders/17?page=2\n" +
			"X-Forwarded-Host: api.example.com\nX-Forwarded-Proto: https\n"
		address = "X-Forwarded-For: 203.0.113.9\n"
		curl    = "User-Agent: curl/8.5.0\nAccept: */*\nX-API-Key: KEY\n"
		// A browser sends these twelve, and a proxy that has received HTTP/2 passes their names on in lower case.
		browser = `user-agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0
accept: application/json
accept-language: en-US,en;q=0.5
accept-encoding: gzip, deflate, br, zstd
referer: https://api.example.com/orders
cookie: theme=dark; consent=1
sec-fetch-dest: empty
sec-fetch-mode: cors
sec-fetch-site: same-origin
cache-control: no-cache
priority: u=4
authorization: Bearer KEY
`
	)
	lower := strings.NewReplacer("Host:", "host:", "X-Forwarded-Host", "x-forwarded-host", "X-Forwarded-Method", "x-forwarded-method",
		"X-Forwarded-Uri", "x-forwarded-uri", "X-Forwarded-Proto", "x-forwarded-proto", "X-Forwarded-For", "x-forwarded-for").Replace
	return []countedRequest{
		{"check", check + curl + described + address},
		{"gateway", gateway + curl + address},
		{"check, browser", lower(check + browser + described + address)},
		{"gateway, browser", lower(gateway + browser + address)},
	}
}

// countInstructions fills in the row "instructions".
func (p *plan) countInstructions(ctx context.Context, r *row, home string) error {
	fmt.Fprintf(p.stderr, "peers: %s\n", r.Name)
	upstream, stopUpstream, err := local.StartUpstream(`{"ok":true}`)
	if err != nil {
		return err
	}
	defer stopUpstream()
	node, err := startCountedNode(ctx, p.sluice, home, upstream)
	if err != nil {
		return err
	}
	defer node.kill()
	profiles := map[string]profile{}
	for _, request := range requestsToCount() {
		text := strings.NewReplacer("\n", "\r\n", "KEY", node.key).Replace(request.text + "\n")
		if err := sendBatches(ctx, node.address, text, warmUpRequests); err != nil {
			return fmt.Errorf("%s: %w", request.name, err)
		}
		profiles[request.name], err = node.profileOf(ctx, func() error { return sendBatches(ctx, node.address, text, countedRequests) })
		if err != nil {
			return fmt.Errorf("%s: %w", request.name, err)
		}
	}
	idle, err := node.profileOf(ctx, func() error { return apiclient.Pause(ctx, idleSample) })
	if err != nil {
		return err
	}
	for name, loaded := range profiles {
		r.Instructions[name] = loaded.perRequest(countedRequests, idle)
	}
	return nil
}

// sendBatches sends a request n times on one connection. Each response must be a 200.
func sendBatches(ctx context.Context, address, request string, n int) error {
	conn, err := fasthttp.DialTimeout(address, time.Minute)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	requests, reader := bytes.Repeat([]byte(request), batch), bufio.NewReaderSize(conn, 64<<10)
	var response fasthttp.Response
	for range n / batch {
		conn.SetDeadline(time.Now().Add(time.Minute))
		if _, err := conn.Write(requests); err != nil {
			return err
		}
		for range batch {
			if err := response.Read(reader); err != nil {
				return err
			}
			if response.StatusCode() != fasthttp.StatusOK {
				return fmt.Errorf("status %d: %s", response.StatusCode(), response.Body())
			}
		}
	}
	return nil
}

func printInstructions(w io.Writer, r *row) error {
	if r.LeftOut != "" {
		fmt.Fprintf(w, "\n%s: left out: %s\n", r.Name, r.LeftOut)
	}
	if len(r.Instructions) == 0 {
		return nil
	}
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, "\nrequest\tinstructions\t")
	for _, request := range requestsToCount() {
		fmt.Fprintf(out, "%s\t%d\t\n", request.name, r.Instructions[request.name])
	}
	return out.Flush()
}

// applyBaseline compares the counts among rows with the file of -baseline, or stores them there.
func (p *plan) applyBaseline(rows []row) error {
	at := slices.IndexFunc(rows, func(r row) bool { return len(r.Instructions) > 0 })
	switch {
	case p.baseline == "":
		return nil
	case runtime.GOARCH != storedArchitecture:
		fmt.Fprintf(p.stderr, "peers: -baseline is ignored, because its counts are for %s\n", storedArchitecture)
		return nil
	case at < 0:
		return errors.New("-baseline: no instructions were counted")
	case p.store:
		data, err := json.MarshalIndent(rows[at].Instructions, "", "  ")
		if err != nil {
			return err
		}
		return os.WriteFile(p.baseline, append(data, '\n'), 0o644)
	}
	data, err := os.ReadFile(p.baseline)
	if err != nil {
		return fmt.Errorf("-baseline: %w", err)
	}
	var stored instructions
	if err := json.Unmarshal(data, &stored); err != nil {
		return fmt.Errorf("-baseline: %w", err)
	}
	return rows[at].Instructions.compare(stored)
}

// compare returns an error that names each count that is too far above the stored one. A missing count is stored as 0.
func (counts instructions) compare(stored instructions) (err error) {
	for _, request := range requestsToCount() {
		now, before := counts[request.name], stored[request.name]
		if now*100 > before*(100+tolerance) {
			err = errors.Join(err, fmt.Errorf("%s: %d instructions are over %d %% more than %d", request.name, now, tolerance, before))
		}
	}
	return err
}
