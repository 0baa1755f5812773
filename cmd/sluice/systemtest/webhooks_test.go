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

	"sluice/limiter/longtest"
)

var exampleWebhookSecret = "whsec_" + strings.Repeat("c2x1", 8)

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
	verifier, _ := standardwebhooks.NewWebhook(exampleWebhookSecret)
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
	eventually(k.t, 2*time.Minute, "all events have arrived in order", func() error {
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
	writeExample(t, file, exampleWebhookSecret)
	setting := fmt.Sprintf(`SLUICE_WEBHOOKS=[{url = %q, secret_file = %q, events = ["api_key.*"]}]`, server.URL, file)
	c := control{startCluster(t, options{variables: []string{setting}}), t}
	seller, stranger := register(t, c.urls[0]), register(t, c.urls[0])
	c.run(1, "org", "set-seller", seller.organization)
	c.run(2, "webhook", "test")
	var want []string
	create := func(nodes ...int) {
		for _, node := range slices.Repeat(nodes, 5) {
			stranger.newKey(t, c.urls[node-1], 10, "triggers:read")
			want = append(want, seller.newKey(t, c.urls[node-1], 10, "triggers:read").id)
		}
	}
	create(1, 2, 3)
	receiver.await(want)

	receiver.upAt.Store(time.Now().Add(time.Minute).Unix())
	create(1, 2, 3)
	leader := c.leader(t)
	c.kill(t, leader)
	a, b := leader%3+1, (leader+1)%3+1
	eventually(t, 3*readyWithin, "the status names the new leader's failure", func() error {
		if out, _, _ := c.command(t, a, "cluster", "status"); !strings.Contains(out, server.URL+"): EOF") {
			return fmt.Errorf("it says %s", out)
		}
		return nil
	})
	if out, _, err := c.command(t, a, "webhook", "test"); err == nil {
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
	server := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		attempts <- time.Now()
		w.Header().Set("Retry-After", "2")
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	file := filepath.Join(t.TempDir(), "webhook.secret")
	writeExample(t, file, exampleWebhookSecret)
	setting := fmt.Sprintf(`SLUICE_WEBHOOKS=[{url = %q, secret_file = %q, events = ["api_key.*"]}]`, server.URL, file)
	c := control{startCluster(t, options{nodes: 1, variables: []string{setting}}), t}
	seller := register(t, c.urls[0])
	c.run(1, "org", "set-seller", seller.organization)
	seller.newKey(t, c.urls[0], 10, "triggers:read")
	eventually(t, 3*readyWithin, "the leader retries", func() error {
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
	server := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if attempts.Add(1) == 1 {
			w.Header().Set("Retry-After", "600")
			w.WriteHeader(http.StatusUnprocessableEntity)
		}
	}))
	file := filepath.Join(t.TempDir(), "webhook.secret")
	writeExample(t, file, exampleWebhookSecret)
	setting := fmt.Sprintf(`SLUICE_WEBHOOKS=[{url = %q, secret_file = %q, events = ["api_key.*"]}]`, server.URL, file)
	c := control{startCluster(t, options{nodes: 1, variables: []string{setting}}), t}
	listHas := func(text string) (out string) {
		eventually(t, 3*readyWithin, "the list has "+text, func() error {
			if out, _, _ = c.command(t, 1, "webhook", "list"); !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				return fmt.Errorf("it says %s", out)
			}
			return nil
		})
		return out
	}
	seller := register(t, c.urls[0])
	c.run(1, "org", "set-seller", seller.organization)
	listHas("0 0 0 ok")
	seller.newKey(t, c.urls[0], 10, "triggers:read")
	seller.newKey(t, c.urls[0], 10, "triggers:read")
	_, suggested, _ := strings.Cut(listHas("(api_key.created)"), "`sluice ")
	c.run(1, strings.Fields(strings.TrimRight(suggested, "`\n"))...)
	listHas("2 0 0 ok")
	if n := attempts.Load(); n != 2 {
		t.Errorf("%d attempts, want one for each event", n)
	}
}

func TestBlock_HoldsEverywhere(t *testing.T) {
	c := control{sharedCluster(t), t}
	use := request{path: "/api/v1/triggers", address: newAddress()}
	c.run(2, "block", "add", use.address, "--for", "1h")
	everywhere(t, c.cluster, use, http.StatusForbidden) // the command waits for the connected nodes
	c.run(3, "block", "remove", use.address)
	everywhere(t, c.cluster, use, http.StatusOK)
}
