// Package local runs servers on this machine for a measurement. It starts them ([Start], [StartCluster]), loads them ([Loop]),
// and reads what their processes use ([UsageOf]). Usage comes from /proc, so it is known only on Linux.
//
// Every server listens on loopback, at ports that were free a moment before. The caller stops what it starts.
package local

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Process is a program that was started here.
type Process struct {
	cmd    *exec.Cmd
	exited chan struct{}
	ready  chan string // the rest of the line that begins with "ready "
	mu     sync.Mutex
	output bytes.Buffer // guarded by mu
}

// Bounds of waiting.
const (
	readyWithin = 2 * time.Minute
	stopWithin  = 30 * time.Second
)

// Start starts a program. variables are its whole environment; nil stands for the environment of this program.
func Start(program string, variables []string, args ...string) (*Process, error) {
	p := &Process{cmd: exec.Command(program, args...), exited: make(chan struct{}), ready: make(chan string, 1)}
	p.cmd.Env = variables
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("pipe: %w", err)
	}
	p.cmd.Stdout, p.cmd.Stderr = writer, writer
	err = p.cmd.Start()
	writer.Close()
	if err != nil {
		reader.Close()
		return nil, fmt.Errorf("start %s: %w", program, err)
	}
	go func() {
		defer close(p.exited)
		defer reader.Close()
		for lines := bufio.NewScanner(reader); lines.Scan(); {
			p.mu.Lock()
			if p.output.Len() < 1<<20 {
				p.output.WriteString(lines.Text() + "\n")
			}
			p.mu.Unlock()
			if rest, found := strings.CutPrefix(lines.Text(), "ready "); found {
				select {
				case p.ready <- rest:
				default:
				}
			}
		}
		_ = p.cmd.Wait() // its output tells more
	}()
	return p, nil
}

// Pid returns the id of the process.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Stop ends the process and waits for it. It may be called again.
func (p *Process) Stop() {
	p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.exited:
	case <-time.After(stopWithin):
		p.cmd.Process.Kill()
		<-p.exited
	}
}

// said returns what the process has printed.
func (p *Process) said() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.TrimSpace(p.output.String())
}

// AwaitLine waits until the process prints a line that begins with "ready", and returns the other words of that line.
func (p *Process) AwaitLine(ctx context.Context) ([]string, error) {
	select {
	case line := <-p.ready:
		return strings.Fields(line), nil
	case <-p.exited:
		return nil, fmt.Errorf("it ended: %s", p.said())
	case <-time.After(readyWithin):
		return nil, fmt.Errorf("it was not ready within %v: %s", readyWithin, p.said())
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// AwaitPort waits until the address accepts a connection.
func (p *Process) AwaitPort(ctx context.Context, address string) error {
	return p.Await(ctx, func() error {
		conn, err := net.DialTimeout("tcp", address, time.Second)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// Await calls ready until it returns nil. It gives up if the process ends.
func (p *Process) Await(ctx context.Context, ready func() error) error {
	deadline := time.Now().Add(readyWithin)
	for {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-p.exited:
			return fmt.Errorf("it ended: %s", p.said())
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("it was not ready within %v: %w", readyWithin, err)
		}
	}
}

// Address returns the loopback address with this port.
func Address(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// FreePort returns the first of count consecutive ports that are free now. They lie below the range of outgoing connections.
func FreePort(count int) (int, error) {
	for range 200 {
		port := 11000 + rand.IntN(20000)
		free := true
		for i := 0; i < count && free; i++ {
			free = isFree(Address(port + i))
		}
		if free {
			return port, nil
		}
	}
	return 0, errors.New("found no free port")
}

func isFree(address string) bool {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	listener.Close()
	packets, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	packets.Close()
	return true
}

// MissingError says why a server cannot be measured on this machine.
type MissingError struct{ Reason string }

func (e *MissingError) Error() string { return e.Reason }

// Find looks for a program on the PATH, and where Debian keeps the programs of administrators. Its error is a [MissingError].
func Find(name, packageName string) (string, error) {
	for _, candidate := range []string{name, "/usr/sbin/" + name, "/usr/local/sbin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path, nil
		}
	}
	return "", &MissingError{fmt.Sprintf("%s is not installed: apt-get install %s", name, packageName)}
}

// VersionOf returns the first line that a program prints if it gets this argument, or "" if it fails.
func VersionOf(ctx context.Context, program, argument string) string {
	out, err := exec.CommandContext(ctx, program, argument).CombinedOutput()
	if err != nil {
		return ""
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return strings.TrimSpace(line)
}
