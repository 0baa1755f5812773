package gateway_test

import (
	"context"
	"net"
	"os"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/gateway"
	"sluice/authapi/policy/route"
)

// The process stands still during a dial, and notices the timeout only afterwards. The upstream has not failed.
func TestDial_APauseIsNotATimeout(t *testing.T) {
	const connect = 5 * time.Second
	for took, want := range map[time.Duration]int{connect: 504, 2 * connect: 200} {
		apitest.InBubble(t, func(t *testing.T) {
			var dial gateway.Dial
			paused := false
			pausing := func(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
				if paused {
					return dial(ctx, d, address)
				}
				paused = true
				time.Sleep(took)
				return nil, &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}
			}
			e := newRoute(t, func(c *authapi.Config, r *route.Route) {
				dial, c.Dial = c.Dial, pausing
				r.ConnectTimeout, r.Retries = connect, -1
			}, newScript(t, good).url)
			if got := e.Do("POST", "/x", "body").Status; got != want {
				t.Errorf("the timeout is noticed after %v: got %d, want %d", took, got, want)
			}
		})
	}
}
