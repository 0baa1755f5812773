package local

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"sluice/bench/apiclient"
	"sluice/bench/wire"
)

// Loop is a closed loop of requests: each connection sends its next request when the previous answer arrives. There are many
// different requests, which are numbered from 0. Sending one allocates nothing.
type Loop struct {
	Targets []string // base URLs
	Trust   apiclient.Trust
	TLS     *tls.Config // replaces Trust, unless it is nil
	// Connections are divided among the targets. Each target gets at least one.
	Connections int
	// Request appends request i.
	Request func(dst []byte, i int) []byte
	// Want is a text that the body of a good answer contains. Its status is 2xx.
	Want string
	// Size, if above 0, replaces Want: a good response is a 200 with a body of exactly this many bytes.
	Size int
	// Refusals makes the refusal by a limit or a balance a good answer too.
	Refusals bool
	// Answers counts the good answers while the loop runs. It may be nil.
	Answers *atomic.Int64
	// Keep gets the body of each good answer to request i, and must not retain it. An error ends the loop. Keep may be nil.
	Keep func(i int, body []byte) error
}

// Get returns a [Loop.Request] for a GET of path. The request has one header, whose value is appended by credential.
func Get(path, header string, credential func(dst []byte, i int) []byte) func([]byte, int) []byte {
	head := "GET " + path + " HTTP/1.1\r\nHost: bench\r\n" + header + ": "
	return func(dst []byte, i int) []byte { return append(credential(append(dst, head...), i), "\r\n\r\n"...) }
}

// Result is what a [Loop] has measured.
type Result struct {
	Good, Failed int64
	Refused      int64  // a part of Good; see [Loop.Refusals]
	Failure      string // describes one failure
	Elapsed      time.Duration
	P50, P99     time.Duration // of all requests
}

// Rate returns the good answers a second.
func (r *Result) Rate() float64 { return float64(r.Good) / r.Elapsed.Seconds() }

// MicrosEach divides a processor time among the good answers.
func (r *Result) MicrosEach(cpu time.Duration) float64 {
	return float64(cpu.Microseconds()) / float64(max(r.Good, 1))
}

// ZipfExponent is that of the Zipf distribution: request i is chosen with the weight (i+1)^-ZipfExponent.
const ZipfExponent = 1.1

// Random sends requests that are chosen from the first n, evenly or by Zipf's law.
func (l *Loop) Random(ctx context.Context, n int, zipf bool, duration time.Duration) (Result, error) {
	var over atomic.Bool
	defer time.AfterFunc(duration, func() { over.Store(true) }).Stop()
	return l.run(ctx, func(int) func() (int, bool) {
		random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
		if zipf {
			z := rand.NewZipf(random, ZipfExponent, 1, uint64(n-1))
			return func() (int, bool) { return int(z.Uint64()), !over.Load() }
		}
		return func() (int, bool) { return random.IntN(n), !over.Load() }
	})
}

// Each sends every request from first to before end once to every target. The targets begin at different requests.
func (l *Loop) Each(ctx context.Context, first, end int) (Result, error) {
	n, taken := end-first, make([]atomic.Int64, len(l.Targets))
	return l.run(ctx, func(target int) func() (int, bool) {
		offset := n * target / len(l.Targets)
		return func() (int, bool) {
			i := int(taken[target].Add(1)) - 1
			return first + (offset+i)%max(n, 1), i < n
		}
	})
}

// Once sends every request from first to before end to one of the targets.
func (l *Loop) Once(ctx context.Context, first, end int) (Result, error) {
	var taken atomic.Int64
	return l.run(ctx, func(int) func() (int, bool) {
		return func() (int, bool) {
			i := first + int(taken.Add(1)) - 1
			return i, i < end
		}
	})
}

// Repeat lets connection i send request i again and again, while more(i) is true. So a request can depend on the previous answer.
func (l *Loop) Repeat(ctx context.Context, more func(i int) bool) (Result, error) {
	var connections atomic.Int64
	return l.run(ctx, func(int) func() (int, bool) {
		i := int(connections.Add(1)) - 1
		return func() (int, bool) { return i, more(i) }
	})
}

// requestTimeout bounds one request.
const requestTimeout = 10 * time.Second

// newLatencies returns a histogram of microseconds.
func newLatencies() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, time.Minute.Microseconds(), 2)
}

// run runs all connections. sequence returns the function that gives one connection its next request, or false at the end.
func (l *Loop) run(ctx context.Context, sequence func(target int) func() (int, bool)) (Result, error) {
	endpoints := make([]*wire.Endpoint, len(l.Targets))
	for i, target := range l.Targets {
		var err error
		if endpoints[i], err = wire.NewEndpoint(target, l.Trust); err != nil {
			return Result{}, err
		}
		endpoints[i].TLS = cmp.Or(l.TLS, endpoints[i].TLS)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var (
		group     sync.WaitGroup
		mu        sync.Mutex
		sum       Result           // guarded by mu
		latencies = newLatencies() // guarded by mu
	)
	began := time.Now()
	for i := range max(l.Connections, len(endpoints)) {
		target := i % len(endpoints)
		group.Go(func() {
			own := newLatencies()
			r, err := l.send(ctx, endpoints[target], sequence(target), own)
			if err != nil {
				cancel(err)
			}
			mu.Lock()
			defer mu.Unlock()
			sum.Good, sum.Failed, sum.Failure = sum.Good+r.Good, sum.Failed+r.Failed, cmp.Or(sum.Failure, r.Failure)
			sum.Refused += r.Refused
			latencies.Merge(own)
		})
	}
	group.Wait()
	sum.Elapsed = time.Since(began)
	sum.P50, sum.P99 = time.Duration(latencies.ValueAtQuantile(50))*time.Microsecond, time.Duration(latencies.ValueAtQuantile(99))*time.Microsecond
	return sum, context.Cause(ctx)
}

// send runs one connection. It returns an error if the target accepts no connection.
func (l *Loop) send(ctx context.Context, to *wire.Endpoint, next func() (int, bool), latencies *hdrhistogram.Histogram) (r Result, err error) {
	conn := wire.NewConn(to, requestTimeout)
	defer conn.Close()
	conn.DropBodies = l.Size > 0
	var request []byte
	want := []byte(l.Want)
	for i, more := next(); more && ctx.Err() == nil; i, more = next() {
		request = l.Request(request[:0], i)
		sent := time.Now()
		answer, err := conn.Exchange(request)
		_ = latencies.RecordValue(min(time.Since(sent), time.Minute).Microseconds()) // it fails only above its bound
		switch {
		case err != nil:
			r.Failed, r.Failure = r.Failed+1, err.Error()
			if err := conn.Open(time.Now()); err != nil {
				return r, fmt.Errorf("reach %s: %w", to.Base, err)
			}
		case l.Refusals && isRefusal(answer.Status, answer.Body):
			r.Refused++
			fallthrough
		case l.isGood(&answer, want):
			r.Good++
			if l.Answers != nil {
				l.Answers.Add(1)
			}
			if l.Keep != nil {
				if err := l.Keep(i, answer.Body); err != nil {
					return r, fmt.Errorf("read the response of %s: %w", to.Base, err)
				}
			}
		default:
			if r.Failed++; r.Failure == "" {
				r.Failure = fmt.Sprintf("status %d: %.200s (%d bytes)", answer.Status, bytes.TrimSpace(answer.Body), answer.Size)
			}
		}
	}
	return r, nil
}

func (l *Loop) isGood(response *wire.Answer, want []byte) bool {
	if l.Size > 0 {
		return response.Status == http.StatusOK && response.Size == l.Size
	}
	return response.Status/100 == 2 && bytes.Contains(response.Body, want)
}

// isRefusal reports whether a limit or a balance has refused a forward-auth check.
func isRefusal(status int, body []byte) bool {
	return status == http.StatusTooManyRequests || status == http.StatusForbidden && bytes.Contains(body, []byte("insufficient_balance"))
}
