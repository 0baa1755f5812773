package gateway_test

import (
	"io"
	"testing"
	"time"

	"sluice/authapi/apitest"
)

func TestLongestRunningTimeout(t *testing.T) {
	t.Parallel()
	for idle, want := range map[time.Duration]time.Duration{time.Minute: 2 * time.Minute, 5 * time.Minute: 5 * time.Minute, time.Hour: 10 * time.Minute} {
		s := newBillingFixture(t)
		live := s.live
		live.Routes = billingRoutes(t, live.Routes[0].Upstream)
		live.Routes[0].Timeout, live.Routes[0].IdleTimeout = 2*time.Minute, idle
		if err := s.Server.SetLive(live); err != nil {
			t.Fatal(err)
		}
		running := s.beginStream(closing)
		if got := s.Server.Gateway.LongestRunningTimeout(); got != want {
			t.Errorf("with an idle timeout of %v: got %v, want %v", idle, got, want)
		}
		s.resume()
		io.Copy(io.Discard, running)
		apitest.Eventually(t, "no timeout after the answer", func() bool { return s.Server.Gateway.LongestRunningTimeout() == 0 })
	}
}
