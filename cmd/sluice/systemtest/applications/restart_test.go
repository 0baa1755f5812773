package applications

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// The paid answer of slowApplication has one word a second, and then its cost: 6,000 units at the prices of docs/sell/charges.md.
const (
	paidWords = 60
	paidWord  = "data: {\"text\":\"word\"}\n\n"
	paidUsage = "data: {\"usage\":{\"prompt_tokens\":1000,\"completion_tokens\":200}}\n\n"
)

// slowApplication has an endless event stream at /events, and a paid answer at /summarize. It answers other requests at once.
func slowApplication(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/events" && r.URL.Path != "/summarize" {
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for sent := 0; sent < paidWords || r.URL.Path == "/events"; sent++ {
		io.WriteString(w, paidWord)
		http.NewResponseController(w).Flush()
		select {
		case <-tick.C:
		case <-r.Context().Done():
			return
		}
	}
	io.WriteString(w, paidUsage)
}

// TestApplications_RestartOfASingleNode_Long restarts the node as systemd does, while an endless stream and a paid answer are open.
func TestApplications_RestartOfASingleNode_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	upstream := harness.Serve(t, http.HandlerFunc(slowApplication)).URL
	c := harness.StartInFrontOf(t, upstream, "")
	const roomToMeasure = "limits.api_key.limit = 10_000\n"
	c.ApplySettings(t, roomToMeasure+harness.FirstSettings(t, upstream)+harness.SettingsOfGuide(t, "docs/sell/charges.md", "/summarize"))
	base, listener, other := publicURLOf(c, 1), c.CreateKey(t, "listener"), c.CreateKey(t, "other")

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	var callers sync.WaitGroup
	defer callers.Wait()
	defer cancel()
	open := func(method, path, key string) io.ReadCloser {
		t.Helper()
		res, err := openPublic(ctx, method, base+path, key, "")
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("%s %s: got %v, %v, want 200", method, path, res, err)
		}
		return res.Body
	}
	events := open("GET", "/events", listener)
	callers.Go(func() { keepListening(ctx, events, base+"/events", listener) })
	paid := open("POST", "/summarize", c.CreateKey(t, "customer", "--owner", "cus_1"))
	defer paid.Close()
	var outage time.Duration
	callers.Go(func() { outage = measureOutage(ctx, base+"/orders", other) })

	node := c.ByHand[1]
	node.Cmd.Process.Signal(syscall.SIGTERM)
	answer, err := io.ReadAll(paid)
	if want := strings.Repeat(paidWord, paidWords) + paidUsage; err != nil || string(answer) != want {
		t.Errorf("the paid answer ended with %v after %d bytes, want all %d", err, len(answer), len(want))
	}
	harness.Control{Cluster: c, T: t}.Ended(1)
	if code := node.Cmd.ProcessState.ExitCode(); code != 0 {
		t.Fatalf("the node ended with the code %d, want 0", code)
	}
	c.StartNode(t, 1)
	harness.Eventually(t, 3*harness.ReadyWithin, "the node serves again", func() error {
		_, err := callPublic(ctx, "GET", base+"/orders", other, "")
		return err
	})
	cancel()
	callers.Wait()
	t.Logf("other callers were refused for %v", outage)
	if outage > 10*time.Second {
		t.Errorf("other callers were refused for %v, want at most 10s", outage)
	}

	harness.Eventually(t, 2*time.Minute, "the answer is billed", func() error {
		usage := c.Operate(t, 1, "key", "usage", "--owner", "cus_1", "--policy", "summaries", "--by", "owner", "--output", "json")
		if !strings.Contains(usage, `"units": 6000,`) {
			return fmt.Errorf("the usage is %s, want 6000 units", usage)
		}
		return nil
	})
}

// TestApplications_StopOfAllNodes_Long stops three nodes together. Two have an answer that never ends, and must not wait for each other.
func TestApplications_StopOfAllNodes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartInitCluster(t, 3, "SLUICE_HTTP__DRAIN_DELAY=2s") // the default, in which the nodes hear of each other's stop
	settings := harness.FirstSettings(t, harness.Serve(t, http.HandlerFunc(slowApplication)).URL)
	c.ApplySettings(t, strings.Replace(settings, `idle_timeout = "1m"`, "timeout = '10s'\nidle_timeout = '10s'", 1))
	key := c.CreateKey(t, "listener")
	harness.Everywhere(t, c, harness.Request{Path: "/orders", Key: key}, http.StatusOK)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var answers []io.Reader
	for _, node := range []int{1, 2} {
		res, err := openPublic(ctx, "POST", publicURLOf(c, node)+"/events", key, "")
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("node %d: got %v, %v, want 200", node, res, err)
		}
		defer res.Body.Close()
		answers = append(answers, res.Body)
	}
	for _, node := range c.ByHand {
		node.Cmd.Process.Signal(syscall.SIGTERM)
	}
	if io.Copy(io.Discard, answers[0]); ctx.Err() != nil {
		t.Fatal("the answer still runs after a minute, want it cut off after drain_timeout")
	}
	harness.Control{Cluster: c, T: t}.Ended(1, 2, 3)
}

// keepListening reads an open event stream until ctx ends. Like a browser's EventSource, it connects again a second after each end.
func keepListening(ctx context.Context, events io.ReadCloser, url, key string) {
	io.Copy(io.Discard, events)
	events.Close()
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
		if res, err := openPublic(ctx, "GET", url, key, ""); err == nil {
			io.Copy(io.Discard, res.Body)
			res.Body.Close()
		}
	}
}

// measureOutage calls a URL ten times a second until ctx ends. It adds up the time that led to each call that failed, or that took
// more than a second.
func measureOutage(ctx context.Context, url, key string) (outage time.Duration) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for previous := time.Now(); ctx.Err() == nil; <-tick.C {
		_, err := callPublic(ctx, "GET", url, key, "")
		took := time.Since(previous)
		if err != nil || took > time.Second {
			outage += took
		}
		previous = previous.Add(took)
	}
	return outage
}
