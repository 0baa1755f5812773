// Package meter counts each credential's requests on one node, and keeps the counts until the cluster has them.
//
// Start with [Meter.Record] and [Meter.Send]. [Meter.Recent] tells who is busy now. A key's entry also holds its last use, and
// [Meter.Unsent] tells readers of keys what the cluster does not have yet.
//
// # Nothing is lost, and nothing counts twice
//
// A request is counted in a mapped file, the journal, before its response is sent. An admitted check is counted just after that,
// because its caller repeats it if no response comes. The kernel keeps that memory if the process is killed.
// [Meter.Sync] limits how much is lost in a power loss.
//
// Send closes the open batch and proposes its rows in sorted order. It frees the batch's pages only after that. A process that
// finds pages in the journal sends them under the run and batch that they name. The state knows how far each run has come
// (state.AddUsage), so it does not matter what was sent before. Each process counts under a new run: after a power loss it could
// not know which batch numbers were used.
//
// Counts that do not match their checksums are never sent. [Meter.SendGaps] reports their loss.
//
// # Bounds
//
// The journal grows to [MaxJournal]. If it is full, or the disk is, requests continue and [Meter.SendGaps] reports the loss. A batch
// has one entry for each credential, route, tag and hour, of 144 bytes without these strings and an owner. A cost above 1 takes
// another entry, and so does each policy. A response without a final cost takes one more, and one for each policy that it concerns.
// The index takes 11 to 22 bytes per entry, and sending it 16.
package meter

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"sluice/limiter/base/durable"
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

// If the journal has CrowdedJournal bytes, a tenant with more than fairShare bytes in the open batch gets no new entries.
// Its requests are summed up under state.UsageOther. So one tenant cannot fill the journal for the others.
const (
	CrowdedJournal = MaxJournal / 4 * 3
	fairShare      = 1 << 20
)

// Meter counts requests. It is safe for concurrent use. Lock order: sending -> a shard -> the journal.
type Meter struct {
	journal *journal
	seed    maphash.Seed
	shards  [shards]shard
	lost    atomic.Uint64
	damaged atomic.Uint64
	status  status
	zone    Zone
	shares  [4096]atomic.Int64 // bytes in the open batch, by the hash of their organization
	drafts  atomic.Uint64      // how many were made

	sending sync.Mutex // guards what follows
	open    batchID
	closed  []batch  // oldest first
	head    progress // of closed[0]
}

type shard struct {
	mu   sync.Mutex                      // guards what follows
	tail                                 // of the shard's pages in the open batch
	name [state.MaxLabeledUsageName]byte // a buffer
	// parts has an element for each batch in the journal. The open batch is the last. It is nil once the meter is closed.
	parts   []part
	recent  [recentSets]recentSet
	running map[int64]int // the number of drafts, by the end of their cell
}

// part finds a shard's entries in one batch. It leaves out entries that an older version wrote.
type part struct {
	id    batchID
	index index
}

// Open returns a meter whose journal lies in dir, with the counts that earlier processes have left there. If dir is "", the
// journal is only in memory. boot identifies the machine's present boot; if it is "", every crash counts as a power cut. The
// caller must keep other processes away from dir.
func Open(dir, boot string, now time.Time) (*Meter, error) {
	j, err := openJournal(dir)
	if err != nil {
		return nil, fmt.Errorf("open the journal of usage: %w", err)
	}
	m := newMeter(j, now)
	if dir == "" {
		return m, nil
	}
	powerLoss, err := m.status.open(dir, boot, now)
	if powerLoss {
		m.dropDrafts()
	}
	if err == nil {
		m.dropDamagedPages(now)
		for _, b := range m.closed {
			m.dropDamaged(b, now, powerLoss)
		}
		err = errors.Join(m.Sync(now), durable.Sync(dir))
	}
	if err != nil {
		return nil, fmt.Errorf("open the status of usage: %w", errors.Join(err, m.status.close(false), j.close()))
	}
	return m, nil
}

// dropDrafts forgets the drafts of earlier processes. After a power cut, a draft may be one whose request was counted later.
func (m *Meter) dropDrafts() {
	var kept []batch
	for _, b := range m.closed {
		if b.id.number >= firstDraft {
			m.release(b)
		} else {
			kept = append(kept, b)
		}
	}
	m.closed = kept
}

// Configure tells the meter where hours begin. Call it before the first request.
func (m *Meter) Configure(zone Zone) { m.zone = zone }

func newMeter(j *journal, now time.Time) *Meter {
	m := &Meter{journal: j, seed: maphash.MakeSeed(), closed: j.batches(), open: batchID{uint64(now.Unix()), rand.Uint64(), 1}}
	for i := range m.shards {
		s := &m.shards[i]
		for _, b := range m.closed {
			s.parts = append(s.parts, part{id: b.id})
		}
		s.batch.id = m.open
		s.parts = append(s.parts, part{id: m.open})
	}
	for n, b := range m.closed { // so that Unsent and Send find the uses that earlier processes have left
		j.eachEntry(b, func(at uint32, e entry) {
			if e.hasUses() && e.uses().count().Load() > 0 {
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

// Reserve extends the journal if few pages are free, so that requests need not. Call it about once a second.
func (m *Meter) Reserve() error { return m.journal.reserve() }

// Sync writes what was counted before now to the disk.
func (m *Meter) Sync(now time.Time) error {
	if err := m.journal.sync(); err != nil {
		return err
	}
	return m.status.synced(now)
}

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
		s.batch = batch{}
		s.parts = nil
		s.mu.Unlock()
	}
	m.closed = nil
	m.head = progress{}
	err := m.journal.close()
	return errors.Join(err, m.status.close(err == nil))
}
