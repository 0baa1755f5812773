package benchcli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// untilStopped returns a context that ends with a signal to stop. The process lives on, so that it can remove what it has created.
func untilStopped(parent context.Context) (context.Context, context.CancelFunc) {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // as nohup does
		signals = append(signals, syscall.SIGHUP)
	}
	// A lost SSH session also breaks the output. SIGPIPE cannot be the signal to stop, because sockets raise it too.
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(parent, signals...)
	return ctx, func() {
		stop()
		signal.Stop(broken)
	}
}
