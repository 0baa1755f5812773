package proxies

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

const (
	// shortPatience bounds the wait for a program that a slip may have made deaf. fullPatience is for one that must answer.
	shortPatience = 3 * time.Second
	fullPatience  = 3 * harness.ReadyWithin
)

// enterOwnNetwork moves the calling goroutine, its new sockets and its child processes into a network that has only loopback.
// A slip can make a program listen on any port, or look up any name. The shipped ports are free there too.
func enterOwnNetwork(t *testing.T) {
	t.Helper()
	machine, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { machine.Close() })
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		if os.Getenv("CI") == "true" {
			t.Fatalf("make a network namespace: %v", err)
		}
		t.Skipf("a network namespace needs root: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Setns(int(machine.Fd()), unix.CLONE_NEWNET); err != nil {
			t.Fatalf("leave the network namespace: %v", err)
		}
		runtime.UnlockOSThread()
	})
	if out, err := exec.Command(harness.NeedProgram(t, "ip"), "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Fatalf("ip link: %v\n%s", err, out)
	}
}

// serveAt listens in the caller's network. The handler runs on other threads, so it dials in the machine's network.
func serveAt(t *testing.T, handler http.Handler, ports ...int) {
	t.Helper()
	server := &http.Server{Handler: handler, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true) // for grpc_pass
	t.Cleanup(func() { server.Close() })
	for _, port := range ports {
		listener, err := net.Listen("tcp", harness.LoopbackAt(port))
		if err != nil {
			t.Fatal(err)
		}
		go server.Serve(listener)
	}
}

// slipSetup is a program with its files. Call its methods after enterOwnNetwork, on the same goroutine.
type slipSetup struct {
	command   []string
	variables []string
	files     map[string]string
	untried   string   // a file that gets no slips
	paths     []string // below /open, which the proxy passes on in further protocols
	readyAt   string   // a path that answers 200 once the program is ready; "" if it is ready when it listens
	slip      string   // what was changed
}

// with returns the setup with one line replaced.
func (s slipSetup) with(line shippedLine, text string) slipSetup {
	lines := strings.Split(s.files[line.file], "\n")
	lines[line.index] = text
	s.files = maps.Clone(s.files)
	s.files[line.file] = strings.Join(lines, "\n")
	s.slip = fmt.Sprintf("%v as %q", line, strings.TrimSpace(text))
	return s
}

func (s slipSetup) write(t *testing.T, dir string) {
	t.Helper()
	for name, text := range s.files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, nginxDirectory, dir)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// wantSound checks that the files work without a slip.
func (s slipSetup) wantSound(t *testing.T, allowed harness.Request, refused []harness.Request) {
	t.Helper()
	got, want := s.passed(t, fullPatience, append(slices.Clone(refused), allowed)), []string{allowed.Method + " " + allowed.Path}
	if !slices.Equal(got, want) {
		t.Fatalf("without a slip, %q passed, want %q", got, want)
	}
}

// passed starts the program, and returns the requests that succeed. None does if the program refuses its files.
func (s slipSetup) passed(t *testing.T, patience time.Duration, requests []harness.Request) []string {
	t.Helper()
	dir := t.TempDir()
	defer os.RemoveAll(dir)
	s.write(t, dir)
	ctx, stop := context.WithTimeout(t.Context(), patience)
	defer stop()
	cmd := exec.CommandContext(ctx, s.command[0], s.command[1:]...)
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = append(harness.CleanEnvironment(), "HOME="+dir, "XDG_DATA_HOME="+dir, "XDG_CONFIG_HOME="+dir)
	cmd.Env = append(cmd.Env, s.variables...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() {
		cmd.Wait()
		close(exited)
	}()
	defer func() {
		if ctx.Err() != nil {
			t.Logf("no answers within %v: %s", patience, s.slip)
		}
		stop()
		<-exited
	}()
	for tick := time.Tick(5 * time.Millisecond); ; {
		select {
		case <-exited:
			return nil
		case <-tick:
		}
		if address := s.readyAddress(); address != "" {
			return succeeding(address, requests)
		}
	}
}

// readyAddress returns where the program serves, or "".
func (s slipSetup) readyAddress() string {
	ports := []int{8000, 80} // the files' port, and the program's default
	if s.command[0] == harness.Binary() {
		ports[1] = 8080
	}
	for _, port := range ports {
		conn, err := net.Dial("tcp", harness.LoopbackAt(port))
		if err != nil {
			continue
		}
		conn.Close()
		if s.readyAt == "" || succeeding(harness.LoopbackAt(port), []harness.Request{{Method: "GET", Path: s.readyAt}}) != nil {
			return harness.LoopbackAt(port)
		}
	}
	return ""
}

// succeeding sends all requests at once, and returns those that get a 2xx. It waits until the server answers or ends.
// An http.Client would dial on another thread, outside the caller's network.
func succeeding(address string, requests []harness.Request) (list []string) {
	var conns []net.Conn
	for _, r := range requests {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			break
		}
		defer conn.Close()
		conns = append(conns, conn)
		req, _ := http.NewRequest(r.Method, "http://"+cmp.Or(r.Header["Host"], "localhost")+r.Path, strings.NewReader(r.Raw))
		for name, value := range r.Header {
			req.Header.Set(name, value)
		}
		req.Write(conn)
	}
	for i, conn := range conns {
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err == nil && res.StatusCode/100 == 2 {
			list = append(list, requests[i].Method+" "+requests[i].Path)
		}
	}
	return list
}
