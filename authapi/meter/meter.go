// Package meter counts each credential's requests on one node, and keeps the counts until the cluster has them.
//
// Start with [Meter.Count] and [Meter.Send]. [Meter.Recent] tells who is busy now. A key's entry also holds its last use, and
// [Meter.Unsent] tells readers of keys what the cluster does not have yet.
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
// The journal grows to [MaxJournal]. If it is full, or the disk is, requests go on and are reported as lost. A batch has one
// entry for each credential and hour, of 128 bytes without an owner. Its index takes 11 to 22 bytes per entry, and sending it 16.
package meter

import (
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"net/netip"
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

// Use says that a request counts as a use of its key. The zero value says that it does not.
type Use struct {
	At   time.Time
	From netip.Addr
}

// shards is high enough that a shard's index grows in a fraction of a millisecond, with a million keys in use.
const shards = 64

// Meter counts requests. It is safe for concurrent use. Lock order: sending -> a shard -> the journal.
type Meter struct {
	journal  *journal
	usesOnly bool // see ForUses
	seed     maphash.Seed
	shards   [shards]shard
	lost     atomic.Uint64

	sending sync.Mutex // guards what follows
	open    batchID
	closed  []batch  // oldest first
	head    progress // of closed[0]
}

type shard struct {
	mu    sync.Mutex // guards what follows
	batch batch      // the shard's pages of the open batch
	used  int        // bytes of its last page
	// parts has an element for each batch in the journal. The open batch is the last. It is nil once the meter is closed.
	parts  []part
	recent [recentSets]recentSet
}

// part finds a shard's entries in one batch. It leaves out entries that an older version wrote.
type part struct {
	id    batchID
	index index
}

// Open returns a meter whose journal lies in dir, with the counts that earlier processes have left there. If dir is "", the
// journal is only in memory. The caller must keep other processes away from dir.
func Open(dir string, now time.Time) (*Meter, error) {
	j, err := openJournal(dir)
	if err != nil {
		return nil, fmt.Errorf("open the journal of usage: %w", err)
	}
	return newMeter(j, now), nil
}

// ForUses returns a meter in memory for a server that keeps no usage. It sends only the uses of keys, as a record for each key.
// So readers need not ask it for what it has not sent.
func ForUses(now time.Time) *Meter {
	m := newMeter(new(journal), now)
	m.usesOnly = true
	return m
}

func newMeter(j *journal, now time.Time) *Meter {
	m := &Meter{journal: j, seed: maphash.MakeSeed(), closed: j.batches(), open: batchID{uint64(now.Unix()), rand.Uint64(), 1}}
	for i := range m.shards {
		s := &m.shards[i]
		for _, b := range m.closed {
			s.parts = append(s.parts, part{id: b.id})
		}
		s.batch.id, s.parts = m.open, append(s.parts, part{id: m.open})
	}
	for n, b := range m.closed {
		j.eachEntry(b, func(at uint32, e entry) {
			if e.hasUses() {
				s, hash := m.shardOf(maphash.Bytes(m.seed, e.subject()))
				s.parts[n].index.add(hash, at)
			}
		})
	}
	return m
}

// shardOf returns the shard of the subject with this hash, and the subject's hash within that shard.
func (m *Meter) shardOf(hash uint64) (*shard, uint32) {
	return &m.shards[hash%shards], uint32(hash >> 32)
}

// Count counts one request. outcome is an index of state.UsageCounts. The meter may keep the strings of who.
//
// Count allocates only when a shard's index doubles. It makes no system call, unless the journal fills faster than [Meter.Reserve]
// extends it.
func (m *Meter) Count(who Who, outcome int, now time.Time, use Use) {
	s, hash := m.shardOf(maphash.String(m.seed, who.Subject))
	seconds := min(max(now.Unix(), 0), lastSecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent[hash%recentSets].count(&who, hash, outcome, uint32(seconds/60))
	if e := s.count(m.journal, &who, hash, outcome, seconds); e == nil {
		m.lost.Add(1)
	} else if !use.At.IsZero() {
		e.use(use, now.UnixMilli())
	}
}

// lastSecond is the end of the last day that a row can name.
const lastSecond = 1<<16*86400 - 1

// count counts a request in the journal. It returns the entry, or nil if there was no room.
func (s *shard) count(j *journal, who *Who, hash uint32, outcome int, seconds int64) entry {
	if s.parts == nil {
		return nil
	}
	day, hour, open := uint16(seconds/86400), uint8(seconds/3600%24), &s.parts[len(s.parts)-1].index
	for at := range open.find(hash) {
		if e := j.entry(at); e.is(who, day, hour) && e.add(outcome) {
			return e
		}
	}
	length := nameLength(who)
	if length > state.MaxUsageName {
		return nil
	}
	size := entrySize(length) + usesSize
	if s.batch.entries == 0 || s.used+size > pageSize {
		if !j.extend(&s.batch) {
			return nil
		}
		s.used = pageHeader
	}
	at := s.batch.last*pageSize + uint32(s.used)
	j.entry(at).write(s.batch.id, who, day, hour, outcome)
	s.used += size
	s.batch.note(1, seconds)
	open.add(hash, at)
	return j.entry(at)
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
		s.batch, s.parts = batch{}, nil
		s.mu.Unlock()
	}
	m.closed, m.head = nil, progress{}
	return m.journal.close()
}
