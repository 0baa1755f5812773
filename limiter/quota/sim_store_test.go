package quota_test

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

func init() { features = append(features, withPruning, withBackups) }

// withPruning lets the leader delete records.
func withPruning(w *world) {
	if w.one(2) {
		w.onTick = append(w.onTick, func() {
			if w.one(5) {
				w.prune()
			}
		})
	}
}

// prune proposes to delete the records that hold nothing. Sometimes it names all records, as if it had read them long ago.
func (w *world) prune() {
	c, blindly := &quota.Prune{At: w.now + w.leaderSkew}, w.one(3)
	for _, q := range w.subjects {
		if key := quota.RecordKey(q.id); blindly {
			c.Records = append(c.Records, quota.Unused{Quota: q.id, Dates: quota.DatesOf(q.id, c.At)})
		} else if value := w.log.Get(key); value != nil {
			succeed(c.Consider(w.log.book(w.log.last()), key, value, 0))
		}
	}
	if c.Len() == 0 {
		return
	}
	w.propose(func(rules *quota.Rules) {
		must(rules.Prune(c))
		for _, q := range w.subjects {
			if r := w.log.record(w.log.last()-1, q); r.Since != 0 && w.log.Get(quota.RecordKey(q.id)) == nil {
				q.deleted = true
				windows := rule.CeilDiv(max(q.grid.At(c.At)-r.Part, 0), q.grid.Subwindows)
				w.check(used(r) <= windows*q.highest, "charge lost: %s is deleted with %d used, after %d windows", q.name, used(r), windows)
			}
		}
	})
}

// backup is the state after one entry of a log.
type backup struct {
	log     *history
	index   int
	takenAt int64
	events  map[*subject][]*event // what it adds to the truth of another cluster
}

// withBackups takes a backup and restores it later. In between, all machines may be replaced by a new cluster.
func withBackups(w *world) {
	if !w.one(4) || w.upgrading { // another cluster cannot use the ledgers' reports
		return
	}
	var b *backup
	takeAt := 10 + w.IntN(faultyTicks-30)
	restoreAt := takeAt + w.IntN(faultyTicks-takeAt)
	w.onTick = append(w.onTick, func() {
		if w.ticks == takeAt {
			if b = w.takeBackup(); !w.one(3) {
				w.replaceCluster()
			}
		}
		if b != nil && w.ticks >= restoreAt {
			w.restore(b)
			b = nil
		}
	})
}

// takeBackup asks the nodes for their counts, and waits briefly. Only what was committed before that is sure to be in the backup.
func (w *world) takeBackup() *backup {
	sure, before := map[*event]bool{}, w.log.book(w.log.last()).Recount
	for _, q := range w.subjects {
		for _, e := range q.events {
			sure[e] = e.committed
		}
	}
	if up := w.up(); len(up) > 0 {
		oneOf(w, up...).Recount()
	}
	for range w.IntN(10) {
		w.tick()
	}
	b := &backup{log: w.log, index: w.log.last(), events: map[*subject][]*event{}}
	w.trace("a backup has entry %d", b.index)
	if b.log.book(b.index).Recount == before {
		b.takenAt = rule.Forever // an older recount must not count for this backup
	}
	for _, q := range w.subjects {
		for _, e := range q.events {
			copied := *e
			copied.kind = pick(e.kind == advance && !sure[e], overage, e.kind)
			copied.units = pick(e.forfeit, 0, e.units)
			copied.era, copied.file = e.era-q.era(b.index), &file{lost: true}
			b.events[q] = append(b.events[q], &copied)
		}
		for _, a := range b.log.record(b.index, q).Allowances {
			b.events[q] = append(b.events[q], &event{kind: doubt, units: a.Out, part: a.Part})
		}
	}
	return b
}

// replaceCluster starts new machines with an empty log.
func (w *world) replaceCluster() {
	w.trace("a new cluster starts")
	horizon := w.log.horizon
	w.log, w.network = newHistory(), nil
	w.log.horizon = horizon
	for _, q := range w.subjects {
		q.events, q.resets = nil, nil
	}
	for _, n := range w.nodes {
		if n.process != nil {
			w.kill(n)
		}
		*n = node{name: n.name, file: w.newFile()}
		w.start(n)
	}
}

// restore merges a backup into the state. A cluster's own backup changes nothing.
func (w *world) restore(b *backup) {
	h, before := w.log, w.log.last()
	h.changed = append(h.changed, nil)
	h.restoredAt = h.last()
	m := quota.Merge{TakenAt: b.takenAt, Off: w.off, Put: func(key, value []byte) error {
		h.Put(key, value)
		return nil
	}}
	keys := slices.Concat(h.keys(before), b.log.keys(b.index))
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		succeed(m.Add([]byte(key), h.at(before, []byte(key)).value, b.log.at(b.index, []byte(key)).value))
	}
	succeed(m.End())
	w.trace("the backup is restored")
	w.traceEntry()
	if b.log == h {
		return
	}
	for _, q := range w.subjects {
		for _, e := range b.events[q] {
			e.era, e.index = pick(e.era < 0, -1, q.era(before)), h.last()
			q.events = append(q.events, e)
		}
		q.highest *= 2 // each cluster may have spent the limit
		own, from, merged := h.record(before, q), b.log.record(b.index, q), h.record(h.last(), q)
		least := pick(own.Part == merged.Part, used(own), 0) + pick(from.Part == merged.Part, used(from), 0)
		w.check(used(merged) >= least, "charge lost: a restore of %s gives %d, and not %d", q.name, used(merged), least)
	}
}
