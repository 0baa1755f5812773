package calendar

// Cycle is a series of numbered periods whose anchor day or time zone can change. A change moves the bounds of the running period,
// but keeps its number. So whatever is counted under that number stays counted. Times are Unix seconds.
type Cycle struct {
	// Window gives the periods after Until. If Until is 0, it gives all periods and their numbers.
	Window Window `cbor:"1,keyasint,omitempty"`
	// Version is higher in the newer of two cycles. It is 0 for a policy's own periods.
	Version int64 `cbor:"2,keyasint,omitempty"`
	// Number, From and Until describe the period that was running at the last change. Due is its end before it was extended.
	Number int64 `cbor:"3,keyasint,omitempty"`
	From   int64 `cbor:"4,keyasint,omitempty"`
	Until  int64 `cbor:"5,keyasint,omitempty"`
	Due    int64 `cbor:"6,keyasint,omitempty"`
}

// offset returns the difference between the cycle's numbers and those of its Window.
func (c Cycle) offset() int64 {
	if c.Until == 0 {
		return 0
	}
	return c.Number + 1 - c.Window.At(c.Until+daySeconds/2) // at noon, because new rules of the zone can move midnight
}

// At returns the number of the period that contains a time. All times before the last change count as the period of that change.
func (c Cycle) At(unix int64) int64 {
	switch {
	case c.Until == 0:
		return c.Window.At(unix)
	case unix < c.Until:
		return c.Number
	}
	return max(c.Window.At(unix)+c.offset(), c.Number+1)
}

// Begin returns the time at which period n begins and period n−1 ends. For periods before the last change, it is an estimate.
func (c Cycle) Begin(n int64) int64 {
	switch {
	case c.Until == 0 || n > c.Number+1:
		return c.Window.Begin(n - c.offset())
	case n > c.Number:
		return c.Until
	}
	return c.From - (c.Number-n)*c.Window.Seconds()
}

// Seconds returns the length of the period that contains a time.
func (c Cycle) Seconds(unix int64) int64 {
	n := c.At(unix)
	return c.Begin(n+1) - c.Begin(n)
}

// Change returns the cycle after a change to the window w at the time now. usedUntil is the end of the last period in which
// something was spent, or 0.
//
// If w's present period overlaps no such period, it applies at once. Otherwise the running period lasts until w's first anchor on or
// after the date of its original end. So changes do not add up, and a new time zone moves the end only by hours.
func (c Cycle) Change(w Window, now, usedUntil int64) Cycle {
	n, present := c.At(now), w.At(now)
	next := Cycle{Window: w, Version: max(c.Version+1, now), Number: n, From: w.Begin(present), Due: w.Begin(present + 1)}
	if next.Until = next.Due; usedUntil <= next.From {
		return next
	}
	end := c.Begin(n + 1)
	due := end
	if c.Until != 0 && n == c.Number {
		due = c.Due
	}
	next.From, next.Due = c.Begin(n), c.Window.sameDate(due, w)
	if w.plain() != c.Window.plain() || w.shift() != c.Window.shift() {
		next.Until = w.Begin(w.At(max(next.Due-1, now)) + 1)
	} else if next.Until = w.Begin(n + 1 - c.offset()); next.Until <= now { // that date has already begun in the new zone
		next.Until = end
	}
	return next
}

// Deadline returns the time before which next, a result of c.Change, must take effect. Afterwards another period is running, and next
// would move the bounds of one that has ended.
func (c Cycle) Deadline(next Cycle) int64 { return min(c.Begin(next.Number+1), next.Until) }

// sameDate takes the time at which a date begins in w's zone, and returns when that date begins in the zone of other.
func (w Window) sameDate(midnight int64, other Window) int64 {
	return other.zone().midnight(w.zone().dayAt(midnight + daySeconds/2))
}

// Newer returns the cycle with the higher Version, or c if the versions are equal.
func (c Cycle) Newer(other Cycle) Cycle {
	if other.Version > c.Version {
		return other
	}
	return c
}
