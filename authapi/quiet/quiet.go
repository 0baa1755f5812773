// Package quiet wakes the process as seldom as it can: periodic work shares its wake-ups, and sockets cause no extra ones.
//
// Waking a sleeping Go process takes more processor time than most periodic work does. So loops wait for [Next] instead of
// keeping a ticker each, and connections that carry many small messages are wrapped with [Conn]. Under load, [Batch] lets answers
// share their wake-ups, and [Sift] saves a system call. docs/performance.md has the figures.
package quiet

import "time"

// Next returns a channel that receives once, when the clock next reaches a multiple of every. All loops whose intervals divide
// each other therefore wake together. A step of the clock does not prolong the wait.
func Next(every time.Duration) <-chan time.Time {
	now := time.Now()
	return time.After(now.Truncate(every).Add(every).Sub(now))
}

// About is like [time.After], but ends up to 50 ms early if the clock reaches a quarter of a second then.
func About(d time.Duration) <-chan time.Time {
	end := time.Now().Add(d)
	if early := end.Sub(end.Truncate(250 * time.Millisecond)); early <= 50*time.Millisecond {
		d -= early
	}
	return time.After(d)
}
