package password

import (
	"bytes"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// AvailableMemory returns how many bytes this process may use: the least of GOMEMLIMIT, the control groups' limits and the
// machine's memory, as far as each is known.
func AvailableMemory() int64 {
	least := min(debug.SetMemoryLimit(-1), groupMemory(os.DirFS("/")))
	if text, err := os.ReadFile("/proc/meminfo"); err == nil {
		if fields := bytes.Fields(text); len(fields) > 1 && string(fields[0]) == "MemTotal:" {
			if n, err := strconv.ParseInt(string(fields[1]), 10, 64); err == nil && n > 0 && n < math.MaxInt64>>10 {
				least = min(least, n<<10)
			}
		}
	}
	return least
}

// LimitMemory sets Go's memory limit to nine tenths of what the process's control groups allow, because the runtime does not
// read that limit. It returns the limit in force, in bytes. set is false if the groups have no limit or GOMEMLIMIT is set.
func LimitMemory() (limit int64, set bool) {
	allowed := groupMemory(os.DirFS("/"))
	if allowed == math.MaxInt64 || os.Getenv("GOMEMLIMIT") != "" {
		return debug.SetMemoryLimit(-1), false
	}
	limit = allowed / 10 * 9
	debug.SetMemoryLimit(limit)
	return limit, true
}

// groupMemory returns what the control group of this process and those around it allow, in bytes: the least of their limits,
// math.MaxInt64 without one. root is the file system.
func groupMemory(root fs.FS) int64 {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		groups = []byte("0::/\n")
	}
	least := int64(math.MaxInt64)
	for line := range strings.Lines(string(groups)) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3) // number, controllers, path
		if len(parts) < 3 {
			continue
		}
		mount, files := "sys/fs/cgroup", []string{"memory.max", "memory.high"}
		if parts[1] != "" { // version 1
			if !slices.Contains(strings.Split(parts[1], ","), "memory") {
				continue
			}
			mount, files = "sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"}
		}
		// In a container the path may be the machine's, and its files those of the root.
		for group := path.Clean("/" + parts[2]); ; group = path.Dir(group) {
			for _, file := range files {
				text, err := fs.ReadFile(root, path.Join(mount, group, file))
				if err != nil {
					continue
				}
				if n, err := strconv.ParseInt(string(bytes.TrimSpace(text)), 10, 64); err == nil && n > 0 { // "max" means no limit
					least = min(least, n)
				}
			}
			if group == "/" {
				break
			}
		}
	}
	if least >= math.MaxInt64>>12<<12 { // what version 1 says without a limit
		return math.MaxInt64
	}
	return least
}
