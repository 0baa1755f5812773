package node_test

import (
	"net/http"
	"strconv"
	"testing"
	"time"

	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// A client floods three nodes in turn. Its sixth request after any admitted one passes only when that one is a window old.
func TestSlidingWindow_NoSpanIsOver(t *testing.T) {
	t.Parallel()
	const limit, window = 5, 4 * time.Second
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(_ int, cfg *config.Config) {
		cfg.TrustedProxies = []string{"127.0.0.0/8"}
		cfg.Limits.Anonymous = config.RuleConfig{Limit: limit, Window: tomlfile.Duration(window), Algorithm: "sliding_window"}
	}))
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	var sent []time.Time // of the admitted requests
	for i, end := 0, time.Now().Add(15*window); len(sent) < 2*limit; i++ {
		<-tick.C
		before := time.Now()
		if before.After(end) {
			t.Fatalf("%d requests have passed, want %d", len(sent), 2*limit)
		}
		if nodetest.Verify(t, c.Members[i%3], "198.51.100.7") != http.StatusOK {
			continue
		}
		sent = append(sent, before)
		if first := len(sent) - limit - 1; first >= 0 && time.Since(sent[first]) < window-time.Millisecond {
			t.Fatalf("%d requests have passed within %v", limit+1, time.Since(sent[first]))
		}
	}
}

// A client goes round three nodes, quicker than they report their spending.
func TestQuota_RemainingCountsDown(t *testing.T) {
	t.Parallel()
	const limit = 5
	c := newCustomer(t, 3, func(cfg *config.Config) { cfg.Limits.Policies[0].Limit = limit })
	for left := limit - 1; left >= 0; left-- {
		header := nodetest.Exchange(t, "GET", nodetest.PublicURL(c.Members[left%3])+"/api/v1/auth/verify", c.key.Key, nil, nil, http.StatusOK)
		if got := header.Get("X-RateLimit-Remaining"); got != strconv.Itoa(left) {
			t.Errorf("Remaining is %s, want %d", got, left)
		}
	}
	c.spend(c.Members[0], 1, http.StatusTooManyRequests)
}
