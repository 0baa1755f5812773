//go:build !linux

package clock

// SinceBoot returns 0, because the time since boot is only read on Linux. [Monotonic] then equals Go's monotonic clock.
func SinceBoot() int64 { return 0 }
