//go:build !linux

package clustertime

import "time"

// sinceBoot is not known here: a suspended machine looks like one whose clock was set.
func sinceBoot() time.Duration { return 0 }
