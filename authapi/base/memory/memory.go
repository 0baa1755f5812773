// Package memory finds out how much memory the process may use.
package memory

import (
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Available returns how many bytes this process may use: the least of GOMEMLIMIT, the control groups' limits and the machine's
// memory, as far as each is known.
func Available() int64 {
	return min(debug.SetMemoryLimit(-1), limitOf(memlimit.FromCgroup), limitOf(memlimit.FromSystem))
}

// Limit sets Go's memory limit to nine tenths of what the process's control groups allow, because the runtime does not read that
// limit. It returns the limit in force, in bytes. set is false if the groups have no limit or GOMEMLIMIT is set.
func Limit() (limit int64, set bool) {
	allowed := limitOf(memlimit.FromCgroup)
	if allowed == math.MaxInt64 || os.Getenv("GOMEMLIMIT") != "" {
		return debug.SetMemoryLimit(-1), false
	}
	limit = allowed / 10 * 9
	debug.SetMemoryLimit(limit)
	return limit, true
}

// limitOf returns math.MaxInt64 if the provider knows no limit.
func limitOf(provider memlimit.Provider) int64 {
	bytes, err := provider()
	if err != nil {
		return math.MaxInt64
	}
	return int64(min(bytes, math.MaxInt64))
}
