// Package tick lets periodic work share its wake-ups, and has the waits that end with a context.
//
// Waking a sleeping Go process takes more CPU time than most periodic work does. Loops therefore wait for [Next] instead
// of keeping a ticker each. A wait never lasts longer than the given duration, even if the system clock is set meanwhile.
package tick

import (
	"context"
	"time"
)

// Next returns a channel that receives once, when the clock next reaches a multiple of every. All loops whose intervals divide
// each other therefore wake together. A step of the clock does not prolong the wait.
func Next(every time.Duration) <-chan time.Time {
	now := time.Now()
	return time.After(now.Truncate(every).Add(every).Sub(now))
}

// Wait waits for [Next]. It returns false if ctx ends first.
func Wait(ctx context.Context, every time.Duration) bool { return Receive(ctx, Next(every)) }

// Pause waits for d. It returns false if ctx ends first.
func Pause(ctx context.Context, d time.Duration) bool { return Receive(ctx, time.After(d)) }

// Receive waits until from has a value or is closed. It returns false if ctx ends first.
func Receive[T any](ctx context.Context, from <-chan T) bool {
	select {
	case <-from:
		return true
	case <-ctx.Done():
		return false
	}
}
