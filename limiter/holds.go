package limiter

import (
	"sync"

	"sluice/limiter/quota"
)

// holdWatcher waits for the end of one hold.
type holdWatcher struct {
	once  sync.Once
	ended func(cost int64)
}

// AfterHold calls ended once, when this node learns that an open hold was settled or has expired. ended may block. A
// hold can have one such function. A restart forgets it.
func (q *QuotaLog) AfterHold(id quota.HoldID, ended func(cost int64)) {
	q.holdWatchers.Store(id, &holdWatcher{ended: ended})
	q.rereadHold(id)
}

// HoldEnded runs the function that AfterHold has for a hold, or waits until it has run. The node that has settled a
// hold calls it before it answers, so that the client's next request finds the result.
func (q *QuotaLog) HoldEnded(id quota.HoldID, cost int64) {
	if found, ok := q.holdWatchers.Load(id); ok {
		w := found.(*holdWatcher)
		w.once.Do(func() { w.ended(cost) })
		q.holdWatchers.Delete(id)
	}
}

// noteHolds finds the watched holds that have ended. changes is as for Applied.
func (q *QuotaLog) noteHolds(changes []quota.Change) {
	if changes == nil {
		for id := range q.holdWatchers.Range {
			q.rereadHold(id.(quota.HoldID))
		}
	}
	for _, c := range changes {
		if len(c.Key) != 1+len(quota.HoldID{}) || c.Key[0] != quota.HoldPrefix {
			continue
		}
		id := quota.HoldID(c.Key[1:])
		if _, watched := q.holdWatchers.Load(id); watched {
			q.noteHold(id, c.Value)
		}
	}
}

func (q *QuotaLog) rereadHold(id quota.HoldID) {
	if value, err := q.limiter.cfg.ReadQuotas(quota.HoldKey(id)); err == nil { // otherwise its next change tells
		q.noteHold(id, value)
	}
}

// noteHold takes the stored value of a watched hold. A hold that is gone has cost nothing.
func (q *QuotaLog) noteHold(id quota.HoldID, value []byte) {
	if value == nil {
		go q.HoldEnded(id, 0)
	} else if h, err := quota.Decode[quota.Hold](value); err == nil && h.End != quota.Done {
		go q.HoldEnded(id, h.Cost) // the log must not wait for a rate that borrows from other nodes
	}
}
