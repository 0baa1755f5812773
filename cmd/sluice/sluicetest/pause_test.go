package sluicetest

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
)

func TestPause_ReturnsWhenTheProcessHasStopped(t *testing.T) {
	if _, err := os.Stat("/proc/self/task"); err != nil {
		t.Skip("threads are found by /proc")
	}
	child := exec.Command("cat")
	if _, err := child.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	child.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // if this process dies, the kernel ends a stopped group
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer child.Wait()
	defer child.Process.Kill()
	pid := child.Process.Pid
	for round := range 200 {
		if err := Pause(pid); err != nil {
			t.Fatal(err)
		}
		// The kernel tells a parent of a stop once all threads have stopped.
		var status syscall.WaitStatus
		if got, err := syscall.Wait4(pid, &status, syscall.WUNTRACED|syscall.WNOHANG, nil); err != nil || got != pid || !status.Stopped() {
			t.Fatalf("round %d: the process has not stopped: %d, %v", round, got, err)
		}
		if err := child.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}
}
