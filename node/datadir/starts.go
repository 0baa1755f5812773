package datadir

import (
	"slices"
	"time"
)

const startsFile = "starts.json"

type starts struct {
	Version int     `json:"version"`
	Times   []int64 `json:"times"` // Unix milliseconds, the oldest first
	// Orderly has those of Times that have followed a requested stop. Releases up to 0.12.0 omit it, and Stopped too.
	Orderly []int64 `json:"orderly,omitempty"`
	Stopped bool    `json:"stopped,omitempty"` // the last run was asked to stop
}

// Start is one start of the node.
type Start struct {
	At      time.Time
	Orderly bool // the run before it was asked to stop
}

func (d *Dir) readStarts() (stored starts) {
	if _, err := d.read(startsFile, &stored); err != nil {
		stored = starts{} // nothing depends on them, so a damaged file is replaced
	}
	stored.Version = 1
	return stored
}

// NoteStart records a start of the node, and returns its last starts, at most keep and the oldest first. They include this start,
// also after an error.
func (d *Dir) NoteStart(now time.Time, keep int) (list []Start, err error) {
	stored := d.readStarts()
	stored.Times = append(stored.Times, now.UnixMilli())
	if stored.Stopped {
		stored.Orderly, stored.Stopped = append(stored.Orderly, now.UnixMilli()), false
	}
	stored.Times, stored.Orderly = stored.Times[max(len(stored.Times)-keep, 0):], stored.Orderly[max(len(stored.Orderly)-keep, 0):]
	for _, at := range stored.Times {
		list = append(list, Start{At: time.UnixMilli(at), Orderly: slices.Contains(stored.Orderly, at)})
	}
	return list, d.write(startsFile, &stored)
}

// NoteStop records that the node was asked to stop.
func (d *Dir) NoteStop() error {
	stored := d.readStarts()
	stored.Stopped = true
	return d.write(startsFile, &stored)
}
