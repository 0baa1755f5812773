package datadir

import "time"

const startsFile = "starts.json"

type starts struct {
	Version int     `json:"version"`
	Times   []int64 `json:"times"` // Unix milliseconds, the oldest first
}

// NoteStart records a start of the node, and returns the times of its last starts, at most keep and the oldest first. They include
// this start, also after an error.
func (d *Dir) NoteStart(now time.Time, keep int) (times []time.Time, err error) {
	var stored starts
	if _, err := d.read(startsFile, &stored); err != nil {
		stored.Times = nil // nothing depends on them, so a damaged file is replaced
	}
	stored.Version = 1
	stored.Times = append(stored.Times, now.UnixMilli())
	stored.Times = stored.Times[max(len(stored.Times)-keep, 0):]
	for _, at := range stored.Times {
		times = append(times, time.UnixMilli(at))
	}
	return times, d.write(startsFile, &stored)
}
