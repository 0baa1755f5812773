package hashworker

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"syscall"
)

// niceness makes a hash yield to whatever else wants to run, and still get a tenth of a core that is never idle: sign-ins go
// on, slowly, if checks take all there is.
const niceness = 10

// oomScore is the greatest oom_score_adj. The node goes on without this process, and hashes by itself.
const oomScore = 1000

// Yield lowers this process's priority and makes it the first that the kernel kills for lack of memory.
//
// On Linux a priority belongs to a thread, and a Go program has several before main begins. So Yield lowers the priority of its
// thread and executes the program again, with the same arguments and environment. The program must then call Yield again, and
// that call returns.
func Yield() error {
	sacrificed := os.WriteFile("/proc/self/oom_score_adj", []byte(strconv.Itoa(oomScore)), 0)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const own = 0
	now, err := syscall.Getpriority(syscall.PRIO_PROCESS, own)
	if err != nil {
		return fmt.Errorf("read the priority: %w", err)
	}
	if now = 20 - now; now >= niceness { // the system call counts from 40 downwards
		return sacrificed
	}
	if err := syscall.Setpriority(syscall.PRIO_PROCESS, own, niceness); err != nil {
		return fmt.Errorf("lower the priority: %w", err)
	}
	if err := syscall.Exec("/proc/self/exe", os.Args, os.Environ()); err != nil {
		return fmt.Errorf("start again at a lower priority: %w", err)
	}
	return nil
}
