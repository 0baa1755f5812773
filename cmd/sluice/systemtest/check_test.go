package systemtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"testing"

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

// TestManual_PythonExamples_Long runs the program of docs/protect/from-code.md with the keys and the route that the page creates.
func TestManual_PythonExamples_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, program := range []string{"python3", "bash", "curl", "jq"} {
		needProgram(t, program)
	}
	page := readPage(t, "docs/protect/from-code.md")
	verify := page.blocks("python")[0]
	commands := append([]shownCommand{saveFirstSettings(t)}, page.commands(t)...)
	expect := func(program fence, variable, output string) {
		commands = append(commands, shownCommand{program.place, variable + " python3 <<'END'\n" + program.text + "END\n", output})
	}
	expect(verify, "", "admitted: hooli")
	expect(verify, "CALLER_KEY=$SERVICE_KEY", "refused: insufficient_scope")
	expect(verify, "CALLER_KEY=guessed", "refused: invalid_credential")
	startReadersNode(t).follow(t, commands)
}
