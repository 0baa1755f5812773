package systemtest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/limiter/longtest"
)

// usagePatience bounds each wait of the tests of usage.
const usagePatience = time.Minute

// used is a row of usage, or what a client has counted.
type used struct{ Admitted, Refused, Failed int }

// usageClient sends one key's requests and counts the answers.
type usageClient struct {
	apiKey
	mu         sync.Mutex
	used       used
	unanswered int
	undecided  int
}

// ask sends the i-th of several kinds of requests. It reports whether there was an answer.
func (k *usageClient) ask(url string, i int) bool {
	paths := []string{"/api/v1/auth/verify", "/api/v1/events", "/api/v1/auth/me", "/api/v1/triggers"} // the key lacks the last one's scope
	req, _ := http.NewRequest("GET", url+paths[i%len(paths)], nil)
	req.Header.Set("X-API-Key", k.secret)
	// On a connection that was used before, Go would repeat a request unseen.
	res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: usagePatience}).Do(req)
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil {
		if !errors.Is(err, syscall.ECONNREFUSED) {
			k.unanswered++
		}
		return false
	}
	defer res.Body.Close()
	switch res.StatusCode {
	case http.StatusOK:
		k.used.Admitted++
	case http.StatusTooManyRequests:
		k.used.Refused++
	case http.StatusServiceUnavailable: // such a node may not have found out whose key it is
		k.undecided++
	default:
		k.used.Failed++
	}
	return true
}

// usageByKey returns a report by key, if it has all requests before since and no gap.
func usageByKey(url string, r request, since time.Time) (map[string]used, error) {
	res, err := send(url, r)
	if err != nil {
		return nil, err
	}
	var report struct {
		Data []struct {
			Key string
			used
		}
		CompleteUntil time.Time `json:"complete_until"`
		Gaps          []any
	}
	if json.Unmarshal(res.body, &report) != nil || !report.CompleteUntil.After(since) || len(report.Gaps) > 0 {
		return nil, fmt.Errorf("not complete: %v", res)
	}
	rows := map[string]used{}
	for _, row := range report.Data {
		rows[row.Key] = row.used
	}
	return rows, nil
}

// The leader is killed with counts that only it has, while requests arrive. Later another node leaves for good. Neither makes a gap.
func TestUsage_ExactAcrossKill_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startCluster(t, options{variables: wide})
	a := register(t, c.urls[0])
	// All requests of calm are answered. Those of busy go on during the kill.
	calm, busy := &usageClient{apiKey: a.newKey(t, c.urls[0], 100, "events:read")}, &usageClient{apiKey: a.newKey(t, c.urls[0], 0, "events:read")}
	public := request{path: "/api/v1/organizations/" + a.organization + "/usage?by=key", token: a.token, address: a.address}
	operators := request{path: "/v1/usage?by=key", header: map[string]string{"Sluice-Operator": "1"}}
	round := func() {
		for i := range 120 {
			calm.ask(c.urls[i%3], i)
		}
	}
	compare := func(url string, r request, since time.Time) {
		t.Helper()
		var rows map[string]used
		eventually(t, usagePatience, "the report is complete", func() (err error) {
			rows, err = usageByKey(url, r, since)
			return err
		})
		for _, k := range []*usageClient{calm, busy} {
			got := rows[k.id]
			more := used{got.Admitted - k.used.Admitted, got.Refused - k.used.Refused, got.Failed - k.used.Failed}
			t.Logf("%s: reported %+v; the client counted %+v, %d without an answer and %d with 503", url, got, k.used, k.unanswered, k.undecided)
			if min(more.Admitted, more.Refused, more.Failed) < 0 || more.Admitted+more.Refused+max(more.Failed-k.undecided, 0) > k.unanswered {
				t.Errorf("the report differs by %+v", more)
			}
		}
	}

	victim := c.leader(t)
	other := victim%3 + 1
	load, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	for _, url := range c.urls {
		wg.Go(func() {
			for i := 0; i < 2000 && load.Err() == nil && busy.ask(url, i); i++ {
			}
		})
	}
	round()
	send(c.urls[other-1], public) // the nodes send what they have
	round()
	c.kill(t, victim)
	stop()
	wg.Wait()
	eventually(t, usagePatience, "a report says that a node is missing", func() error {
		res, err := send(c.urls[other-1], public)
		if err == nil && (!bytes.Contains(res.body, []byte(`"complete_until":null`)) || !strings.Contains(c.stderr.String(), fmt.Sprintf("node%d (pid", victim))) {
			err = fmt.Errorf("got %v, or the process has not ended", res)
		}
		return err
	})
	round()
	c.startNode(t, victim)
	c.waitReadyz(t, victim, usagePatience)
	round()
	since := time.Now()
	for _, url := range c.urls {
		compare(url, public, since)
		eventually(t, usagePatience, "the key has one use for each request that its limit has admitted", func() error {
			res, err := send(url, request{path: "/api/v1/api-keys/" + calm.id, token: a.token, address: a.address})
			var key struct {
				Count int `json:"usage_count"`
			}
			want := calm.used.Admitted + calm.used.Failed
			if err == nil && (json.Unmarshal(res.body, &key) != nil || key.Count < want || key.Count > want+calm.undecided+calm.unanswered) {
				err = fmt.Errorf("got %v, want %d uses", res, want)
			}
			return err
		})
	}
	eventually(t, usagePatience, "operators see who is refused", func() error {
		calm.ask(c.urls[other-1], 0)
		res, err := send(c.adminURL(t, victim), request{path: "/v1/usage/top?by=key", header: operators.header})
		if _, refused, _ := bytes.Cut(res.body, []byte("most_refused")); err == nil && !bytes.Contains(refused, []byte(calm.id)) {
			err = fmt.Errorf("got %v", res)
		}
		return err
	})

	round()
	c.operate(t, victim, "cluster", "remove", fmt.Sprintf("node%d", other))
	compare(c.adminURL(t, victim), operators, time.Now())
}
