package limiter

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"sync/atomic"
	"unsafe"
)

// The token file is a mapped hash table of what this node held after it last spent or lent, for windows of a minute and more. A
// bucket without a record has not been touched for twice the time that it takes to fill. Words are in the machine's order.
//
// Times are nanoseconds on the file's clock. It runs with the monotonic clock, and between two processes by as much as has
// certainly passed. So no step of the wall clock brings a token.
const (
	tokensName  = "limits.tokens"
	tokensMagic = 0x314b4f54_4c554c53
	tokenWays   = 16
	// recordMargin is how much longer than necessary a record counts: for loans that run, and for the time that a census takes.
	recordMargin = int64(20e9)
)

type tokenHeader struct {
	magic, boot uint64
	inc         uint64 // of the last process; another version may have run since, and recorded nothing
	since       int64  // nothing is known of earlier spending
	// The file's clock, Unix milliseconds and the machine's uptime at one moment.
	clock, wall, uptime atomic.Int64
	lent                atomic.Int64 // when the last loan of any token bucket is over
	used                atomic.Bool  // there are records: an unused table is never paged in
}

// tokenSet belongs to one shard.
type tokenSet struct {
	tags [tokenWays]atomic.Uint64 // hashes of the buckets' names
	ways [tokenWays]tokenRecord
	rest tokenRecord // stands for all buckets that found no way, as if they were empty
}

// tokenRecord's content is 0 while its other fields change, so a process may die between any two stores.
type tokenRecord struct {
	content      atomic.Int64 // grains
	at, fill     atomic.Int64 // fill is how long the empty bucket takes to be full; 0 in an unused record
	limit, burst atomic.Int64
	roster       atomic.Int64 // phases.first
}

// within reports whether the record is younger than so many times its fill.
func (r *tokenRecord) within(fills, clock int64) bool {
	fill := r.fill.Load()
	return fill > 0 && clock-r.at.Load() < fills*fill+recordMargin
}

type tokenFile struct {
	*tokenHeader
	sets  []tokenSet // a power of two, at least shardCount
	words []uint64
	ahead int64 // the file's clock less the monotonic clock
	// continued means that the previous process has recorded everything.
	continued bool
	unmap     func() error
}

const tokenSetWords = int(unsafe.Sizeof(tokenSet{}) / 8)

// tokenWords is the size of a file with room for twice the buckets of one policy.
func tokenWords(maxBuckets int) int {
	sets := min(max(2*maxBuckets/classShare/tokenWays, shardCount), maxCensusCells)
	return headerWords + tokenSetWords<<bits.Len(uint(sets-1))
}

// tokenStart describes a start to the token file.
type tokenStart struct {
	instant
	uptime            int64  // 0 if it is not known
	boot, before, inc uint64 // before is the previous incarnation
	first             bool   // the node has never acted
}

// openTokens continues the file in words. It returns nil if the file proves nothing.
func openTokens(words []uint64, s tokenStart) *tokenFile {
	f := tokensIn(words)
	if f == nil || f.magic != tokensMagic || f.boot != s.boot || f.inc != s.before {
		return nil
	}
	passed := s.uptime // at least, if the machine has restarted
	if was := f.uptime.Load(); was <= passed {
		passed -= was
	}
	clock := f.clock.Load() + max(min(passed/1e6, s.ms-f.wall.Load()), 0)*1e6
	clock = max(clock, f.lent.Load()-leaseNanos-graceNanos)
	in := func(v, most int64) bool { return v >= 0 && v <= most }
	valid := in(clock, maxRefill) && f.since >= -forever && f.since <= clock && in(f.lent.Load(), maxRefill)
	for i := 0; i < len(f.sets) && f.used.Load(); i++ {
		f.sets[i].each(func(_ uint64, r *tokenRecord) {
			clock = max(clock, r.at.Load())
			valid = valid && in(r.at.Load(), maxRefill) && in(r.fill.Load(), maxRefill) && in(r.content.Load(), maxLimit*grains) &&
				in(r.limit.Load(), maxLimit) && in(r.burst.Load(), maxLimit)
		})
	}
	if !valid {
		return nil
	}
	f.ahead, f.inc, f.continued = clock-s.mono, s.inc, true
	f.stamp(s.instant, s.uptime)
	return f
}

// newTokens formats words, which are all zero.
func newTokens(words []uint64, s tokenStart) *tokenFile {
	f := tokensIn(words)
	f.boot, f.inc, f.ahead = s.boot, s.inc, -s.mono
	if s.first {
		f.since = -forever
	} else {
		f.lent.Store(leaseNanos + graceNanos)
	}
	f.stamp(s.instant, s.uptime)
	f.magic = tokensMagic
	return f
}

func tokensIn(words []uint64) *tokenFile {
	n := (len(words) - headerWords) / tokenSetWords
	if n < shardCount || n > maxCensusCells || n&(n-1) != 0 {
		return nil
	}
	return &tokenFile{
		tokenHeader: (*tokenHeader)(unsafe.Pointer(&words[0])), words: words,
		sets: unsafe.Slice((*tokenSet)(unsafe.Pointer(&words[headerWords])), n),
	}
}

// stamp ties the file's clock to the others. The file's comes last, so that half a stamp makes it slow.
func (f *tokenFile) stamp(t instant, uptime int64) {
	f.wall.Store(t.ms)
	f.uptime.Store(uptime)
	f.clock.Store(t.mono + f.ahead)
}

// each visits the records. The tag of rest is 0.
func (s *tokenSet) each(visit func(tag uint64, r *tokenRecord)) {
	for i := range s.ways {
		if tag := s.tags[i].Load(); tag != 0 {
			visit(tag, &s.ways[i])
		}
	}
	visit(0, &s.rest)
}

// tokenTag is the same on every node, and never 0. Its low bits are the shard.
func tokenTag(id *BucketID) uint64 {
	return mix64(id.low()^mix64(binary.LittleEndian.Uint64(id[:])))&^(shardCount-1) | uint64(shardOf(id)) | 1<<63
}

// find returns the bucket's set, and its record or nil.
func (f *tokenFile) find(tag uint64) (*tokenSet, *tokenRecord) {
	s := &f.sets[tag&uint64(len(f.sets)-1)]
	for i := range s.tags {
		if s.tags[i].Load() == tag {
			return s, &s.ways[i]
		}
	}
	return s, nil
}

// claim returns the bucket's record, or the set's rest if all ways are in use.
func (f *tokenFile) claim(tag uint64, clock int64) (r *tokenRecord, own bool) {
	s, r := f.find(tag)
	if r != nil {
		return r, true
	}
	if !f.used.Load() {
		f.used.Store(true)
	}
	for i := range s.ways {
		if r := &s.ways[i]; !r.within(2, clock) {
			s.tags[i].Store(tag)
			return r, true
		}
	}
	return &s.rest, false
}

// put avoids the cost of a store that changes nothing.
func put(word *atomic.Int64, v int64) {
	if word.Load() != v {
		word.Store(v)
	}
}

// recordsTokens reports whether b has a record when it is in use.
func (l *tokenBuckets) recordsTokens(b *bucket) bool {
	return l.tokenFile != nil && int64(b.span) >= recordedMillis
}

// recordTokens notes what b holds, before a client or a peer hears of the change. If b is an overflow cell, the bucket id
// counts as empty.
func (l *tokenBuckets) recordTokens(b *bucket, id *BucketID) {
	if !l.recordsTokens(b) || l.off&recordSpentTokens != 0 {
		return
	}
	tk := b.tok
	clock := tk.at + l.tokenFile.ahead
	r, own := l.tokenFile.claim(tokenTag(id), clock)
	fill := min(max(tk.refill(b.span.nanos(), 1), tk.due-tk.at), maxRefill)
	if r.within(2, clock) {
		fill = max(fill, r.fill.Load()-max(clock-r.at.Load(), 0))
	}
	put(&r.content, 0)
	put(&r.at, max(clock, r.at.Load()))
	put(&r.fill, fill)
	put(&r.limit, tk.limit)
	put(&r.burst, tk.burst)
	put(&r.roster, int64(l.phases.Load().first))
	if own && !b.cell {
		put(&r.content, max(tk.content-tk.borrowed(), 0))
	}
}

// recordLoan notes that b has lent until end.
func (l *tokenBuckets) recordLoan(b *bucket, end int64) {
	if l.tokenFile == nil || l.off&recordLentTokens != 0 {
		return
	}
	l.recordTokens(b, &b.id)
	for end += l.tokenFile.ahead; ; {
		if was := l.tokenFile.lent.Load(); was >= end || l.tokenFile.lent.CompareAndSwap(was, end) {
			return
		}
	}
}

// loadTokens opens or makes the token file in dir. A file that proves something keeps its size.
func loadTokens(dir string, maxBuckets int, s tokenStart) (*tokenFile, error) {
	path := filepath.Join(dir, tokensName)
	words, unmap, err := mapFile(path, -1)
	if err == nil {
		if f := openTokens(words, s); f != nil {
			f.unmap = unmap
			return f, nil
		}
		err = errors.Join(unmap(), os.Remove(path))
	}
	if err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("open token file: %w", err)
	}
	if words, unmap, err = mapFile(path, 8*int64(tokenWords(maxBuckets))); err != nil {
		return nil, fmt.Errorf("make token file: %w", err)
	}
	f := newTokens(words, s)
	f.unmap = unmap
	return f, nil
}
