package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/bench/local"
)

// countedNode is a node from `sluice init` that runs in valgrind's tool callgrind.
type countedNode struct {
	*local.Process
	address string // of the public listener
	key     string // an API key

	output string // callgrind writes the files output.1, output.2 and so on
	dumps  int
}

func startCountedNode(ctx context.Context, program, dir, upstream string) (*countedNode, error) {
	valgrind, err := local.Find("valgrind", "valgrind")
	if err != nil {
		return nil, err
	}
	files, err := initNode(ctx, program, dir, upstream, "--trusted-proxies", "127.0.0.1")
	if err != nil {
		return nil, err
	}
	n := &countedNode{address: files.address, output: filepath.Join(dir, "callgrind.out")}
	variables := append(files.variables(),
		// valgrind runs one thread at a time, and does not cope with the signals by which Go preempts goroutines.
		"GOMAXPROCS=1", "GODEBUG=asyncpreemptoff=1",
		// One collection would outweigh a hundred requests, and may or may not fall into a count. Allocations still count.
		"GOGC=off",
		// On a busy machine, the node stands still for seconds. It must not refuse requests then.
		"SLUICE_AUTH__MAX_STALENESS=1h", "SLUICE_STORAGE__APPEND_TIMEOUT=1m", "SLUICE_LIMITS__LEASE=1m",
	)
	n.Process, err = local.Start(valgrind, variables, "--tool=callgrind", "--fair-sched=yes", "--instr-atstart=no",
		"--separate-recs=1", "--compress-strings=no",
		"--callgrind-out-file="+n.output, "--vgdb-prefix="+n.output, program, "node", "--config", files.config)
	if err != nil {
		return nil, err
	}
	err = n.Await(ctx, n.ready)
	if err == nil {
		n.key, err = outputOf(ctx, program, "key", "create", "k", "--owner", "acme", "--timeout", "2m", "--admin", files.admin)
	}
	if err == nil {
		err = n.control(ctx, "instrumentation", "on")
	}
	if err != nil {
		n.kill()
		return nil, err
	}
	return n, nil
}

func (n *countedNode) ready() error {
	status, body, err := fasthttp.GetTimeout(nil, "http://"+n.address+"/readyz", time.Minute)
	if err == nil && status != fasthttp.StatusOK {
		return fmt.Errorf("status %d: %s", status, body)
	}
	return err
}

// outputOf runs a program, and returns its standard output.
func outputOf(ctx context.Context, program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, args[0], err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// control gives callgrind a command, and waits until it is done.
func (n *countedNode) control(ctx context.Context, command ...string) error {
	_, err := outputOf(ctx, "vgdb", append([]string{"--pid=" + strconv.Itoa(n.Pid()), "--vgdb-prefix=" + n.output}, command...)...)
	return err
}

// profileOf returns what the node executes during a call of do.
func (n *countedNode) profileOf(ctx context.Context, do func() error) (profile, error) {
	if err := n.control(ctx, "zero"); err != nil {
		return nil, err
	}
	if err := do(); err != nil {
		return nil, err
	}
	if err := n.control(ctx, "dump"); err != nil {
		return nil, err
	}
	n.dumps++
	text, err := os.ReadFile(fmt.Sprint(n.output, ".", n.dumps))
	if err != nil {
		return nil, err
	}
	return parseProfile(string(text)), nil
}

// kill ends the node. An orderly stop would take seconds.
func (n *countedNode) kill() {
	_ = syscall.Kill(n.Pid(), syscall.SIGKILL) // Stop waits in any case
	n.Stop()
}
