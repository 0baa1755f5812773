package node_test

import (
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// tokenBucket gives anonymous clients 10 requests a second and 50 at once. So the bucket holds all that accrues during a stall.
func tokenBucket(_ int, cfg *config.Config) {
	cfg.TrustedProxies = []string{"127.0.0.0/8"}
	cfg.Limits.Anonymous = config.RuleConfig{Limit: 10, Window: tomlfile.Duration(time.Second), Algorithm: "token_bucket", Burst: 50}
}

// A client asks all three nodes for more than its token bucket has: what passes is burst + rate · t, never more, and of
// that at least 99 of 100 but for what is in pieces at the end.
func TestTokenBucket_OverThreeNodes(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("asks for some seconds")
	}
	c := nodetest.Start(t, 3, nodetest.WithConfig(tokenBucket))
	const workers, client = 6, "203.0.113.9"
	asker := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: workers}}
	defer asker.CloseIdleConnections()
	began := time.Now()
	end := began.Add(4 * time.Second)
	var mu sync.Mutex
	admitted, refused := 0, 0
	var first, last time.Time // of all answers
	least := func() float64 { return 0.99*(50+10*last.Sub(first).Seconds()) - 2 }
	// What accrues while the machine stalls is still in the bucket. So the client asks on until it has caught up.
	caughtUp := false
	asking := func() bool {
		mu.Lock()
		defer mu.Unlock()
		caughtUp = caughtUp || last.After(end) && float64(admitted) >= least()
		return !caughtUp && time.Since(end) < time.Minute
	}
	var group sync.WaitGroup
	for w := range workers {
		group.Go(func() {
			for i := w; asking(); i++ {
				req, err := http.NewRequest(http.MethodGet, "http://"+c.Members[i%3].Node.HTTPAddr().String()+"/api/v1/health", nil)
				if err != nil {
					t.Error(err)
					return
				}
				req.Header.Set("X-Forwarded-For", client)
				resp, err := asker.Do(req)
				if err != nil {
					t.Error(err)
					return
				}
				_, err = io.Copy(io.Discard, resp.Body)
				resp.Body.Close()
				mu.Lock()
				now := time.Now()
				switch {
				case err != nil:
					t.Error(err)
				case resp.StatusCode == http.StatusOK:
					admitted++
				case resp.StatusCode == http.StatusTooManyRequests:
					refused++
				default:
					t.Errorf("status %s", resp.Status)
				}
				if first.IsZero() {
					first = now
				}
				last = now
				mu.Unlock()
				for name, want := range map[string]string{
					"X-RateLimit-Limit": "10", "X-RateLimit-Window": "1", "RateLimit-Policy": `"anonymous";q=10;w=1;sluice-burst=50`,
				} {
					if got := resp.Header.Get(name); got != want {
						t.Errorf("%s: got %q, want %q", name, got, want)
						return
					}
				}
			}
		})
	}
	group.Wait()
	most := 50 + 10*last.Sub(began).Seconds()
	t.Logf("%d admitted, %d refused, at most %.1f, at least %.1f", admitted, refused, most, least())
	if float64(admitted) > most || !caughtUp {
		t.Errorf("%d admitted, want %.1f to %.1f", admitted, least(), most)
	}
}
