package sluicetest

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
)

// asVictim has this program, started again, begin a run, start processes, and end in the way that is the value.
const asVictim = "SLUICETEST_VICTIM"

func TestMain(m *testing.M) {
	if os.Getenv(asVictim) != "" {
		if err := Begin(); err != nil {
			panic(err)
		}
	}
	os.Exit(m.Run())
}

// TestVictim does nothing in an ordinary run.
func TestVictim(t *testing.T) {
	way := os.Getenv(asVictim)
	if way == "" {
		return
	}
	// One that ignores what it can, in a group of its own, with a child in another session.
	family := exec.Command("sh", "-c", `trap "" TERM HUP INT; setsid sleep 600 & echo $$ $!; wait`)
	family.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stdout, err := family.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := family.Start(); err != nil {
		t.Fatal(err)
	}
	ids, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	fmt.Print(ids)
	switch way {
	case "panic":
		go func() { panic("as a test may") }()
	case "exit":
		os.Exit(3)
	case "return":
		return
	}
	select {} // until it is killed, or out of time
}

// TestBegin_LeavesNoProcess ends runs in every way there is, and finds none of their processes after that.
func TestBegin_LeavesNoProcess(t *testing.T) {
	if _, err := os.Stat("/proc/self/environ"); err != nil {
		t.Skip("processes are found by /proc")
	}
	for _, way := range []string{"kill", "terminate", "panic", "timeout", "exit", "return"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			timeout := "1m"
			if way == "timeout" {
				timeout = "4s" // even after a stall, the run has started its processes by then
			}
			run := exec.Command(os.Args[0], "-test.run", "^TestVictim$", "-test.timeout", timeout)
			run.Env = append(os.Environ(), asVictim+"="+way)
			stdout, err := run.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := run.Start(); err != nil {
				t.Fatal(err)
			}
			var parent, child int
			line, err := bufio.NewReader(stdout).ReadString('\n')
			if _, scanErr := fmt.Sscan(line, &parent, &child); err != nil || scanErr != nil {
				t.Fatalf("the run said %q, %v", line, errors.Join(err, scanErr))
			}
			switch way {
			case "kill":
				run.Process.Kill()
			case "terminate":
				run.Process.Signal(syscall.SIGTERM)
			}
			run.Process.Wait()
			what := fmt.Sprintf("the processes %d and %d end with the run", parent, child)
			longtest.WaitUntil(t, 10*time.Second, what, func() bool { return !runs(parent) && !runs(child) })
		})
	}
}

// runs reports whether a process goes on. One that has ended may wait for whoever inherited it.
func runs(pid int) bool {
	stat, err := os.ReadFile(filepath.Join("/proc", fmt.Sprint(pid), "stat"))
	return err == nil && !strings.Contains(string(stat), ") Z ")
}
