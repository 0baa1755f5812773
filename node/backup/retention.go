package backup

import (
	"slices"
	"time"
)

// storedBackup is a scheduled backup, with the node's id and the time in its name.
type storedBackup struct {
	name, node string
	at         time.Time
}

// retention decides which scheduled backups a node removes. Its methods take the cluster's backups in a directory, oldest first.
type retention struct {
	keep     int
	interval time.Duration
	last     time.Time // of the backup that this node has just written
	own      []string  // this node's ids: with leave_on_stop, each restart gives it a new one
	members  []string  // the ids of the cluster's nodes
}

func (r retention) owns(b storedBackup) bool { return slices.Contains(r.own, b.node) }

// surplus returns this node's backups beyond keep.
func (r retention) surplus(backups []storedBackup) (surplus []storedBackup) {
	left := slices.DeleteFunc(slices.Clone(backups), func(b storedBackup) bool { return !r.owns(b) })
	for len(left) > r.keep {
		i := r.leastUseful(left)
		surplus = append(surplus, left[i])
		left = slices.Delete(left, i, i+1)
	}
	return surplus
}

// leastUseful returns the index of the backup to remove first. That is never the newest, unless its time is wrong.
func (r retention) leastUseful(own []storedBackup) int {
	newest := len(own) - 1
	if own[newest].at.After(r.last) { // it was written while the clock was ahead
		return newest
	}
	// A new id writes a backup at once. A few restarts must not push out the backups of the days before.
	for i := 1; i < newest; i++ {
		if own[i].at.Sub(own[i-1].at) < r.interval.Truncate(time.Second) { // names have whole seconds
			return i
		}
	}
	return 0
}

// abandoned returns the backups of nodes that were replaced, and so cannot remove them. A node that is only restarting is not a member
// either. So they stay for keep intervals after their id's last backup, and until this node has keep newer ones.
func (r retention) abandoned(backups []storedBackup) []storedBackup {
	if !slices.ContainsFunc(r.own, func(id string) bool { return slices.Contains(r.members, id) }) {
		return nil // this node does not know the members
	}
	var newer int
	needed := map[string]bool{}
	var abandoned []storedBackup
	for _, b := range slices.Backward(backups) {
		if r.owns(b) {
			newer++
			continue
		}
		recent := r.last.Sub(b.at)/time.Duration(r.keep) <= r.interval
		if recent || newer < r.keep || slices.Contains(r.members, b.node) {
			needed[b.node] = true
		}
		if !needed[b.node] {
			abandoned = append(abandoned, b)
		}
	}
	return abandoned
}
