package proxies

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
)

const (
	// checkTimeout is how long the proxy files wait for a node's answer.
	checkTimeout = 2 * time.Second
	// slowestCheck is how long a request with forward auth may take while a node fails.
	slowestCheck = checkTimeout + time.Second
	// faultLasts is how long a node fails at least: a proxy's timeout passes, and then nginx tries the node again.
	faultLasts = 4500 * time.Millisecond
	// takenBack is how long clients go on after a node has recovered, until all proxies use it again.
	takenBack = 2 * time.Second
)

// nodeFault is one way in which a node fails.
type nodeFault struct {
	name   string
	leader bool // it happens to the leader, not to a follower
	// begin makes the node fail, and returns what ends the failure.
	begin func(tr *trials, t *testing.T, node int) (end func())
	// mayFail names the files in front of the gateway whose requests to that node may fail.
	mayFail string
}

var nodeFaults = []nodeFault{
	{"the leader drains", true, signalled(syscall.SIGTERM), "gateway nginx"}, // it has no health checks, and a write can meet the end
	{"a follower is frozen", false, frozen, "gateway nginx, gateway HAProxy"},
	{"the leader is frozen", true, frozen, "gateway nginx, gateway HAProxy"},
	{"a follower is killed", false, signalled(syscall.SIGKILL), "gateway nginx, gateway HAProxy"},
	{"the leader is killed", true, signalled(syscall.SIGKILL), "gateway nginx, gateway HAProxy"},
	{"a node answers 503", false, undecided, "gateway HAProxy"},
}

// signalled ends a node, and later starts it again.
func signalled(signal syscall.Signal) func(*trials, *testing.T, int) func() {
	return func(tr *trials, t *testing.T, node int) func() {
		p := tr.Cluster.ByHand[node]
		if err := p.Cmd.Process.Signal(signal); err != nil {
			t.Fatal(err)
		}
		select {
		case <-p.Done:
		case <-time.After(harness.StopWithin):
			t.Fatalf("node%d did not stop within %v", node, harness.StopWithin)
		}
		return func() { tr.Cluster.StartNode(tr.test, node) }
	}
}

func frozen(tr *trials, t *testing.T, node int) func() {
	p := tr.Cluster.ByHand[node].Cmd.Process
	if err := sluicetest.Pause(p.Pid); err != nil {
		t.Error(err)
	}
	return func() {
		if err := p.Signal(syscall.SIGCONT); err != nil {
			t.Error(err)
		}
	}
}

// undecided puts a relay in a node's place. It leads to a healthy node until all proxies use it, and then to one that is cut off. Health
// checks follow only when every proxy has had a 503.
func undecided(tr *trials, t *testing.T, node int) func() {
	restart := signalled(syscall.SIGTERM)(tr, t, node)
	healthy := tr.Cluster.URLs[node%len(tr.Cluster.URLs)]
	harness.Must(t, tr.cutOff, harness.Request{Path: "/app", Key: tr.Writer.Secret}, http.StatusServiceUnavailable)
	harness.Must(t, tr.cutOff, harness.Request{Path: "/readyz?noleader"}, http.StatusServiceUnavailable)
	var failing, unready atomic.Bool
	var served, refused sync.Map // by X-Forwarded-For
	proxy := &httputil.ReverseProxy{Transport: harness.PlainClient.Transport, FlushInterval: -1}
	proxy.Rewrite = func(r *httputil.ProxyRequest) {
		target, clients := healthy, &served
		if unready.Load() || failing.Load() && r.In.URL.Path != "/readyz" {
			target, clients = tr.cutOff, &refused
		}
		if r.In.Header.Get("X-Api-Key") == tr.Writer.Secret {
			clients.Store(r.In.Header.Get("X-Forwarded-For"), true)
		}
		r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Header = "http", strings.TrimPrefix(target, "http://"), r.In.Header.Clone()
	}
	proxy.ModifyResponse = func(res *http.Response) error {
		if res.StatusCode == http.StatusServiceUnavailable && res.ContentLength > 0 && res.Request.Method != "HEAD" {
			res.Body = &lateBody{ReadCloser: res.Body}
		}
		return nil
	}
	relay := &http.Server{ReadHeaderTimeout: harness.ReadyWithin, Handler: proxy}
	listener, err := net.Listen("tcp", strings.TrimPrefix(tr.Cluster.URLs[node-1], "http://"))
	if err != nil {
		t.Fatal(err)
	}
	go relay.Serve(listener) // ends with Close
	t.Cleanup(func() { relay.Close() })
	all := func(clients *sync.Map) func() error {
		return func() error {
			for _, f := range tr.fronts {
				if _, ok := clients.Load(f.Client); !ok {
					return fmt.Errorf("nothing came from %s", f.Kind.Name)
				}
			}
			return nil
		}
	}
	harness.Eventually(t, harness.ReadyWithin, "all proxies use the node", all(&served))
	failing.Store(true)
	harness.Eventually(t, harness.ReadyWithin, "all proxies have had a 503", all(&refused))
	unready.Store(true)
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), harness.StopWithin)
		defer cancel()
		if err := relay.Shutdown(ctx); err != nil {
			t.Error(err)
		}
		restart()
	}
}

// lateBody comes well after its header, as on a busy machine. Traefik by default flushes after 100 ms, which turns an answer that it
// means to retry into a 200.
type lateBody struct {
	io.ReadCloser
	wait sync.Once
}

func (b *lateBody) Read(p []byte) (int, error) {
	b.wait.Do(func() { <-time.After(150 * time.Millisecond) })
	return b.ReadCloser.Read(p)
}

// undergo lets a node fail and recover while clients use every proxy.
func (tr *trials) undergo(t *testing.T, fault nodeFault) {
	c := tr.Cluster
	var node int
	harness.Eventually(t, harness.ReadyWithin, "a node leads", func() error {
		if node = c.Leader(t); node == 0 {
			return errors.New("none does")
		}
		return nil
	})
	if !fault.leader {
		node = node%len(c.URLs) + 1
	}
	var floods []*flood
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(context.Background())
	defer running.Wait()
	defer stop()
	for _, f := range tr.fronts {
		fl := &flood{front: f}
		floods = append(floods, fl)
		running.Go(func() { fl.run(ctx) })
	}
	harness.Eventually(t, harness.ReadyWithin, "all proxies have answered", func() error {
		for _, fl := range floods {
			if n := fl.answered(); n < 6 {
				return fmt.Errorf("%s has %d times", fl.front.Kind.Name, n)
			}
		}
		return nil
	})
	func() {
		defer fault.begin(tr, t, node)()
		<-time.After(faultLasts)
		c.WaitReadyz(t, node%len(c.URLs)+1, harness.ReadyWithin)
	}()
	c.WaitReadyz(t, node, 3*harness.ReadyWithin)
	<-time.After(takenBack)
	stop()
	running.Wait()
	reached := manySeen(tr.App)
	for _, fl := range floods {
		fl.judge(t, fault, node, reached)
	}
}

// outcome is what became of one request of a flood.
type outcome struct {
	id, method string
	took       time.Duration
	status     int
	servedBy   string
	err        error
}

// flood is what the clients of one proxy go through.
type flood struct {
	front *harness.Front

	mu       sync.Mutex
	outcomes []outcome
}

func (f *flood) answered() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.outcomes)
}

// run sends requests at a fixed rate until ctx ends, and waits for their answers.
func (f *flood) run(ctx context.Context) {
	// A connection for each request: on one that was used before, Go would repeat a failed request unseen.
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(f.front.Client)}}
	client := &http.Client{Timeout: harness.StopWithin, Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}}
	var sent sync.WaitGroup
	defer sent.Wait()
	tick := time.NewTicker(300 * time.Millisecond)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		for method, body := range map[string]string{"GET": "", "POST": "a body"} {
			sent.Go(func() {
				o := f.ask(client, method, body, f.front.Writer.Secret)
				f.mu.Lock()
				defer f.mu.Unlock()
				f.outcomes = append(f.outcomes, o)
			})
		}
		if n%3 == 0 {
			// During an election, every node answers an unknown key with 503. That must not harm the others.
			sent.Go(func() { f.ask(client, "GET", "", harness.KnownToNobody) })
		}
		<-tick.C
	}
}

func (f *flood) ask(client *http.Client, method, body, key string) (o outcome) {
	o.id, o.method = harness.Unique("flood-"), method
	req, err := http.NewRequest(method, f.front.URL+"/app", strings.NewReader(body))
	if err != nil {
		o.err = err
		return o
	}
	req.Header.Set("X-API-Key", key)
	req.Header.Set("X-Test-Id", o.id+"/") // which the application counts
	begun := time.Now()
	res, err := client.Do(req)
	if err == nil {
		_, err = io.Copy(io.Discard, res.Body)
		res.Body.Close()
		o.status, o.servedBy = res.StatusCode, res.Header.Get("X-Served-By")
	}
	o.took, o.err = time.Since(begun), err
	return o
}

// judge holds the outcomes to what the manual promises. reached says how often the application got each request.
func (f *flood) judge(t *testing.T, fault nodeFault, node int, reached map[string]int) {
	t.Helper()
	kind := f.front.Kind
	mayFail := kind.Gateway && strings.Contains(fault.mayFail, kind.Name)
	address := strings.TrimPrefix(f.front.Cluster.URLs[node-1], "http://")
	var failed int
	var slowest time.Duration
	var wrong []string
	for _, o := range f.outcomes {
		slowest = max(slowest, o.took)
		ok := o.status == http.StatusOK && o.err == nil
		if !ok {
			failed++
		}
		atNode := o.servedBy == fmt.Sprint("node", node) || strings.HasSuffix(o.servedBy, address) // nginx lists all that it has asked
		// A node may die after it has passed a request on. Only a read is then sent again.
		mayRepeat := mayFail && o.method == "GET"
		if n := reached[o.id]; !ok && (!mayFail || !atNode) || ok && n == 0 || n > 1 && !mayRepeat {
			wrong = append(wrong, fmt.Sprintf("%+v reached the application %d times", o, n))
		}
	}
	t.Logf("%-17s %4d requests, %2d failed, the slowest took %v", kind.Name, len(f.outcomes), failed, slowest.Round(time.Millisecond))
	if len(wrong) > 0 {
		t.Errorf("%s: %d requests went wrong while node%d failed, such as:\n%s", kind.Name, len(wrong), node, strings.Join(wrong[:min(len(wrong), 3)], "\n"))
	}
	if !kind.Gateway && slowest > slowestCheck {
		t.Errorf("%s: a request took %v, want at most %v", kind.Name, slowest, slowestCheck)
	}
}
