// Package tick lets periodic work share its wake-ups.
//
// Waking a sleeping Go process takes more CPU time than most periodic work does. Loops therefore wait for [Next] instead
// of keeping a ticker each. A wait never lasts longer than the given duration, even if the system clock is set meanwhile.
package tick

import "time"

// Next returns a channel that receives once, when the clock next reaches a multiple of every. All loops whose intervals divide
// each other therefore wake together. A step of the clock does not prolong the wait.
func Next(every time.Duration) <-chan time.Time {
	now := time.Now()
	return time.After(now.Truncate(every).Add(every).Sub(now))
}
