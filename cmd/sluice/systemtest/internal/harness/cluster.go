package harness

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
)

// Cluster is one `sluice dev` and what it says.
type Cluster struct {
	Dir    string
	Port   int
	URLs   []string
	Cmd    *exec.Cmd
	Ready  chan string // the line, once
	Exited chan struct{}
	err    error         // of Wait, after exited
	Took   time.Duration // from the start to the ready line
	Stdout LockedBuffer
	Stderr LockedBuffer

	Program string // what StartNode runs; "" for the usual program

	mu     sync.Mutex
	ByHand map[int]Process          // nodes that were started by StartNode
	Disks  map[int]*sluicetest.Disk // StartNode runs these nodes on a disk that can be slowed
}

// Process is a node that was started by hand; done is closed when it has ended.
type Process struct {
	Cmd  *exec.Cmd
	Done chan struct{}
}

// LockedBuffer is a buffer that may be read while it is written.
type LockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *LockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *LockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// starting lets one cluster start at a time, as on a user's machine.
var starting sync.Mutex

// Options of a cluster; zero values are those of `sluice dev`, but for the port.
type Options struct {
	Binary    string // the program, if not the one under test
	Nodes     int
	Dir       string
	Port      int
	Variables []string
}

// StartCluster starts a cluster and waits until it is ready. It is stopped at the end of the test, and its logs are
// shown if that fails.
func StartCluster(t *testing.T, o Options) *Cluster {
	t.Helper()
	c, err := Launch(o, t.TempDir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Stop()
		if t.Failed() {
			t.Log(c.Logs())
		}
	})
	return c
}

// Launch starts a cluster. On an error nothing is left running.
func Launch(o Options, tempDir func() string) (*Cluster, error) {
	starting.Lock()
	defer starting.Unlock()
	if o.Nodes == 0 {
		o.Nodes = 3
	}
	if o.Port == 0 {
		port, err := sluicetest.DevPort()
		if err != nil {
			return nil, err
		}
		o.Port = port
	}
	if o.Dir == "" {
		o.Dir = tempDir()
	}
	c, err := StartDev(o, "--nodes", strconv.Itoa(o.Nodes), "--port", strconv.Itoa(o.Port), "--dir", o.Dir)
	if err != nil {
		return nil, err
	}
	select {
	case line := <-c.Ready:
		c.URLs = strings.Fields(line)[1:]
		return c, nil
	case <-c.Exited:
		return nil, fmt.Errorf("the cluster ended before it was ready: %v\n%s", c.err, c.Logs())
	case <-time.After(3 * ReadyWithin): // the promise itself is a test of its own
		logs := c.Logs()
		c.Stop()
		return nil, fmt.Errorf("the cluster was not ready within %v\n%s", 3*ReadyWithin, logs)
	}
}

// StartDev runs `sluice dev` with args and does not wait for it.
func StartDev(o Options, args ...string) (*Cluster, error) {
	c := &Cluster{Dir: o.Dir, Port: o.Port, Ready: make(chan string, 1), Exited: make(chan struct{})}
	program, variables := o.Binary, o.Variables
	if program == "" {
		program = Binary()
		// What nodes that join wait for in the field is only waiting here.
		variables = append([]string{"SLUICE_MEMBERSHIP__STABILIZATION_TIME=500ms"}, variables...)
	}
	c.Cmd = exec.Command(program, append([]string{"dev"}, args...)...)
	c.Cmd.Env = append(CleanEnvironment(), variables...)
	c.Cmd.Stderr = &c.Stderr
	stdout, err := c.Cmd.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("pipe: %w", err)
	}
	begun := time.Now()
	if err := c.Cmd.Start(); err != nil {
		return nil, fmt.Errorf("start: %w", err)
	}
	go func() {
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			fmt.Fprintln(&c.Stdout, lines.Text())
			if strings.HasPrefix(lines.Text(), "ready ") {
				c.Took = time.Since(begun)
				select {
				case c.Ready <- lines.Text():
				default:
				}
			}
		}
		c.err = c.Cmd.Wait()
		close(c.Exited)
	}()
	return c, nil
}

// CleanEnvironment is the environment without settings that a developer may have made.
func CleanEnvironment() []string {
	var out []string
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "SLUICE_") {
			out = append(out, v)
		}
	}
	return out
}

// Stop ends the cluster as a user would, or harder where that does not help.
func (c *Cluster) Stop() {
	select {
	case <-c.Exited:
		return
	default:
	}
	c.Cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-c.Exited:
	case <-time.After(StopWithin):
		c.Cmd.Process.Kill()
		<-c.Exited
	}
}

// Logs are what the cluster printed and the end of each node's log.
func (c *Cluster) Logs() string {
	var b strings.Builder
	fmt.Fprintf(&b, "--- standard output\n%s--- standard error\n%s", c.Stdout.String(), c.Stderr.String())
	paths, _ := filepath.Glob(filepath.Join(c.Dir, "*.log"))
	for _, path := range paths {
		data, _ := os.ReadFile(path)
		if len(data) > 12<<10 {
			data = data[len(data)-12<<10:]
		}
		fmt.Fprintf(&b, "--- %s\n%s", path, data)
	}
	return b.String()
}

// PID reads a node's pid file; nodes count from 1.
func (c *Cluster) PID(t *testing.T, node int) int {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(c.Dir, fmt.Sprintf("node%d.pid", node)))
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(data)))
	if err != nil {
		t.Fatalf("pid file: %v", err)
	}
	return pid
}

// Kill ends one node as a power cut would end its process.
func (c *Cluster) Kill(t *testing.T, node int) {
	t.Helper()
	if err := syscall.Kill(c.PID(t, node), syscall.SIGKILL); err != nil {
		t.Fatalf("kill node%d: %v", node, err)
	}
}

// ConfigFile returns the path of a node's configuration. A node from `sluice init` has it in its own folder: see StartFolder.
func (c *Cluster) ConfigFile(node int) string {
	file := filepath.Join(c.Dir, fmt.Sprintf("node%d.toml", node))
	if target, err := os.Readlink(file); err == nil {
		return target
	}
	return file
}

// StartNode runs one node of the directory by its file alone, until the end of the test.
func (c *Cluster) StartNode(t *testing.T, node int) *exec.Cmd {
	t.Helper()
	return c.StartProgram(t, cmp.Or(c.Program, Binary()), node)
}

// StartProgram is StartNode with another program than the one under test.
func (c *Cluster) StartProgram(t *testing.T, program string, node int) *exec.Cmd {
	t.Helper()
	log, err := os.OpenFile(filepath.Join(c.Dir, fmt.Sprintf("node%d-by-hand.log", node)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(program, "node", "--config", c.ConfigFile(node))
	cmd.Env = c.Cmd.Env
	cmd.Stdout, cmd.Stderr = log, log
	if disk := c.Disks[node]; disk != nil {
		err = disk.Start(cmd)
	} else {
		err = cmd.Start()
	}
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		cmd.Wait()
		close(done)
	}()
	c.mu.Lock()
	if c.ByHand == nil {
		c.ByHand = make(map[int]Process)
	}
	c.ByHand[node] = Process{Cmd: cmd, Done: done}
	c.mu.Unlock()
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-done:
		case <-time.After(StopWithin):
			t.Errorf("node%d did not stop within %v", node, StopWithin)
			cmd.Process.Kill()
			<-done
		}
	})
	return cmd
}

// WaitReadyz waits until a node is ready.
func (c *Cluster) WaitReadyz(t *testing.T, node int, within time.Duration) {
	t.Helper()
	Eventually(t, within, fmt.Sprintf("node%d is ready", node), func() error {
		response, err := PlainClient.Get(c.URLs[node-1] + "/readyz?verbose")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			body, _ := io.ReadAll(response.Body)
			return fmt.Errorf("%d %s", response.StatusCode, failedChecks(string(body)))
		}
		return nil
	})
}

// failedChecks leaves out the checks that have passed. It returns one line, because CI's summary shows only the first.
func failedChecks(readyz string) string {
	passed := func(line string) bool { return strings.HasPrefix(line, "[+]") }
	return strings.Join(slices.DeleteFunc(strings.Split(readyz, "\n"), passed), "; ")
}

// shared is one cluster for all tests that leave it as whole as it was.
var shared struct {
	once    sync.Once
	cluster *Cluster
	err     error
}

// SharedCluster returns the one cluster of this folder for tests that leave it as they found it.
func SharedCluster(t *testing.T) *Cluster {
	t.Helper()
	shared.once.Do(func() {
		shared.cluster, shared.err = Launch(Options{}, func() string { return filepath.Join(runDir, "cluster") })
	})
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(shared.cluster.Logs())
		}
	})
	return shared.cluster
}

// Wide has the variables that raise the basic limits so far that no test reaches them.
var Wide = []string{"SLUICE_LIMITS__USER__LIMIT=100000000", "SLUICE_LIMITS__API_KEY__LIMIT=100000000"}

// Leader asks the nodes who leads; 0 where nobody says so.
func (c *Cluster) Leader(t *testing.T) int {
	t.Helper()
	for i, url := range c.URLs {
		res, err := Send(url, Request{Path: "/api/v1/health", Address: NewAddress()})
		if err == nil && strings.Contains(strings.ReplaceAll(string(res.Body), " ", ""), `"leader":true`) {
			return i + 1
		}
	}
	return 0
}

// Join starts one more node, the next by number, which asks the node by for the cluster, and waits until it is ready.
func (c *Cluster) Join(t *testing.T, by int) (node int) {
	t.Helper()
	node = len(c.URLs) + 1
	last := node - 1
	text, err := os.ReadFile(filepath.Join(c.Dir, fmt.Sprintf("node%d.toml", last)))
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(text), "initial_members = [")
	if rest == "" {
		before, rest, _ = strings.Cut(string(text), "join = [")
	}
	_, rest, _ = strings.Cut(rest, "\n")
	replacements := []string{fmt.Sprintf("\"node%d\"", last), fmt.Sprintf("\"node%d\"", node)}
	port, err := sluicetest.Ports(4)
	if err != nil {
		t.Fatal(err)
	}
	for i, table := range []string{"http", "peer", "gossip", "admin"} {
		replacements = append(replacements, "listen = \""+NodeSetting(t, c, last, table)+"\"", fmt.Sprintf("listen = \"127.0.0.1:%d\"", port+i))
	}
	joins := before + "join = [\"" + NodeSetting(t, c, by, "peer") + "\"]\n" + rest
	if err := os.WriteFile(filepath.Join(c.Dir, fmt.Sprintf("node%d.toml", node)), []byte(strings.NewReplacer(replacements...).Replace(joins)), 0o600); err != nil {
		t.Fatal(err)
	}
	c.URLs = append(c.URLs, fmt.Sprintf("http://127.0.0.1:%d", port))
	c.StartNode(t, node)
	c.WaitReadyz(t, node, 4*ReadyWithin) // after an election, the stabilization time begins again
	return node
}

// End stops one node as an operator would, and waits until it has ended.
func (c *Cluster) End(t *testing.T, node int) {
	t.Helper()
	c.mu.Lock()
	byHand, ok := c.ByHand[node]
	c.mu.Unlock()
	if ok {
		byHand.Cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-byHand.Done:
		case <-time.After(StopWithin):
			t.Fatalf("node%d did not stop within %v", node, StopWithin)
		}
		return
	}
	pid := c.PID(t, node)
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	Eventually(t, StopWithin, "the node has ended", func() error {
		want := fmt.Sprintf("node%d (pid %d) ended", node, pid)
		if !strings.Contains(c.Stderr.String(), want) {
			return fmt.Errorf("no %q in %q", want, c.Stderr.String())
		}
		return nil
	})
}

// SignalNodes sends a signal to nodes that the test has started itself.
func (c *Cluster) SignalNodes(t *testing.T, signal syscall.Signal, nodes ...int) {
	t.Helper()
	for _, node := range nodes {
		if err := c.ByHand[node].Cmd.Process.Signal(signal); err != nil {
			t.Fatalf("%v for node%d: %v", signal, node, err)
		}
	}
}
