package systemtest

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestSlowClients_Long attacks a node with 2,000 connections that drip headers and bodies, while a good client goes on.
func TestSlowClients_Long(t *testing.T) {
	longtest.Skip(t)
	const (
		connections = 2000
		readTimeout = 2 * time.Second
		// bound is for the p99 of the good client. A request that had to wait for a slow connection would take up to readTimeout.
		bound = readTimeout / 8
	)
	c := harness.StartCluster(t, harness.Options{Variables: []string{
		"SLUICE_HTTP__READ_TIMEOUT=" + readTimeout.String(), "SLUICE_LIMITS__ANONYMOUS__LIMIT=10000000", "SLUICE_TRUSTED_PROXIES=",
		"SLUICE_LIMITS__SIGN_IN__LIMIT=10000000", // or a 429 would end most slow sign-ins at once
	}})
	ask := func() time.Duration {
		at := time.Now()
		res, err := harness.Send(c.URLs[0], harness.Request{Path: "/api/v1/health"})
		if err != nil || res.Status != http.StatusOK {
			t.Fatalf("a good client got %v, %v", res, err)
		}
		return time.Since(at)
	}
	attack := authtest.StartSlowAttack(strings.TrimPrefix(c.URLs[0], "http://"), connections)
	t.Cleanup(attack.Stop)
	harness.Eventually(t, 2*harness.ReadyWithin, "most slow connections are open", func() error {
		if n := attack.Open(); n < connections*9/10 {
			return fmt.Errorf("%d are open", n)
		}
		return nil
	})
	ended := func() int64 { return attack.Cut() + attack.Answered() }
	var took []time.Duration
	// With enough requests, one stall of the machine does not decide the p99.
	enough := func() bool { return len(took) >= 1000 && ended() >= connections }
	for begun := time.Now(); time.Since(begun) < 2*readTimeout || !enough() && time.Since(begun) < 30*readTimeout; {
		took = append(took, ask())
	}
	slices.Sort(took)
	p99 := took[len(took)*99/100]
	t.Logf("%d slow connections: %d good requests, p50 %v, p99 %v", attack.Open(), len(took), took[len(took)/2], p99)
	attack.Stop()
	t.Logf("%d bytes dripped, %d connections cut off, %d answered and closed, the longest after %v", attack.Sent(), attack.Cut(), attack.Answered(), attack.Longest().Round(time.Millisecond))
	if p99 >= bound {
		t.Errorf("p99 of a good client is %v, want less than %v", p99, bound)
	}
	if n := ended(); n < connections {
		t.Errorf("%d slow connections were ended, want each of %d at least once", n, connections)
	}
	if longest := attack.Longest(); longest > 5*readTimeout {
		t.Errorf("a slow client was let go after %v, and the read timeout is %v", longest, readTimeout)
	}
}
