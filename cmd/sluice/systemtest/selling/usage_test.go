package selling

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

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// usageClient sends one key's requests and counts the answers.
type usageClient struct {
	harness.APIKey
	mu         sync.Mutex
	used       harness.Used
	unanswered int
	undecided  int
}

// ask sends the i-th of several kinds of requests. It reports whether there was an answer.
func (k *usageClient) ask(url string, i int) bool {
	paths := []string{"/api/v1/auth/verify?anonymous=deny", "/api/v1/events", "/api/v1/auth/me", "/api/v1/triggers"} // the key lacks the last one's scope
	req, _ := http.NewRequest("GET", url+paths[i%len(paths)], nil)
	req.Header.Set("X-API-Key", k.Secret)
	// On a connection that was used before, Go would repeat a request unseen.
	client := &http.Client{Transport: &http.Transport{MaxConnsPerHost: 1}, Timeout: harness.UsagePatience}
	defer client.CloseIdleConnections()
	res, err := client.Do(req)
	if err == nil && i%len(paths) == 0 && res.StatusCode == http.StatusOK {
		// A node counts an admitted check just after its response. Only the connection's next response shows that it has.
		res.Body.Close()
		if _, lost := harness.Send(url, harness.Request{Path: "/livez", Client: client}); lost != nil {
			err = errors.New("the check may be uncounted")
		}
	}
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

// The leader is killed with counts that only it has, while requests arrive. Later another node leaves for good. Neither makes a gap.
func TestUsage_ExactAcrossKill_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Variables: harness.Wide})
	a := c.RegisterSeller(t, 1)
	// All requests of calm are answered. Those of busy go on during the kill.
	calm, busy := &usageClient{APIKey: a.NewKey(t, c.URLs[0], 100, "events:read")}, &usageClient{APIKey: a.NewKey(t, c.URLs[0], 0, "events:read")}
	public := harness.Request{Path: "/api/v1/organizations/" + a.Organization + "/usage?by=key", Token: a.Token, Address: a.Address}
	operators := harness.Request{Path: "/v1/usage?by=key", Header: map[string]string{"Sluice-Operator": "1"}}
	round := func() {
		for i := range 120 {
			calm.ask(c.URLs[i%3], i)
		}
	}
	compare := func(url string, r harness.Request, since time.Time) {
		t.Helper()
		var rows map[string]harness.Used
		harness.Eventually(t, harness.UsagePatience, "the report is complete", func() (err error) {
			rows, err = harness.UsageByKey(url, r, since)
			return err
		})
		for _, k := range []*usageClient{calm, busy} {
			got := rows[k.ID]
			more := harness.Used{Admitted: got.Admitted - k.used.Admitted, Refused: got.Refused - k.used.Refused, Failed: got.Failed - k.used.Failed}
			t.Logf("%s: reported %+v; the client counted %+v, %d without an answer and %d with 503", url, got, k.used, k.unanswered, k.undecided)
			if min(more.Admitted, more.Refused, more.Failed) < 0 || more.Admitted+more.Refused+max(more.Failed-k.undecided, 0) > k.unanswered {
				t.Errorf("the report differs by %+v", more)
			}
		}
	}

	victim := c.Leader(t)
	other := victim%3 + 1
	load, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	for _, url := range c.URLs {
		wg.Go(func() {
			for i := 0; i < 2000 && load.Err() == nil && busy.ask(url, i); i++ {
			}
		})
	}
	round()
	harness.Send(c.URLs[other-1], public) // the nodes send what they have
	round()
	c.Kill(t, victim)
	stop()
	wg.Wait()
	harness.Eventually(t, harness.UsagePatience, "a report says that a node is missing", func() error {
		res, err := harness.Send(c.URLs[other-1], public)
		if err == nil && (!bytes.Contains(res.Body, []byte(`"complete_until":null`)) || !strings.Contains(c.Stderr.String(), fmt.Sprintf("node%d (pid", victim))) {
			err = fmt.Errorf("got %v, or the process has not ended", res)
		}
		return err
	})
	round()
	c.StartNode(t, victim)
	c.WaitReadyz(t, victim, harness.UsagePatience)
	round()
	since := time.Now()
	for _, url := range c.URLs {
		compare(url, public, since)
		harness.Eventually(t, harness.UsagePatience, "the key has one use for each request that its limit has admitted", func() error {
			res, err := harness.Send(url, harness.Request{Path: "/api/v1/api-keys/" + calm.ID, Token: a.Token, Address: a.Address})
			var key struct {
				Count int `json:"usage_count"`
			}
			want := calm.used.Admitted + calm.used.Failed
			if err == nil && (json.Unmarshal(res.Body, &key) != nil || key.Count < want || key.Count > want+calm.undecided+calm.unanswered) {
				err = fmt.Errorf("got %v, want %d uses", res, want)
			}
			return err
		})
	}
	harness.Eventually(t, harness.UsagePatience, "operators see who is refused", func() error {
		calm.ask(c.URLs[other-1], 0)
		res, err := harness.Send(c.AdminURL(t, victim), harness.Request{Path: "/v1/usage/top?by=key", Header: operators.Header})
		if _, refused, _ := bytes.Cut(res.Body, []byte("most_refused")); err == nil && !bytes.Contains(refused, []byte(calm.ID)) {
			err = fmt.Errorf("got %v", res)
		}
		return err
	})

	round()
	c.Operate(t, victim, "cluster", "remove", fmt.Sprintf("node%d", other))
	compare(c.AdminURL(t, victim), operators, time.Now())
}
