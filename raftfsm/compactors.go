package raftfsm

import (
	"slices"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/dgraph-io/badger/v4"
)

// Each of Badger's compactors wakes the process 20 times a second to look for work, which doubles the cost of an idle node. So
// they run only while there is work. Compactions change no record, so replicas need not agree on their times.
//
// Badger pauses its compactors for Flatten and DropPrefix, but does not export the two methods. If a later version renames them,
// the program fails to link. They take no lock: nothing may call Flatten, DropAll, DropPrefix or a StreamWriter on the database
// in use.

//go:linkname stopCompactions github.com/dgraph-io/badger/v4.(*DB).stopCompactions
func stopCompactions(*badger.DB)

//go:linkname startCompactions github.com/dgraph-io/badger/v4.(*DB).startCompactions
func startCompactions(*badger.DB)

const (
	// compactionLook is the time between looks for work. Badger stalls writes only ten memtables after a compaction is due.
	compactionLook = time.Second
	// compactionLinger is how many looks the compactors outlast their work, because a start takes them up to a second.
	compactionLinger = 10
)

// paceCompactors lets the running compactors of db rest while they have no work. It returns when stop is closed, and db must stay
// open until then.
func paceCompactors(db *badger.DB, stop <-chan struct{}) {
	for left := 1; ; { // looks until the compactors stop; 0 while they rest
		now := time.Now()
		select {
		case <-stop:
			if left == 0 {
				startCompactions(db) // Close may wait for a flush that waits for them
			}
			return
		case <-time.After(now.Truncate(compactionLook).Add(compactionLook).Sub(now)): // together with the node's other timers
		}
		switch {
		case compactionDue(db):
			if left == 0 {
				startCompactions(db)
			}
			left = compactionLinger
		case left > 0:
			if left--; left == 0 {
				stopCompactions(db)
			}
		}
	}
}

// compactionDue reports whether a level is over its target, which is what the compactors look for.
func compactionDue(db *badger.DB) bool {
	return slices.ContainsFunc(db.Levels(), func(l badger.LevelInfo) bool { return l.Score >= 1 })
}
