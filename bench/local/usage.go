package local

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// Usage is what processes have used.
type Usage struct {
	CPU      time.Duration // since they started
	Resident int64         // bytes, including mapped files
	Private  int64         // bytes, without mapped files
}

// tick is the unit of processor time in /proc. It is the same on all architectures of Linux that Go supports.
const tick = 10 * time.Millisecond

// stat returns the parent and the processor time of a process, or zeros if the process does not exist.
func stat(pid int) (parent int, cpu time.Duration) {
	data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // after an error there are no fields
	// The name, in parentheses, may hold anything.
	fields := bytes.Fields(data[bytes.LastIndexByte(data, ')')+1:])
	if len(fields) < 13 {
		return 0, 0
	}
	number := func(i int) int {
		n, _ := strconv.Atoi(string(fields[i-3])) // numbered as in proc_pid_stat(5)
		return n
	}
	return number(4), time.Duration(number(14)+number(15)) * tick
}

// UsageOf returns the sum for these processes. A process that does not exist counts as zero.
func UsageOf(pids ...int) (sum Usage) {
	page := int64(os.Getpagesize())
	for _, pid := range pids {
		_, cpu := stat(pid)
		sum.CPU += cpu
		data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid)) // after an error there is nothing to scan
		var size, resident, shared int64
		if _, err := fmt.Sscan(string(data), &size, &resident, &shared); err == nil {
			sum.Resident += resident * page
			sum.Private += (resident - shared) * page
		}
	}
	return sum
}

// WrittenBy returns the bytes that these processes have written to disks since they started. The kernel counts a page each time that
// it becomes dirty, also in a mapped file. A process that does not exist counts as zero.
func WrittenBy(pids ...int) (sum int64) {
	for _, pid := range pids {
		data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid)) // after an error there is nothing to scan
		_, rest, _ := bytes.Cut(data, []byte("\nwrite_bytes:"))
		var written int64
		if _, err := fmt.Sscan(string(rest), &written); err == nil {
			sum += written
		}
	}
	return sum
}

// WithDescendants returns these processes and all their descendants.
func WithDescendants(pids ...int) []int {
	children := map[int][]int{}
	paths, _ := filepath.Glob("/proc/[0-9]*") // its only error is about the pattern
	for _, path := range paths {
		if pid, err := strconv.Atoi(filepath.Base(path)); err == nil {
			parent, _ := stat(pid)
			children[parent] = append(children[parent], pid)
		}
	}
	all := slices.Clone(pids)
	for i := 0; i < len(all); i++ {
		all = append(all, children[all[i]]...)
	}
	return all
}
