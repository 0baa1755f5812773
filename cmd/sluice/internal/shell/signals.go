package shell

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// secondSignalDelay is how long after the first signal a second one counts separately: a terminal, a supervisor and a
// wrapper may each pass on the same Ctrl-C.
const secondSignalDelay = time.Second

// OutliveSignals keeps SIGHUP and SIGPIPE from ending the process, from its first moment to its last. SIGHUP asks a node to reload, and
// may come before it has begun to listen for it. SIGPIPE comes if the reader of standard error has gone: the log is lost then, and
// nothing else.
func OutliveSignals() { signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP, syscall.SIGPIPE) }

// UntilSignal returns a context that ends with the first SIGINT or SIGTERM, and a channel that is closed on a later one
// by a user who will not wait. stop releases what it holds.
func UntilSignal(parent context.Context) (ctx context.Context, again <-chan struct{}, stop func()) {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	later := make(chan struct{})
	done := make(chan struct{})
	go func() {
		var first time.Time
		for {
			select {
			case <-done:
				return
			case <-signals:
			}
			if first.IsZero() {
				first = time.Now()
				cancel()
			} else if time.Since(first) >= secondSignalDelay {
				close(later)
				return
			}
		}
	}()
	return ctx, later, func() {
		signal.Stop(signals)
		close(done)
		cancel()
	}
}
