package record

import (
	"sync/atomic"

	"sluice/raftfsm/state"
)

const (
	// changeSets times changeWays changes are remembered, in 2 MiB.
	changeSetBits = 15
	changeSets    = 1 << changeSetBits
	changeWays    = 3
)

// Epochs numbers the changes that concern credentials, and remembers in which epoch each dependency changed last. The zero value
// is epoch 0. One goroutine at a time may call Raise. Any number may read meanwhile, and they take no lock.
//
// Its size is fixed, so it forgets old changes. If it can no longer tell whether a dependency has changed, it says that it has.
type Epochs struct {
	now        atomic.Uint64
	everything atomic.Uint64 // the epoch of the last change of state.OnEverything
	sets       [changeSets]changeSet
}

// changeSet holds the last changes of the dependencies that hash to it. It fills one cache line.
type changeSet struct {
	forgotten atomic.Uint64 // the epoch of the last change that had to make room
	ways      [changeWays]struct{ dependency, epoch atomic.Uint64 }
	_         uint64
}

func (e *Epochs) set(d state.Dependency) *changeSet {
	const golden = 0x9E3779B97F4A7C15 // the high bits of a dependency hardly depend on the end of its id
	return &e.sets[d*golden>>(64-changeSetBits)]
}

// Now returns the present epoch.
func (e *Epochs) Now() uint64 { return e.now.Load() }

// Raise begins a new epoch in which these dependencies have changed. Without any, it does nothing. Call it once reads see the change.
func (e *Epochs) Raise(changed ...state.Dependency) {
	if len(changed) == 0 {
		return
	}
	epoch := e.now.Load() + 1
	for _, d := range changed {
		if d == state.OnEverything {
			e.everything.Store(epoch)
		} else {
			e.set(d).note(uint64(d), epoch)
		}
	}
	e.now.Store(epoch) // last, so that whoever reads this epoch finds all of its changes
}

// note records a change in the place of the dependency's previous one, or else of the oldest one.
func (s *changeSet) note(dependency, epoch uint64) {
	oldest := &s.ways[0]
	for i := range s.ways {
		way := &s.ways[i]
		if way.dependency.Load() == dependency {
			way.epoch.Store(epoch)
			return
		}
		if way.epoch.Load() < oldest.epoch.Load() {
			oldest = way
		}
	}
	// Changed reads forgotten last. So if it misses the old change among the ways, it finds it there.
	s.forgotten.Store(oldest.epoch.Load())
	oldest.dependency.Store(dependency)
	oldest.epoch.Store(epoch)
}

// Changed reports whether d may have changed in an epoch after since. It knows of all epochs up to the result of an earlier call of Now.
func (e *Epochs) Changed(d state.Dependency, since uint64) bool {
	s := e.set(d)
	for i := range s.ways {
		if way := &s.ways[i]; way.dependency.Load() == uint64(d) && way.epoch.Load() > since {
			return true
		}
	}
	return s.forgotten.Load() > since || e.everything.Load() > since
}
