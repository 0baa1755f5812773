// Package sluicetest supports the TestMain of tests that run the binary as processes. [Begin] makes sure that no process outlives
// the run.
package sluicetest

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Build makes the program under test.
func Build(path string) error {
	build := exec.Command("go", "build", "-ldflags=-w", "-o", path, "sluice/cmd/sluice") // debug information is slow to link
	build.Stdout, build.Stderr = os.Stderr, os.Stderr
	if err := build.Run(); err != nil {
		return fmt.Errorf("build the program: %w", err)
	}
	return nil
}

// Compile runs go build in dir. It takes all processors, so no cluster should run meanwhile.
func Compile(ctx context.Context, dir string, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", append([]string{"build", "-ldflags=-w"}, args...)...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w\n%s", err, out)
	}
	return nil
}

// Begin parses the flags, and makes sure that every process which is started from here on ends with this one.
func Begin() error {
	flag.Parse()
	// More at a time than there are cores: most of the time clusters wait, for an election, an answer or a node's end.
	if parallel := flag.Lookup("test.parallel"); parallel.Value.String() == parallel.DefValue {
		if err := parallel.Value.Set(strconv.Itoa(max(runtime.GOMAXPROCS(0), 3))); err != nil {
			return fmt.Errorf("run tests beside each other: %w", err)
		}
	}
	return endAll()
}

// mark is the environment variable by which the processes of a run are found: all inherit it, however they were started.
const mark = "SYSTEMTEST_RUN"

// sweeper waits for the end of its standard input and kills all processes whose environment has its argument. It is a shell, so that
// whoever kills test programs by their name does not hit it. Without /proc, as on macOS, it finds none.
const sweeper = `cat >/dev/null
for i in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20; do
	left=$(grep -lsF "$1" /proc/[0-9]*/environ | cut -d/ -f3)
	[ -n "$left" ] || exit
	kill -9 $left
	sleep 0.1
done`

func endAll() error {
	value := fmt.Sprintf("%d-%d", os.Getpid(), time.Now().UnixNano())
	sweep := exec.Command("sh", "-c", sweeper, "sh", mark+"="+value)
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, mark+"=") { // of a run that this one is a part of
			sweep.Env = append(sweep.Env, v)
		}
	}
	sweep.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // no signal to this process's group or terminal reaches it
	// The end to write to is open as long as this process lives, and in no other.
	var pipe [2]int
	if err := syscall.Pipe(pipe[:]); err != nil {
		return fmt.Errorf("make a pipe: %w", err)
	}
	syscall.CloseOnExec(pipe[0])
	syscall.CloseOnExec(pipe[1])
	read := os.NewFile(uintptr(pipe[0]), "pipe")
	defer read.Close()
	sweep.Stdin = read
	if err := sweep.Start(); err != nil {
		return fmt.Errorf("start what ends all processes of this run: %w", err)
	}
	return os.Setenv(mark, value)
}
