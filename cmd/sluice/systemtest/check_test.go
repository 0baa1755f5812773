package systemtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/limiter/longtest"
)

// TestCheck_IsNeverExceeded_Long spreads the crowd's checks of one key over the nodes: never more than the limit, and all of it in the
// end, give or take one.
func TestCheck_IsNeverExceeded_Long(t *testing.T) {
	longtest.Skip(t)
	c := sharedCluster(t)
	a := register(t, c.urls[0])
	key := a.newKey(t, c.urls[1], 1_000_000, "limits:check")
	const limit = 100
	ask := request{
		method: "POST", path: "/api/v1/limits/check", key: key.secret, address: a.address,
		body: map[string]any{"key": "crowd", "limit": limit, "window_seconds": 86_400, "algorithm": "sliding_window"},
	}
	var mu sync.Mutex
	passed, failed := 0, error(nil)
	one := func(i int) {
		res, err := send(c.urls[i%len(c.urls)], ask)
		var v struct{ Allowed bool }
		if err == nil && res.status != http.StatusOK {
			err = fmt.Errorf("got %v", res)
		}
		if err == nil {
			err = json.Unmarshal(res.body, &v)
		}
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			failed = err
		}
		if v.Allowed {
			passed++
		}
	}
	next := make(chan int, crowd)
	for i := range crowd {
		next <- i
	}
	close(next)
	var all sync.WaitGroup
	for range concurrency {
		all.Go(func() {
			for i := range next {
				one(i)
			}
		})
	}
	all.Wait()
	t.Logf("%d passed at once", passed)
	for i := range 10 * len(c.urls) {
		one(i)
	}
	if failed != nil {
		t.Fatal(failed)
	}
	// The end of a day changes nothing: what was used before it is still in view of the sliding window.
	if passed > limit || passed < limit-1 {
		t.Errorf("%d checks passed, want %d or %d", passed, limit-1, limit)
	}
}

// runPythonExample runs the Python program with this index in docs/protect/from-code.md, and returns what it prints.
func runPythonExample(t *testing.T, index int, variables ...string) string {
	t.Helper()
	cmd := exec.Command(needProgram(t, "python3"), "-c", readPage(t, "docs/protect/from-code.md").blocks("python")[index].text)
	cmd.Env = append(append(os.Environ(), "no_proxy=*"), variables...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

// TestVerify_PythonExample_Long gives the manual's program a good key, and keys that it must refuse.
func TestVerify_PythonExample_Long(t *testing.T) {
	longtest.Skip(t)
	node := sharedCluster(t).urls[0]
	a := register(t, node)
	service := a.newKey(t, node, 0, "tokens:introspect")
	good := a.newKey(t, node, 0, "events:read")
	for _, tt := range []struct{ name, key, want string }{
		{"a good key", good.secret, "admitted: " + good.id},
		{"another scope", a.newKey(t, node, 0, "triggers:read").secret, "refused: insufficient_scope"},
		{"an unknown key", "guessed", "refused: invalid_credential"},
	} {
		if got := runPythonExample(t, 0, "NODE="+node, "KEY="+service.secret, "ACME="+tt.key); got != tt.want+"\n" {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// TestCheck_PythonExample_Long runs the manual's program at all nodes in turn, until it has used up its limit.
func TestCheck_PythonExample_Long(t *testing.T) {
	longtest.Skip(t)
	c := sharedCluster(t)
	key := register(t, c.urls[0]).newKey(t, c.urls[0], 0, "limits:check")
	turn, allowed := 0, 0
	eventually(t, time.Minute, "five checks pass, and the next is refused", func() error {
		turn++
		out := runPythonExample(t, 1, "NODE="+c.urls[turn%len(c.urls)], "KEY="+key.secret)
		if out == "allowed\n" {
			allowed++
		}
		if allowed != 5 || !strings.HasPrefix(out, "try again in ") {
			return fmt.Errorf("%d have passed, and it printed %q", allowed, out)
		}
		return nil
	})
}
