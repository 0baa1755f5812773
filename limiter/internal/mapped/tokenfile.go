package mapped

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"sync/atomic"
	"unsafe"

	"sluice/limiter/internal/rule"
)

// The token file is a mapped hash table of what this node held after it last spent or lent, for windows of a minute and more. A
// bucket without a record has not been touched for twice the time that it takes to fill. Words are in the machine's order.
//
// Times are nanoseconds on the file's clock. It runs with the monotonic clock, and between two processes by as much as has
// certainly passed. So no step of the wall clock brings a token.
const (
	tokensName  = "limits.tokens"
	tokensMagic = 0x314b4f54_4c554c53
	TokenWays   = 16
	// RecordMargin is how much longer than necessary a record counts: for loans that run, and for the time that a census takes.
	RecordMargin = int64(20e9)
)

type tokenHeader struct {
	magic, boot uint64
	inc         uint64 // of the last process; another version may have run since, and recorded nothing
	Since       int64  // nothing is known of earlier spending
	// The file's clock, Unix milliseconds and the machine's uptime at one moment.
	clock, wall, uptime atomic.Int64
	Lent                atomic.Int64 // when the last loan of any token bucket is over
	Used                atomic.Bool  // there are records: an unused table is never paged in
}

// tokenSet belongs to one shard.
type tokenSet struct {
	tags     [TokenWays]atomic.Uint64 // hashes of the buckets' names
	ways     [TokenWays]TokenRecord
	Overflow TokenRecord // stands for all buckets that found no way, as if they were empty
}

// TokenRecord's content is 0 while its other fields change, so a process may die between any two stores.
type TokenRecord struct {
	Content      atomic.Int64 // grains
	At, Fill     atomic.Int64 // fill is how long the empty bucket takes to be full; 0 in an unused record
	Limit, Burst atomic.Int64
	Roster       atomic.Int64 // phases.first
}

// Within reports whether the record is younger than so many times its fill.
func (r *TokenRecord) Within(fills, clock int64) bool {
	fill := r.Fill.Load()
	return fill > 0 && clock-r.At.Load() < fills*fill+RecordMargin
}

type TokenFile struct {
	*tokenHeader
	Sets  []tokenSet // a power of two, at least ShardCount
	Words []uint64
	Ahead int64 // the file's clock less the monotonic clock
	// Continued means that the previous process has recorded everything.
	Continued bool
	Unmap     func() error
}

const tokenSetWords = int(unsafe.Sizeof(tokenSet{}) / 8)

// TokenWords is the size of a file with room for twice the buckets of one policy.
func TokenWords(maxBuckets int) int {
	sets := min(max(2*maxBuckets/rule.ClassShare/TokenWays, rule.ShardCount), MaxSummarySlots)
	return HeaderWords + tokenSetWords<<bits.Len(uint(sets-1))
}

// TokenStart describes a start to the token file.
type TokenStart struct {
	rule.Instant
	Uptime            int64  // 0 if it is not known
	Boot, Before, Inc uint64 // before is the previous incarnation
	First             bool   // the node has never acted
}

// OpenTokens continues the file in words. It returns nil if the file proves nothing.
func OpenTokens(words []uint64, s TokenStart) *TokenFile {
	f := tokensIn(words)
	if f == nil || f.magic != tokensMagic || f.boot != s.Boot || f.inc != s.Before {
		return nil
	}
	passed := s.Uptime // at least, if the machine has restarted
	if was := f.uptime.Load(); was <= passed {
		passed -= was
	}
	clock := f.clock.Load() + max(min(passed/1e6, s.Millis-f.wall.Load()), 0)*1e6
	clock = max(clock, f.Lent.Load()-rule.LeaseNanos-rule.GraceNanos)
	in := func(v, most int64) bool { return v >= 0 && v <= most }
	valid := in(clock, rule.MaxRefill) && f.Since >= -rule.Forever && f.Since <= clock && in(f.Lent.Load(), rule.MaxRefill)
	for i := 0; i < len(f.Sets) && f.Used.Load(); i++ {
		f.Sets[i].Each(func(_ uint64, r *TokenRecord) {
			clock = max(clock, r.At.Load())
			valid = valid && in(r.At.Load(), rule.MaxRefill) && in(r.Fill.Load(), rule.MaxRefill) && in(r.Content.Load(), rule.MaxLimit*rule.Unit) &&
				in(r.Limit.Load(), rule.MaxLimit) && in(r.Burst.Load(), rule.MaxLimit)
		})
	}
	if !valid {
		return nil
	}
	f.Ahead, f.inc, f.Continued = clock-s.Mono, s.Inc, true
	f.Stamp(s.Instant, s.Uptime)
	return f
}

// NewTokens formats words, which are all zero.
func NewTokens(words []uint64, s TokenStart) *TokenFile {
	f := tokensIn(words)
	f.boot, f.inc, f.Ahead = s.Boot, s.Inc, -s.Mono
	if s.First {
		f.Since = -rule.Forever
	} else {
		f.Lent.Store(rule.LeaseNanos + rule.GraceNanos)
	}
	f.Stamp(s.Instant, s.Uptime)
	f.magic = tokensMagic
	return f
}

func tokensIn(words []uint64) *TokenFile {
	n := (len(words) - HeaderWords) / tokenSetWords
	if n < rule.ShardCount || n > MaxSummarySlots || n&(n-1) != 0 {
		return nil
	}
	return &TokenFile{
		tokenHeader: (*tokenHeader)(unsafe.Pointer(&words[0])), Words: words,
		Sets: unsafe.Slice((*tokenSet)(unsafe.Pointer(&words[HeaderWords])), n),
	}
}

// Stamp ties the file's clock to the others. The file's comes last, so that half a stamp makes it slow.
func (f *TokenFile) Stamp(t rule.Instant, uptime int64) {
	f.wall.Store(t.Millis)
	f.uptime.Store(uptime)
	f.clock.Store(t.Mono + f.Ahead)
}

// Each visits the records. The tag of rest is 0.
func (s *tokenSet) Each(visit func(tag uint64, r *TokenRecord)) {
	for i := range s.ways {
		if tag := s.tags[i].Load(); tag != 0 {
			visit(tag, &s.ways[i])
		}
	}
	visit(0, &s.Overflow)
}

// TokenTag is the same on every node, and never 0. Its low bits are the shard.
func TokenTag(id *rule.BucketID) uint64 {
	return rule.Mix64(rule.LowHash(id)^rule.Mix64(binary.LittleEndian.Uint64(id[:])))&^(rule.ShardCount-1) | uint64(rule.ShardOf(id)) | 1<<63
}

// Find returns the bucket's set, and its record or nil.
func (f *TokenFile) Find(tag uint64) (*tokenSet, *TokenRecord) {
	s := &f.Sets[tag&uint64(len(f.Sets)-1)]
	for i := range s.tags {
		if s.tags[i].Load() == tag {
			return s, &s.ways[i]
		}
	}
	return s, nil
}

// Claim returns the bucket's record, or the set's rest if all ways are in use.
func (f *TokenFile) Claim(tag uint64, clock int64) (r *TokenRecord, own bool) {
	s, r := f.Find(tag)
	if r != nil {
		return r, true
	}
	if !f.Used.Load() {
		f.Used.Store(true)
	}
	for i := range s.ways {
		if r := &s.ways[i]; !r.Within(2, clock) {
			s.tags[i].Store(tag)
			return r, true
		}
	}
	return &s.Overflow, false
}

// Put avoids the cost of a store that changes nothing.
func Put(word *atomic.Int64, v int64) {
	if word.Load() != v {
		word.Store(v)
	}
}

// LoadTokens opens or makes the token file in dir. A file that proves something keeps its size.
func LoadTokens(dir string, maxBuckets int, s TokenStart) (*TokenFile, error) {
	path := filepath.Join(dir, tokensName)
	words, unmap, err := Map(path, -1)
	if err == nil {
		if f := OpenTokens(words, s); f != nil {
			f.Unmap = unmap
			return f, nil
		}
		err = errors.Join(unmap(), os.Remove(path))
	}
	if err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("open token file: %w", err)
	}
	if words, unmap, err = Map(path, 8*int64(TokenWords(maxBuckets))); err != nil {
		return nil, fmt.Errorf("make token file: %w", err)
	}
	f := NewTokens(words, s)
	f.Unmap = unmap
	return f, nil
}

const MaxSummarySlots = 1 << 20
