// Package meter counts each credential's requests on one node, and keeps the counts until the cluster has them.
//
// Start with [Meter.Count] and [Meter.Send]. [Meter.Recent] tells who is busy now.
//
// # Nothing is lost, and nothing counts twice
//
// A request is counted in a mapped file, the journal, before its answer is sent. The kernel keeps that memory if the process is
// killed. [Meter.Sync] bounds what a power cut can take.
//
// Send closes the open batch and proposes its rows in sorted order. It frees the batch's pages only after that. A process that
// finds pages in the journal sends them under the run and batch that they name. The state knows how far each run has come
// (state.AddUsage), so it does not matter what was sent before. Each process counts under a new run: after a power cut it could
// not know which batch numbers were used.
//
// # Bounds
//
// The journal grows to [MaxJournal]. If it is full, or the disk is, requests go on and are reported as lost. All other memory has
// a fixed size, except for 16 bytes per entry while a batch is sent.
package meter

import (
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"sluice/raftfsm/state"
)

// Who is the sender of a request.
type Who struct {
	Organization string
	Owner        string // of a key; may be empty
	Subject      string // the id of a key or a user
}

const (
	shards = 16
	// A shard finds its entries through indexSets sets of indexWays places. An entry that has lost its place is written again, and
	// Send adds the two up. So the index never has to grow.
	indexSets = 1 << 10
	indexWays = 8
)

// Meter counts requests. It is safe for concurrent use. Lock order: sending -> a shard -> the journal.
type Meter struct {
	journal *journal
	seed    maphash.Seed
	shards  [shards]shard
	lost    atomic.Uint64

	sending sync.Mutex // guards what follows
	open    batchID
	closed  []batch    // oldest first
	unsent  []sortable // what is left of closed[0] after a failed Send, sorted; otherwise nil
}

type shard struct {
	mu      sync.Mutex // guards what follows
	stopped bool
	batch   batch // the shard's part of the open batch
	used    int   // bytes of its last page
	// index holds 32 bits of an entry's hash and its offset; 0 is a free place.
	index  [indexSets][indexWays]uint64
	recent [recentSets]recentSet
}

// Open returns a meter whose journal lies in dir, with the counts that earlier processes have left there. If dir is "", the
// journal is only in memory. The caller must keep other processes away from dir.
func Open(dir string, now time.Time) (*Meter, error) {
	j, err := openJournal(dir)
	if err != nil {
		return nil, fmt.Errorf("open the journal of usage: %w", err)
	}
	m := &Meter{journal: j, seed: maphash.MakeSeed(), closed: j.batches(), open: batchID{uint64(now.Unix()), rand.Uint64(), 1}}
	for i := range m.shards {
		m.shards[i].batch.id = m.open
	}
	return m, nil
}

// Count counts one request. outcome is an index of state.UsageCounts. The meter may keep the strings of who. Count allocates
// nothing and makes no system call, unless the journal fills faster than [Meter.Reserve] extends it.
func (m *Meter) Count(who Who, outcome int, now time.Time) {
	hash := maphash.String(m.seed, who.Subject)
	s := &m.shards[hash%shards]
	seconds := min(max(now.Unix(), 0), lastSecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent[hash/shards%recentSets].count(&who, uint32(hash>>32), outcome, uint32(seconds/60))
	if s.stopped || !s.count(m.journal, &who, hash, outcome, seconds) {
		m.lost.Add(1)
	}
}

// lastSecond is the end of the last day that a row can name.
const lastSecond = 1<<16*86400 - 1

// count counts a request in the journal, and reports whether there was room.
func (s *shard) count(j *journal, who *Who, hash uint64, outcome int, seconds int64) bool {
	day, hour := uint16(seconds/86400), uint8(seconds/3600%24)
	set := &s.index[hash/shards%indexSets]
	for _, place := range set {
		if place>>32 == hash>>32 && place != 0 {
			if e := j.entry(uint32(place)); e.is(who, day, hour) && e.add(outcome) {
				return true
			}
		}
	}
	length := nameLength(who)
	if length > state.MaxUsageName {
		return false
	}
	if s.batch.entries == 0 || s.used+entrySize(length) > pageSize {
		if !j.extend(&s.batch) {
			return false
		}
		s.used = pageHeader
	}
	at := s.batch.last*pageSize + uint32(s.used)
	j.entry(at).write(s.batch.id, who, day, hour, outcome)
	s.used += entrySize(length)
	s.batch.note(1, seconds)
	copy(set[1:], set[:])
	set[0] = hash>>32<<32 | uint64(at)
	return true
}

// Reserve extends the journal if few pages are free, so that requests need not. Call it about once a second.
func (m *Meter) Reserve() error { return m.journal.reserve() }

// Sync writes the journal to the disk.
func (m *Meter) Sync() error { return m.journal.sync() }

// Lost returns how many requests could not be counted.
func (m *Meter) Lost() uint64 { return m.lost.Load() }

// Bytes returns how much of the journal is in use.
func (m *Meter) Bytes() int64 { return m.journal.inUse.Load() * pageSize }

// Close syncs and closes the journal. Later requests are not counted. It must not overlap with Reserve or Sync. It is idempotent.
func (m *Meter) Close() error {
	m.sending.Lock()
	defer m.sending.Unlock()
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		s.stopped, s.batch = true, batch{}
		s.mu.Unlock()
	}
	m.closed, m.unsent = nil, nil
	return m.journal.close()
}
