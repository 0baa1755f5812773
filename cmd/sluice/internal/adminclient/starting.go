package adminclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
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
	err := c.Ready(ctx)
	return errors.Is(err, errNotReady) || errors.Is(err, syscall.ECONNREFUSED)
}

var errNotReady = errors.New("the node is not ready")

// Ready returns nil if the node's /readyz answers 200. Otherwise the error has the node's reasons.
func (c *Client) Ready(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Base+"/readyz", http.NoBody)
	if err != nil {
		return err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusServiceUnavailable:
		reasons, _ := io.ReadAll(io.LimitReader(resp.Body, 4096)) // the status has decided already
		return fmt.Errorf("%w:\n%s", errNotReady, bytes.TrimSpace(reasons))
	}
	return fmt.Errorf("call %s: returned %s", c.Name, resp.Status)
}

// dialError explains why there is no connection to an admin listener.
func (c *Client) dialError(err error) error {
	const flags = "--admin, SLUICE_ADMIN or --config"
	nothingListens := errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT)
	if !nothingListens {
		return fmt.Errorf("call %s: %w: name a node's admin listener with %s", c.Name, err, flags)
	}
	return fmt.Errorf("the node at %s is not running: %w. "+
		"If it has stopped, its log says why: see `journalctl -u sluice`, or the output of its container or of `sluice node`. "+
		"To call another node, use %s; `sluice dev` listens at 127.0.0.1:8110 by default", c.Name, err, flags)
}
