package meter

import (
	"hash/maphash"
	"math"
	"time"
)

// firstDraft is the lowest number of a draft's batch. Drafts sort after the other batches of their run.
const firstDraft = 1<<63 | 1<<31

// Draft is a request that is still running. It lies in the journal, in a separate batch that this process never sends.
// If the process is killed, the next one sends the draft. A Draft is not safe for concurrent use.
type Draft struct {
	meter   *Meter
	began   time.Time
	end     int64 // of began's cell, in Unix seconds
	written bool
	tail    tail
}

// NewDraft returns the draft of a request that is admitted now. Write comes next, and Commit last.
func (m *Meter) NewDraft(now time.Time) Draft {
	return Draft{meter: m, began: now}
}

// Write sets what counts if the process is killed.
func (d *Draft) Write(r *Request) {
	m := d.meter
	s, hash := m.shardOf(maphash.String(m.seed, r.Subject))
	s.mu.Lock()
	defer s.mu.Unlock()
	d.erase(s)
	if s.running == nil {
		s.running = map[int64]int{}
	}
	d.end = m.cellEnd(secondsOf(d.began), r.TimeZone)
	s.running[d.end]++
	d.written = true
	if s.parts != nil && m.Bytes() < CrowdedJournal { // a crowded journal keeps its room for finished requests
		d.tail.batch.id = s.batch.id
		d.tail.batch.id.number = firstDraft + m.drafts.Add(1)
		m.write(s, &d.tail, new(index), r, hash, d.began)
	}
}

// erase undoes Write. The caller holds s.mu.
func (d *Draft) erase(s *shard) {
	if !d.written {
		return
	}
	s.running[d.end]--
	if s.running[d.end] == 0 {
		delete(s.running, d.end)
	}
	if s.parts != nil {
		d.meter.journal.release(d.tail.batch)
	}
	d.written = false
	d.tail = tail{}
}

// Commit counts r in place of the draft, and may change r. It counts in the way that a quota does, so that a report
// agrees with the quota's periods. The request belongs to the hour of its admission, and so does its cost, unless that is overdue.
func (d *Draft) Commit(r *Request, now time.Time) {
	m := d.meter
	s, hash := m.shardOf(maphash.String(m.seed, r.Subject))
	s.mu.Lock()
	defer s.mu.Unlock()
	d.erase(s)
	s.recent[hash%recentSets].count(&r.Who, hash, r.Outcome, uint32(secondsOf(now)/60))
	if m.cellEnd(secondsOf(now), r.TimeZone) == d.end {
		m.writeOrLose(s, r, hash, now)
		return
	}
	for i, c := range r.Charges {
		if c.Overdue && c.Units > 0 {
			excess := Request{Who: r.Who, TimeZone: r.TimeZone, Route: r.Route, Tag: r.Tag, onlyUnits: true}
			excess.Charges = []Charge{{Policy: c.Policy, Units: c.Units, Unstated: c.Unstated}}
			m.writeOrLose(s, &excess, hash, time.UnixMilli(c.At))
			r.Charges[i].Units = 0
		}
	}
	m.writeOrLose(s, r, hash, d.began)
}

// FinalUntil returns the last second of the earliest hour in which a running request will count, in Unix milliseconds.
// No report is complete beyond that time. Without such a request, the result is math.MaxInt64.
func (m *Meter) FinalUntil() int64 {
	until := int64(math.MaxInt64)
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		for end := range s.running {
			until = min(until, (end-1)*1000)
		}
		s.mu.Unlock()
	}
	return until
}
