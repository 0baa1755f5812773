package mapped

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"sync/atomic"
	"unsafe"

	"sluice/limiter/internal/rule"
)

// The token file is a mapped hash table with a record for each token bucket whose window is a minute or longer. A record says how
// many tokens this node held after it last spent or lent from the bucket. If a bucket has no record, the node has not touched it
// for twice the time that the bucket takes to fill. The file uses the machine's byte order.
//
// Times in the file are nanoseconds on the "file clock". While a process runs, the file clock advances with the monotonic clock.
// From the end of one process to the start of the next, it advances only by the time that has certainly passed. So a jump of the
// wall clock never adds a token.

const (
	tokensName  = "limits.tokens"
	tokensMagic = 0x314b4f54_4c554c53
	// TokenWays is the number of records in one row of the token file's hash table, not counting the shared overflow record.
	TokenWays = 16
	// plentyOfTokenRecords is the number of records beyond which the token file grows more slowly. They take 30 MiB.
	plentyOfTokenRecords = 1 << 19
	// RecordMargin is the extra time, in nanoseconds, for which a record is kept beyond the time that its bucket needs to refill.
	// Leases can end in that time. And after a roster change, the nodes can tell each other when they last spent from each
	// bucket.
	RecordMargin = int64(20e9)
	// MaxSummarySlots limits the size of two hash tables: the rows of the token file, and the slots of a spend summary. In a
	// spend summary, nodes report when they last spent from each token bucket.
	MaxSummarySlots = 1 << 20
)

// tokenHeader is the layout of the start of the token file.
type tokenHeader struct {
	magic uint64
	// boot is a hash of the machine's boot ID, which changes with each reboot. The file is valid only under this ID.
	boot uint64
	// inc identifies the last process that used the file, by its incarnation (a number that rises with each start). If another
	// process has run since without the file, as an older release would, its spending is missing. The file is then invalid.
	inc uint64
	// Since is the time at which recording began, on the file's own clock. The file says nothing about earlier spending.
	Since int64
	// clock is the file's own clock at the last call of Stamp, in nanoseconds. That clock continues across restarts.
	clock atomic.Int64
	// wall is the wall clock at the last call of Stamp, in Unix milliseconds.
	wall atomic.Int64
	// uptime is the machine's uptime at the last call of Stamp, in nanoseconds.
	uptime atomic.Int64
	// Lent is the time by which all leases from this node will have ended, on the file's own clock.
	Lent atomic.Int64
	// Used is true once the file has a record. Until then, readers skip the hash table, so its pages are never loaded into
	// memory.
	Used atomic.Bool
}

// tokenSet is one row of the token file's hash table. All buckets in a row belong to the same shard.
type tokenSet struct {
	tags [TokenWays]atomic.Uint64 // tags[i] is the TokenTag of the bucket that owns ways[i], or 0
	ways [TokenWays]TokenRecord
	// Overflow is the record shared by all buckets that found this row full. It cannot tell those buckets apart, so it always
	// says that no tokens were left.
	Overflow TokenRecord
}

// TokenRecord is the stored state of one token bucket. A writer sets Content to 0 while it changes the other fields. So if the
// process dies between any two stores, the record never shows too many tokens.
type TokenRecord struct {
	Content atomic.Int64 // the tokens that the node held at time At, in milliunits
	At      atomic.Int64 // the time of the last write, on the file's own clock (see TokenFile.Ahead)
	Fill    atomic.Int64 // the nanoseconds that the empty bucket takes to fill; 0 in an unused record
	Limit   atomic.Int64 // the rule's limit at time At, in units
	Burst   atomic.Int64 // the rule's burst at time At, in units
	Roster  atomic.Int64 // the oldest roster in force at time At, as its Raft log index plus 1; 0 means none
}

// Within reports whether the record is in use and was written recently. The parameter fills gives the allowed age, as a multiple
// of the time that the empty bucket takes to fill. If that takes 60 s and fills is 2, the record must be younger than 120 s plus
// RecordMargin. The parameter clock is the current time on the file's own clock.
func (r *TokenRecord) Within(fills, clock int64) bool {
	fill := r.Fill.Load()
	return fill > 0 && clock-r.At.Load() < fills*fill+RecordMargin
}

// TokenFile is the mapped token file, which lets token buckets keep their tokens across a restart.
type TokenFile struct {
	*tokenHeader
	// Sets is the hash table. Its length is a power of two, and at least rule.ShardCount.
	Sets []tokenSet
	// Words is the whole mapped file.
	Words []uint64
	// Ahead is how far the file's own clock is ahead of this process's monotonic clock, in nanoseconds. Unlike the monotonic
	// clock, the file's clock continues across restarts.
	Ahead int64
	// Continued is true if the file was taken over from the previous process, which recorded all its spending in it.
	Continued bool
	// Tenants holds the tenant of each record (see tokenrows.go).
	Tenants Tenants
	// ForgetEvicted switches the safeguard rule.CoverEvictedTokens off. Only tests set it.
	ForgetEvicted bool
	Unmap         func() error
}

const tokenSetWords = int(unsafe.Sizeof(tokenSet{}) / 8)

// TokenWords returns the size of a new token file in 64-bit words. The file gets space for about maxBuckets/2 records. That is
// as many buckets as one tenant can have.
//
// The whole file takes disk space, even if no policy uses token buckets. So a large table gets fewer records for each bucket:
// plentyOfTokenRecords or maxBuckets/8, whichever is more.
func TokenWords(maxBuckets int) int {
	records := min(2*maxBuckets/rule.ClassShare, max(plentyOfTokenRecords, maxBuckets/8))
	sets := min(max(records/TokenWays, rule.ShardCount), MaxSummarySlots)
	return HeaderWords + tokenSetWords<<bits.Len(uint(sets-1))
}

// TokenStart describes the starting process to the functions that open or create the token file.
type TokenStart struct {
	rule.Instant
	Uptime int64  // the nanoseconds since the machine booted; 0 if unknown
	Boot   uint64 // a hash of the boot ID
	Before uint64 // the previous process's incarnation (a number that rises with each start)
	Inc    uint64 // the incarnation of this process
	First  bool   // true if the node has never acted before
}

// OpenTokens takes over the previous process's token file, whose content is in words. It returns nil if the file is damaged,
// carries another boot ID, or was not used by the previous process.
func OpenTokens(words []uint64, s TokenStart) *TokenFile {
	f := tokensIn(words)
	if f == nil || f.magic != tokensMagic || f.boot != s.Boot || f.inc != s.Before {
		return nil
	}
	// Find the time that has passed since the previous process last wrote the clocks. Normally it is the growth of the uptime. If
	// the uptime has fallen, the machine has rebooted, so at least the whole new uptime has passed.
	passed := s.Uptime
	if was := f.uptime.Load(); was <= passed {
		passed -= was
	}
	// Count only the time that the wall clock confirms too. Time that has not passed would refill the buckets.
	passedMillis := max(min(passed/1e6, s.Millis-f.wall.Load()), 0)
	clock := f.clock.Load() + passedMillis*1e6
	// The last lease and the records may be newer than the last Stamp. The file's clock must not fall behind them.
	clock = max(clock, f.Lent.Load()-rule.LeaseNanos-rule.GraceNanos)
	in := func(v, bound int64) bool { return v >= 0 && v <= bound }
	validSince := f.Since >= -rule.Forever && f.Since <= clock
	valid := in(clock, rule.MaxRefill) && validSince && in(f.Lent.Load(), rule.MaxRefill)
	for i := 0; i < len(f.Sets) && f.Used.Load(); i++ {
		f.Sets[i].Each(func(_ uint64, r *TokenRecord) {
			clock = max(clock, r.At.Load())
			valid = valid && in(r.At.Load(), rule.MaxRefill) && in(r.Fill.Load(), rule.MaxRefill) &&
				in(r.Content.Load(), rule.MaxLimit*rule.Unit) &&
				in(r.Limit.Load(), rule.MaxLimit) && in(r.Burst.Load(), rule.MaxLimit)
		})
	}
	if !valid {
		return nil
	}
	f.Ahead = clock - s.Mono
	f.inc = s.Inc
	f.Continued = true
	f.Stamp(s.Instant, s.Uptime)
	return f
}

// NewTokens initializes an empty token file in words, which must be all zero.
func NewTokens(words []uint64, s TokenStart) *TokenFile {
	f := tokensIn(words)
	f.boot = s.Boot
	f.inc = s.Inc
	f.Ahead = -s.Mono // The file's clock starts at 0.
	if s.First {
		f.Since = -rule.Forever
	} else {
		f.Lent.Store(rule.LeaseNanos + rule.GraceNanos) // Peers may still hold leases of the previous process.
	}
	f.Stamp(s.Instant, s.Uptime)
	f.magic = tokensMagic
	return f
}

// tokensIn interprets words as a token file. It returns nil if no token file has this size.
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

// Stamp stores the current readings of the wall clock, the uptime and the file's own clock. The next process computes from them
// how much time has passed. The file's clock is stored last. So after a crash during Stamp, the next process can only
// underestimate that time, and refills too few tokens rather than too many.
func (f *TokenFile) Stamp(t rule.Instant, uptime int64) {
	f.wall.Store(t.Millis)
	f.uptime.Store(uptime)
	f.clock.Store(t.Mono + f.Ahead)
}

// Each calls visit for every assigned record of the row s, with the tag (hash) of its bucket. It then calls visit for the shared
// record s.Overflow, with the tag 0.
func (s *tokenSet) Each(visit func(tag uint64, r *TokenRecord)) {
	for i := range s.ways {
		if tag := s.tags[i].Load(); tag != 0 {
			visit(tag, &s.ways[i])
		}
	}
	visit(0, &s.Overflow)
}

// TokenTag returns the tag of the bucket with the given ID: the hash under which the token file stores the bucket. The tag is the
// same on every node, and never 0. Its low bits are the bucket's shard number.
func TokenTag(id *rule.BucketID) uint64 {
	hash := rule.Mix64(rule.LowHash(id) ^ rule.Mix64(binary.LittleEndian.Uint64(id[:])))
	return hash&^(rule.ShardCount-1) | uint64(rule.ShardOf(id)) | 1<<63
}

// Find returns the hash table's row and the record for the bucket with the given tag (hash). The record is nil if there is none.
func (f *TokenFile) Find(tag uint64) (*tokenSet, *TokenRecord) {
	s := &f.Sets[tag&uint64(len(f.Sets)-1)]
	for i := range s.tags {
		if s.tags[i].Load() == tag {
			return s, &s.ways[i]
		}
	}
	return s, nil
}

// Put stores v in word. If word already holds v, Put saves the cost of the atomic store.
func Put(word *atomic.Int64, v int64) {
	if word.Load() != v {
		word.Store(v)
	}
}

// LoadTokens opens the token file in dir. If the file is missing or invalid, LoadTokens creates a new one. A valid file keeps its
// size, even if maxBuckets has changed.
func LoadTokens(dir string, maxBuckets int, s TokenStart) (*TokenFile, error) {
	path := filepath.Join(dir, tokensName)
	words, unmap, err := Map(path, -1, math.MaxInt64)
	if err == nil {
		f := OpenTokens(words, s)
		if f != nil {
			return f.withTenants(path, unmap)
		}
		err = errors.Join(unmap(), os.Remove(path))
	}
	if err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("open token file: %w", err)
	}
	words, unmap, err = Map(path, 8*int64(TokenWords(maxBuckets)), math.MaxInt64)
	if err != nil {
		return nil, fmt.Errorf("make token file: %w", err)
	}
	return NewTokens(words, s).withTenants(path, unmap)
}

// withTenants opens the list of tenants of the token file at path, and returns f. The function unmap closes the token file.
func (f *TokenFile) withTenants(path string, unmap func() error) (_ *TokenFile, err error) {
	f.Tenants, err = LoadTenants(path, f.TenantCount(), f.TenantCount(), f.Continued)
	if err != nil {
		return nil, errors.Join(err, unmap())
	}
	f.Unmap = func() error { return errors.Join(unmap(), f.Tenants.Unmap()) }
	return f, nil
}
