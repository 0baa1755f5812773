package adminclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"syscall"
	"time"

	"sluice/cmd/sluice/internal/shell"
)

// AwaitStart gives a node that was just started this long to become ready. systemctl returns before the node listens.
// AwaitStart reports no error, because the next call gives a better one.
func (c *Client) AwaitStart(ctx context.Context, env shell.Env, patience time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if !c.starting(ctx) {
		return
	}
	fmt.Fprintf(env.Stderr, "sluice: waiting for the node at %s\n", c.Name)
	for ctx.Err() == nil && c.starting(ctx) {
		time.Sleep(100 * time.Millisecond)
	}
}

// starting reports whether nothing listens yet, or the node is not ready.
func (c *Client) starting(ctx context.Context) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Base+"/readyz", http.NoBody)
	if err != nil {
		return false
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return errors.Is(err, syscall.ECONNREFUSED)
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusServiceUnavailable
}
