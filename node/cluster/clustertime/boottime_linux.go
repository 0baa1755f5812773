package clustertime

import (
	"time"

	"golang.org/x/sys/unix"
)

// sinceBoot returns how long ago the machine started, suspension counted; 0 if the system does not tell.
func sinceBoot() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		return 0
	}
	return time.Duration(ts.Nano())
}
