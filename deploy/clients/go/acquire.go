package sluice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

// ErrRefused means that waiting cannot get a check allowed: its limit is 0, its balance is empty, or its deadline comes first.
var ErrRefused = errors.New("sluice: the check is refused, and waiting does not help")

// maxJitter bounds the random time that a waiting worker adds to its wait.
const maxJitter = 100 * time.Millisecond

// Acquire waits until a check is allowed, and spends its cost. If waiting cannot help, it returns the refusal at once, with [ErrRefused].
// It also ends with ctx, and with any error of [Client.Check].
func (c *Client) Acquire(ctx context.Context, check LimitCheck) (LimitAnswer, error) {
	if check.Charge == "after" {
		return LimitAnswer{}, errors.New(`sluice: Acquire cannot wait for a Charge "after", which every attempt would spend; use Check`)
	}
	for {
		answer, err := c.Check(ctx, check)
		if err != nil || answer.Allowed {
			return answer, err
		}
		wait := time.Duration(cmp.Or(answer.RetryAfterMs, 1000*answer.RetryAfter)) * time.Millisecond
		if wait <= 0 {
			return answer, fmt.Errorf("%w: %s", ErrRefused, answer.Code)
		}
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < wait {
			return answer, fmt.Errorf("%w: it needs %v: %w", ErrRefused, wait, context.DeadlineExceeded)
		}
		// Workers that share a limit all get the same wait. Without the jitter, the nearest one would always win.
		select {
		case <-time.After(wait + rand.N(min(wait/10, maxJitter))):
		case <-ctx.Done():
			return answer, ctx.Err()
		}
	}
}
