package devcluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"sluice/cmd/sluice/internal/shell"
)

// supervisor runs the node processes of `sluice dev`. They die with this process, however it ends: each ends when its standard input does, which
// is a pipe that only this process can write to. On Linux the kernel also kills a node that does not answer.
type supervisor struct {
	held    [2]*os.File // the pipe
	ended   chan ending // one for each child, buffered for all of them
	mu      sync.Mutex
	living  map[string]*exec.Cmd
	all     sync.WaitGroup
	release chan struct{} // closed when the thread that the children hang on may end
}

// ending tells how a child ended.
type ending struct {
	name, config, log, pidFile string
	pid                        int
	state                      *os.ProcessState
}

// startSupervisor starts all nodes. After an error none is left.
func startSupervisor(cluster *devCluster, env shell.Env) (*supervisor, error) {
	executable, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	sv := &supervisor{
		ended:   make(chan ending, len(cluster.nodes)),
		living:  make(map[string]*exec.Cmd),
		release: make(chan struct{}),
	}
	if sv.held[0], sv.held[1], err = os.Pipe(); err != nil {
		return nil, fmt.Errorf("create a pipe for the nodes: %w", err)
	}
	started := make(chan error, 1)
	go func() {
		// The kernel kills a child when the thread that made it ends, so that thread has to stay.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		for _, n := range cluster.nodes {
			if err := sv.start(executable, cluster.dir, n, env.Variables); err != nil {
				started <- err
				return
			}
		}
		started <- nil
		<-sv.release
	}()
	if err := <-started; err != nil {
		return nil, errors.Join(err, sv.stop(0, nil, func(string, ...any) {}))
	}
	return sv, nil
}

func (sv *supervisor) start(executable, dir string, n devNode, variables []string) error {
	e := ending{name: n.name, config: n.config, log: filepath.Join(dir, n.name+".log"), pidFile: filepath.Join(dir, n.name+".pid")}
	log, err := os.OpenFile(e.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open %s's log: %w", n.name, err)
	}
	defer log.Close() // the child has its own
	cmd := exec.Command(executable, "node", "--config", n.config, "--with-parent")
	cmd.Env = variables
	cmd.Stdin, cmd.Stdout, cmd.Stderr = sv.held[0], log, log
	cmd.SysProcAttr = childAttributes()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", n.name, err)
	}
	e.pid = cmd.Process.Pid
	sv.mu.Lock()
	sv.living[n.name] = cmd
	sv.mu.Unlock()
	sv.all.Go(func() {
		_ = cmd.Wait() // the state says what the error would
		e.state = cmd.ProcessState
		sv.mu.Lock()
		delete(sv.living, n.name)
		sv.mu.Unlock()
		sv.ended <- e
	})
	return replaceFile(e.pidFile, fmt.Sprintf("%d\n", e.pid))
}

func (sv *supervisor) signal(s os.Signal) (names []string) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	for name, cmd := range sv.living {
		names = append(names, name)
		cmd.Process.Signal(s) // fails only if the process has just ended
	}
	return names
}

// stop asks all children to end, waits, and kills those that have not ended after timeout, or when now is closed.
func (sv *supervisor) stop(timeout time.Duration, now <-chan struct{}, say func(string, ...any)) error {
	defer func() {
		close(sv.release)
		_ = sv.held[1].Close()
		_ = sv.held[0].Close()
	}()
	if sv.signal(syscall.SIGTERM) != nil {
		say("stopping")
	}
	done := make(chan struct{})
	go func() {
		sv.all.Wait()
		close(done)
	}()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	var err error
	select {
	case <-done:
	case <-now:
		err = sv.kill(done, "were killed at the second signal")
	case <-timer.C:
		err = sv.kill(done, "did not stop within "+timeout.String()+" and had to be killed")
	}
	for {
		select {
		case e := <-sv.ended:
			os.Remove(e.pidFile)
			// A node that was told to end before it listened for that has ended by the signal itself.
			status, ok := e.state.Sys().(syscall.WaitStatus)
			asked := ok && status.Signaled() && status.Signal() == syscall.SIGTERM
			if !e.state.Success() && !asked && timeout > 0 && err == nil {
				err = fmt.Errorf("%s did not stop cleanly: %v\n%s", e.name, e.state, e.lastLines())
			}
		default:
			return err
		}
	}
}

func (sv *supervisor) kill(done <-chan struct{}, why string) error {
	names := sv.signal(syscall.SIGKILL)
	<-done
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("%s %s", strings.Join(names, ", "), why)
}

// lastLines is the end of the node's log, indented.
func (e ending) lastLines() string {
	const lines, most = 10, 16 << 10
	file, err := os.Open(e.log)
	if err != nil {
		return ""
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return ""
	}
	start := max(info.Size()-most, 0)
	data := make([]byte, info.Size()-start)
	n, _ := file.ReadAt(data, start) // what can be read is enough
	all := bytes.Split(bytes.TrimRight(data[:n], "\n"), []byte("\n"))
	all = all[max(len(all)-lines, 0):]
	return "  the end of " + e.log + ":\n    " + string(bytes.Join(all, []byte("\n    ")))
}
