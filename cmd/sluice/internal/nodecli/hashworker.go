package nodecli

import (
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"sluice/authapi/password/hashworker"
	"sluice/cmd/sluice/internal/shell"
)

// HashWorkerCommand is the process in which a node hashes passwords. It ends with its standard input.
type HashWorkerCommand struct{}

// hashWorkerName is the command's name, by which a node starts it.
const hashWorkerName = "hash-worker"

// Run serves until the node has gone.
func (HashWorkerCommand) Run(env shell.Env) error {
	// What ends the node is sent to its whole group or terminal; the node still finishes what was begun.
	signal.Ignore(os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	if err := hashworker.Yield(); err != nil {
		fmt.Fprintf(env.Stderr, "sluice: %v\n", err) // it works all the same
	}
	return hashworker.Serve(env.Stdin, env.Stdout)
}

// hashWorkerOf is how this program starts it; "" if it cannot tell where it is. On Linux it is the program that runs, also
// where another has taken its place on the disk.
func hashWorkerOf() (path string, args []string) {
	args = []string{"sluice", hashWorkerName}
	if runtime.GOOS == "linux" {
		return "/proc/self/exe", args
	}
	path, err := os.Executable()
	if err != nil {
		return "", nil
	}
	return path, args
}
