//go:build !linux

package clock

// SinceBoot is not known here: the monotonic clock is taken as it is.
func SinceBoot() int64 { return 0 }
