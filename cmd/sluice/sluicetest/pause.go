package sluicetest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// Pause sends SIGSTOP to a process and waits until all its threads have stopped. The signal alone is not enough: on a busy machine
// the other threads go on answering until the thread that got the signal runs. Without /proc, as on macOS, Pause does not wait.
func Pause(pid int) error {
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return fmt.Errorf("pause process %d: %w", pid, err)
	}
	const within = 10 * time.Second
	for deadline := time.Now().Add(within); strings.Trim(threadStates(pid), "T") != ""; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			return fmt.Errorf("process %d has not stopped within %v: its threads are in the states %s", pid, within, threadStates(pid))
		}
	}
	return nil
}

// threadStates returns a letter for each thread of a process, as ps shows it.
func threadStates(pid int) string {
	var states []byte
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // fails only for a malformed pattern
	for _, path := range paths {
		stat, err := os.ReadFile(path)
		if err != nil {
			continue // the thread has ended
		}
		if at := strings.LastIndex(string(stat), ") ") + 2; at > 1 && at < len(stat) {
			states = append(states, stat[at])
		}
	}
	return string(states)
}
