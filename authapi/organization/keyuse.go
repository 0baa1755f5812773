package organization

import (
	"context"
	"encoding/binary"
	"hash/maphash"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/raftfsm/state"
)

// Each key's uses are written about once a minute in the whole cluster, by whichever node is first. The other nodes see that
// write in the state and wait. useEvery, useSpread, UseTick and one proposal add up to less than a minute, so last_used_at is
// correct within a minute.
const (
	useEvery   = 58 * time.Second // between two writes of a key
	useSpread  = time.Second      // nodes that find a key due at the same time are spread over this
	useOverdue = 59 * time.Second // a use newer than the recorded one is written after this, whoever wrote last
	// useCounts is how long uses may wait if they only add to the count, because other nodes have written later uses.
	useCounts = 10 * time.Minute
	// UseTick is the interval between calls of [KeyUses.Flush].
	UseTick   = 500 * time.Millisecond
	useForget = 2 * time.Minute // an unused key's entry is dropped; its last write no longer delays the next
	useSweep  = time.Minute
	useBatch  = 400 // keys in a proposal; some 110 bytes each
	// useRound bounds the proposals of a tick. The rest wait for the next tick, even if that takes them past the minute.
	useRound  = 16
	useShards = 64
)

// KeyUses collects the uses of API keys on this node. Noting a key that is in use allocates nothing.
//
// Counts are approximate: a crash loses the pending uses, and a write with an unknown outcome is added again. Package
// meter has the exact counts.
type KeyUses struct {
	state   cluster.State
	cluster *cluster.Client
	clock   cluster.Clock
	log     *slog.Logger

	seed   maphash.Seed
	shards [useShards]useShard

	mu    sync.Mutex // one flush at a time; guards what follows
	held  []*keyUse  // with uses that are not written
	sweep int64      // when to look for entries to drop, Unix milliseconds
}

type useShard struct {
	mu      sync.Mutex
	keys    map[string]*keyUse
	pending []*keyUse // with uses, and not in KeyUses.held yet
}

type keyUse struct {
	id     string
	last   atomic.Int64 // Unix milliseconds
	first  atomic.Int64 // time of the first unwritten use
	count  atomic.Int64 // uses that are not written
	listed atomic.Bool  // in pending or held
	// The address of the last use, or of one at the same moment. Both halves change under mu.
	high, low atomic.Uint64
	mu        sync.Mutex

	// Only Flush uses these. Both are Unix milliseconds.
	look    int64 // when to check the key again
	written int64
}

// NewKeyUses returns an empty record of uses. The caller calls Flush every [UseTick].
func NewKeyUses(view cluster.State, c *cluster.Client, clock cluster.Clock, log *slog.Logger) *KeyUses {
	u := &KeyUses{state: view, cluster: c, clock: clock, log: log, seed: maphash.MakeSeed()}
	for i := range u.shards {
		u.shards[i].keys = map[string]*keyUse{}
	}
	return u
}

// Note records that a key was used from an address.
func (u *KeyUses) Note(key *credential.Entry, from netip.Addr, at time.Time) {
	now := at.UnixMilli()
	k := u.find(key.Principal.KeyID, now)
	k.last.Store(now)
	a := from.As16()
	high, low := binary.BigEndian.Uint64(a[:8]), binary.BigEndian.Uint64(a[8:])
	if (k.high.Load() != high || k.low.Load() != low) && k.mu.TryLock() {
		// Without the lock another use is being noted at this moment, and its address is as good.
		k.high.Store(high)
		k.low.Store(low)
		k.mu.Unlock()
	}
	if k.count.Add(1) == 1 {
		k.first.Store(now)
		if k.listed.CompareAndSwap(false, true) {
			shard := u.shard(k.id)
			shard.mu.Lock()
			shard.pending = append(shard.pending, k)
			shard.mu.Unlock()
		}
	}
}

func (u *KeyUses) shard(id string) *useShard { return &u.shards[maphash.String(u.seed, id)%useShards] }

// find returns a key's entry, which it makes if there is none.
func (u *KeyUses) find(id string, now int64) *keyUse {
	shard := u.shard(id)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	k := shard.keys[id]
	if k == nil {
		id = strings.Clone(id) // a part of the credential's text, which need not live as long
		k = &keyUse{id: id, look: now + u.spread(id, 0)}
		shard.keys[id] = k
	}
	return k
}

// address is that of the last use.
func (k *keyUse) address() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	var a [16]byte
	binary.BigEndian.PutUint64(a[:8], k.high.Load())
	binary.BigEndian.PutUint64(a[8:], k.low.Load())
	return netip.AddrFrom16(a).Unmap().String()
}

// spread returns this node's random delay for a key last written at recorded, in milliseconds below useSpread.
func (u *KeyUses) spread(id string, recorded int64) int64 {
	var h maphash.Hash
	h.SetSeed(u.seed)
	h.WriteString(id)
	maphash.WriteComparable(&h, recorded)
	return int64(h.Sum64() % uint64(useSpread.Milliseconds()))
}

// due returns when a key's uses are to be written, given what the state says of it, in Unix milliseconds.
func (u *KeyUses) due(k *keyUse, usage *state.KeyUsage, now int64) int64 {
	first := k.first.Load()
	if ahead := now + useEvery.Milliseconds(); first > ahead || usage.LastAt > ahead && now-k.written >= useEvery.Milliseconds() {
		return now // a clock was ahead, and the write corrects the record
	}
	recorded := max(k.written, usage.RecordedAt, usage.LastAt)
	if recorded > now+useEvery.Milliseconds() {
		recorded = k.written // by a clock that is far ahead: it must not silence the others
	}
	spread := u.spread(k.id, recorded)
	if k.last.Load() <= usage.LastAt {
		// Later uses are known already. Nodes that have news go first.
		return min(recorded+(useEvery+2*useSpread).Milliseconds()+spread, first+useCounts.Milliseconds())
	}
	return min(max(recorded+useEvery.Milliseconds(), first)+spread, max(first, usage.LastAt)+useOverdue.Milliseconds())
}

// Flush proposes the uses that are due. If all is true, as at a clean stop, it proposes every pending use.
func (u *KeyUses) Flush(ctx context.Context, all bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	now := u.clock().UnixMilli()
	u.collect(now)
	before := u.held
	defer func() { clear(before[min(len(u.held), len(before)):]) }()
	held := before
	u.held = held[:0]
	rounds := useRound
	var look []*keyUse
	for len(held) > 0 {
		k := held[0]
		held = held[1:]
		if k.look > now+2*useEvery.Milliseconds() || k.written > now {
			k.look, k.written = 0, 0 // the clock was ahead
		}
		if k.look <= now || all {
			look = append(look, k)
		} else {
			u.held = append(u.held, k)
		}
		if len(look) < useBatch && len(held) > 0 {
			continue
		}
		if len(look) == 0 {
			return
		}
		// By id, as they lie on the disk.
		slices.SortFunc(look, func(a, b *keyUse) int { return strings.Compare(a.id, b.id) })
		if rounds == 0 && !all || !u.writeKeyUses(ctx, look, now, all) {
			u.held = append(append(u.held, look...), held...)
			return
		}
		rounds--
		look = look[:0]
	}
}

// collect takes over what was noted, and forgets keys that are not used any more.
func (u *KeyUses) collect(now int64) {
	sweep := now >= u.sweep || u.sweep > now+useSweep.Milliseconds()
	if sweep {
		u.sweep = now + useSweep.Milliseconds()
	}
	for i := range u.shards {
		shard := &u.shards[i]
		shard.mu.Lock()
		u.held = append(u.held, shard.pending...)
		clear(shard.pending)
		shard.pending = shard.pending[:0]
		if sweep {
			for id, k := range shard.keys {
				if !k.listed.Load() && now-k.last.Load() > useForget.Milliseconds() {
					delete(shard.keys, id)
				}
			}
		}
		shard.mu.Unlock()
	}
}

// writeKeyUses proposes the keys that are due and keeps the others held. It returns false if the state cannot be read or
// changed now. The caller must then keep the keys.
func (u *KeyUses) writeKeyUses(ctx context.Context, keys []*keyUse, now int64, all bool) (ok bool) {
	ids := make([]string, len(keys))
	for i, k := range keys {
		ids[i] = k.id
	}
	usage, err := u.state.KeyUsage(ids...)
	if err != nil {
		u.log.Debug("uses of keys not recorded yet", "error", err, "keys", len(keys))
		return false
	}
	var due, wait []*keyUse
	uses := make([]state.KeyUses, 0, len(keys))
	for i, k := range keys {
		if at := u.due(k, &usage[i], now); at > now && !all {
			// Not much later, though: another node's write may make it urgent or needless.
			k.look = min(at, now+useEvery.Milliseconds())
			wait = append(wait, k)
			continue
		}
		due = append(due, k)
		n := k.count.Swap(0)
		uses = append(uses, state.KeyUses{KeyID: k.id, At: k.last.Load(), IP: k.address(), Count: n})
	}
	if len(due) > 0 {
		if _, err := u.cluster.Propose(ctx, state.RecordKeyUse{Keys: uses}); err != nil {
			u.log.Debug("uses of keys not recorded yet", "error", err, "keys", len(due))
			for i, k := range due {
				k.count.Add(uses[i].Count)
			}
			return false
		}
	}
	for _, k := range due {
		k.written, k.look = now, now+useEvery.Milliseconds()
		k.listed.Store(false)
		if k.count.Load() > 0 && k.listed.CompareAndSwap(false, true) {
			wait = append(wait, k)
		}
	}
	u.held = append(u.held, wait...)
	return true
}
