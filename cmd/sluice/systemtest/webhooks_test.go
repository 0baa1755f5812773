package systemtest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// keyReceiver notes the keys whose creation a webhook reports. While it is down, it closes connections without an answer.
type keyReceiver struct {
	t       *testing.T
	upAt    atomic.Int64 // Unix seconds
	refused atomic.Int64
	mu      sync.Mutex
	keys    []string
}

func (k *keyReceiver) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || time.Now().Unix() < k.upAt.Load() {
		k.refused.Add(1)
		panic(http.ErrAbortHandler)
	}
	var message struct {
		Type      string
		Timestamp time.Time
		Data      struct{ Subject struct{ ID string } }
	}
	verifier, _ := standardwebhooks.NewWebhook(harness.ExampleWebhookSecret)
	if err := verifier.Verify(body, r.Header); err != nil || json.Unmarshal(body, &message) != nil || message.Timestamp.IsZero() {
		k.t.Errorf("%s: %v", body, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if message.Type == "api_key.created" {
		k.keys = slices.Compact(append(k.keys, message.Data.Subject.ID)) // only the last event may come again
	}
}

func (k *keyReceiver) await(want []string) {
	k.t.Helper()
	harness.Eventually(k.t, 2*time.Minute, "all events have arrived in order", func() error {
		k.mu.Lock()
		defer k.mu.Unlock()
		if !slices.Equal(k.keys, want) {
			return fmt.Errorf("got %v, want %v", k.keys, want)
		}
		return nil
	})
}

func TestWebhooks_SurviveAnOutageAndTheLeader_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	receiver := &keyReceiver{t: t}
	server := httptest.NewServer(receiver)
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "webhook.secret")
	harness.WriteExample(t, file, harness.ExampleWebhookSecret)
	setting := fmt.Sprintf(`SLUICE_WEBHOOKS=[{url = %q, secret_file = %q, events = ["api_key.*"]}]`, server.URL, file)
	c := harness.Control{Cluster: harness.StartCluster(t, harness.Options{Variables: []string{setting}}), T: t}
	seller, stranger := harness.Register(t, c.URLs[0]), harness.Register(t, c.URLs[0])
	c.Run(1, "org", "set-seller", seller.Organization)
	c.Run(2, "webhook", "test")
	var want []string
	create := func(nodes ...int) {
		for _, node := range slices.Repeat(nodes, 5) {
			stranger.NewKey(t, c.URLs[node-1], 10, "triggers:read")
			want = append(want, seller.NewKey(t, c.URLs[node-1], 10, "triggers:read").ID)
		}
	}
	create(1, 2, 3)
	receiver.await(want)

	receiver.upAt.Store(time.Now().Add(time.Minute).Unix())
	create(1, 2, 3)
	leader := c.Leader(t)
	c.Kill(t, leader)
	a, b := leader%3+1, (leader+1)%3+1
	harness.Eventually(t, 3*harness.ReadyWithin, "the status names the new leader's failure", func() error {
		if out, _, _ := c.Command(t, a, "cluster", "status"); !strings.Contains(out, server.URL+"): EOF") {
			return fmt.Errorf("it says %s", out)
		}
		return nil
	})
	if out, _, err := c.Command(t, a, "webhook", "test"); err == nil {
		t.Errorf("the test of a receiver that is down succeeds: %s", out)
	}
	create(a, b)
	receiver.await(want)
	if n := receiver.refused.Load(); n > 40 {
		t.Errorf("%d attempts in a minute, want a back-off", n)
	}
}

func TestWebhooks_HeedRetryAfter_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	attempts := make(chan time.Time, 100)
	server := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		attempts <- time.Now()
		w.Header().Set("Retry-After", "2")
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	file := filepath.Join(t.TempDir(), "webhook.secret")
	harness.WriteExample(t, file, harness.ExampleWebhookSecret)
	setting := fmt.Sprintf(`SLUICE_WEBHOOKS=[{url = %q, secret_file = %q, events = ["api_key.*"]}]`, server.URL, file)
	c := harness.Control{Cluster: harness.StartCluster(t, harness.Options{Nodes: 1, Variables: []string{setting}}), T: t}
	seller := harness.Register(t, c.URLs[0])
	c.Run(1, "org", "set-seller", seller.Organization)
	seller.NewKey(t, c.URLs[0], 10, "triggers:read")
	harness.Eventually(t, 3*harness.ReadyWithin, "the leader retries", func() error {
		if n := len(attempts); n < 2 {
			return fmt.Errorf("%d attempts", n)
		}
		return nil
	})
	if first, second := <-attempts, <-attempts; second.Sub(first) < 2*time.Second {
		t.Errorf("the retry came after %v", second.Sub(first))
	}
}

// The command that the list suggests also ends a long pause that the receiver has asked for.
func TestWebhooks_SkipARefusedEvent_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	var attempts atomic.Int64
	server := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if attempts.Add(1) == 1 {
			w.Header().Set("Retry-After", "600")
			w.WriteHeader(http.StatusUnprocessableEntity)
		}
	}))
	file := filepath.Join(t.TempDir(), "webhook.secret")
	harness.WriteExample(t, file, harness.ExampleWebhookSecret)
	setting := fmt.Sprintf(`SLUICE_WEBHOOKS=[{url = %q, secret_file = %q, events = ["api_key.*"]}]`, server.URL, file)
	c := harness.Control{Cluster: harness.StartCluster(t, harness.Options{Nodes: 1, Variables: []string{setting}}), T: t}
	listHas := func(text string) (out string) {
		harness.Eventually(t, 3*harness.ReadyWithin, "the list has "+text, func() error {
			if out, _, _ = c.Command(t, 1, "webhook", "list"); !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				return fmt.Errorf("it says %s", out)
			}
			return nil
		})
		return out
	}
	seller := harness.Register(t, c.URLs[0])
	c.Run(1, "org", "set-seller", seller.Organization)
	listHas("0 0 0 ok")
	seller.NewKey(t, c.URLs[0], 10, "triggers:read")
	seller.NewKey(t, c.URLs[0], 10, "triggers:read")
	_, suggested, _ := strings.Cut(listHas("(api_key.created)"), "`sluice ")
	c.Run(1, strings.Fields(strings.TrimRight(suggested, "`\n"))...)
	listHas("2 0 0 ok")
	if n := attempts.Load(); n != 2 {
		t.Errorf("%d attempts, want one for each event", n)
	}
}

func TestBlock_HoldsEverywhere(t *testing.T) {
	c := harness.Control{Cluster: harness.SharedCluster(t), T: t}
	use := harness.Request{Path: "/api/v1/triggers", Address: harness.NewAddress()}
	c.Run(2, "block", "add", use.Address, "--for", "1h")
	harness.Everywhere(t, c.Cluster, use, http.StatusForbidden) // the command waits for the connected nodes
	c.Run(3, "block", "remove", use.Address)
	harness.Everywhere(t, c.Cluster, use, http.StatusOK)
}
