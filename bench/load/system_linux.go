package load

import (
	"bytes"
	"os"
	"strconv"
	"syscall"
	"time"
)

// sleep keeps the thread. It ends within some 50 µs of the time, or earlier if a signal comes. The Go runtime's timers are up to a
// millisecond late on an idle machine, which would be measured as latency.
func sleep(d time.Duration) {
	t := syscall.NsecToTimespec(int64(d))
	_ = syscall.Nanosleep(&t, nil) // the caller looks at the clock
}

// openFiles is how many files this program may have open at once; 0: not known.
func openFiles() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return limit.Cur
}

// cpuTime returns the processor time of this program and of its whole machine so far, and how much the machine had to give.
// It returns zeros if the system does not say.
func cpuTime() (t processorTime) {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) == nil {
		t.own = float64(u.Utime.Nano()+u.Stime.Nano()) / 1e9
	}
	data, err := os.ReadFile("/proc/stat")
	if err != nil {
		return t
	}
	line, _, _ := bytes.Cut(data, []byte("\n"))
	// user, nice, system, idle, iowait, irq, softirq and steal, in hundredths of a second: proc_stat(5).
	for i, field := range bytes.Fields(line) {
		n, err := strconv.ParseFloat(string(field), 64)
		if i == 0 || i > 8 || err != nil {
			continue
		}
		t.machine += n / 100
		if i != 4 && i != 5 {
			t.busy += n / 100
		}
	}
	return t
}
