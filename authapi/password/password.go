// Package password hashes passwords and refuses weak ones.
//
// Start with [New], [Hasher.Hash] and [Hasher.Check]. [Problem] says why a new password is refused.
//
// New hashes are argon2id with at least 19 MiB and two passes, stored as PHC strings. Only a fixed number run at a time, and only
// a fixed number of requests wait. Without these limits, a flood of sign-ins would use up the node's memory. A [HashWorker]
// also keeps them from slowing other requests. Each hash is checked with its own costs, so new settings apply when a password
// next changes.
//
// A failed check does as much work as the most expensive stored hashes take, which [Hasher.Survey] finds. Otherwise the time of
// a response would show whether an account exists.
//
// Passwords are hashed in their normal form ([Normalize]). Older and imported hashes are of the password as it was sent, so a
// check tries both forms if they differ. That doubles the work of a failure for every account alike.
//
// [Hasher.ImportedHash] converts the hashes of other systems and caps their cost. Callers replace them after a successful
// sign-in ([Hasher.Outdated]). Wrapping them in argon2id instead would cost one hash per imported account and keep the foreign
// algorithm in use.
package password

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/argon2"

	"sluice/authapi/base/histogram"
	"sluice/authapi/base/memory"
	"sluice/authapi/base/queue"
	"sluice/raftfsm/state"
)

// hashParams are argon2id's costs (RFC 9106).
type hashParams struct {
	memoryKiB   uint32
	iterations  uint32
	parallelism uint8
}

// The lowest cost of new hashes, whatever the settings say. It is also the default.
const (
	MinMemoryKiB   = 19456
	MinIterations  = 2
	MinParallelism = 1
)

var hashFloor = hashParams{memoryKiB: MinMemoryKiB, iterations: MinIterations, parallelism: MinParallelism}

// State is the part of the replicated state that hashing depends on.
type State interface {
	// Users returns up to limit users whose ids come after the given one.
	Users(after string, limit int) ([]state.User, error)
}

// Config is what New needs.
type Config struct {
	Argon2 Argon2Config
	// Floor is the lowest cost that is accepted. The zero value means 19 MiB and two passes; anything less is unsafe for real
	// passwords.
	Floor  Argon2Config
	Worker HashWorker   // nil: this process hashes
	State  State        // only Survey needs it; nil: all nodes run this version
	Logger *slog.Logger // only Survey needs it
}

const (
	hashSaltLen = 16
	hashLen     = 32
	// queuePerWorker is how many requests may wait for each worker if the configuration does not say. One worker has
	// room for all the sign-ins that the default limit allows an address at once.
	queuePerWorker = 128
)

// Hasher hashes and checks passwords. At most as many hashes run at once as there are workers, and only so many
// requests wait for a turn: each hash takes some 20 MiB and 50 ms of a core. Safe for concurrent use.
type Hasher struct {
	state   State
	log     *slog.Logger
	params  hashParams
	floor   hashParams
	slots   chan struct{} // a value in it is a running hash
	waiting atomic.Int64
	queue   int64
	// rejected counts requests that found the queue full or timed out. waits times the wait for a slot, hashes the work in it.
	rejected      atomic.Uint64
	waits, hashes *histogram.Histogram
	// elsewhere hashes in another process. If it is nil or fails, this process hashes.
	elsewhere HashWorker
	// dummy is the hash that stands in for accounts that have none.
	dummy phc
	// slowest is the work that every failure takes; failed is set by each, for the next survey.
	slowest atomic.Pointer[hashWork]
	failed  atomic.Bool
}

// HashWorker computes password hashes apart from the process that serves requests. After an error, the caller computes the hash
// itself. It must be safe for concurrent use. hashworker.Process implements it.
type HashWorker interface {
	// Argon2id is argon2.IDKey.
	Argon2id(password, salt []byte, iterations, memoryKiB uint32, parallelism, length uint8) ([]byte, error)
	// Bcrypt reports whether a well-formed bcrypt hash was made of password.
	Bcrypt(hash, password []byte) (bool, error)
	// PBKDF2 is crypto/pbkdf2.Key with SHA-1, SHA-256 or SHA-512: digest is the size of its hash, which is the length of the
	// key too.
	PBKDF2(password, salt []byte, iterations uint32, digest uint8) ([]byte, error)
	// Scrypt is scrypt.Key.
	Scrypt(password, salt []byte, n, r uint32, p, length uint8) ([]byte, error)
}

// HashesAtOnce returns how many hashes a node computes at a time: cfg.Workers, if set. Otherwise it is half the cores or as
// many as fit into an eighth of the available memory, whichever is less, and at least 1.
func HashesAtOnce(cfg Argon2Config) int {
	if cfg.Workers > 0 {
		return cfg.Workers
	}
	each := int64(max(cfg.MemoryKiB, hashFloor.memoryKiB)) << 10
	return int(max(min(int64(runtime.GOMAXPROCS(0)/2), memory.Available()/8/each), 1))
}

// New returns a Hasher. It starts no goroutines; the caller runs [Hasher.Survey].
func New(c Config) *Hasher {
	cfg, floor := c.Argon2, hashFloor
	if c.Floor != (Argon2Config{}) {
		floor = hashParams{c.Floor.MemoryKiB, c.Floor.Iterations, c.Floor.Parallelism}
	}
	workers := HashesAtOnce(cfg)
	queue := cfg.Queue
	if queue <= 0 {
		queue = queuePerWorker * workers
	}
	p := &Hasher{
		params: hashParams{
			memoryKiB:   max(cfg.MemoryKiB, floor.memoryKiB),
			iterations:  max(cfg.Iterations, floor.iterations),
			parallelism: max(cfg.Parallelism, floor.parallelism),
		},
		slots: make(chan struct{}, workers),
		queue: int64(queue),
		waits: histogram.New(histogram.SlowBounds), hashes: histogram.New(histogram.SlowBounds),
		elsewhere: c.Worker,
		floor:     floor,
		state:     c.State,
		log:       c.Logger,
	}
	p.dummy = phc{params: p.params, salt: make([]byte, hashSaltLen), hash: make([]byte, hashLen)}
	rand.Read(p.dummy.salt)
	rand.Read(p.dummy.hash)
	work := p.params.work()
	p.slowest.Store(&work)
	return p
}

// acquire waits for a slot. It returns state.ErrOverloaded if the queue is full or ctx ends first.
func (p *Hasher) acquire(ctx context.Context) error {
	select {
	case p.slots <- struct{}{}:
		p.waits.Observe(0, 0)
		return nil
	default:
	}
	if p.waiting.Add(1) > p.queue {
		p.waiting.Add(-1)
		p.rejected.Add(1)
		return state.ErrOverloaded
	}
	defer p.waiting.Add(-1)
	began := time.Now()
	select {
	case p.slots <- struct{}{}:
		p.waits.Observe(0, time.Since(began))
		return nil
	case <-ctx.Done():
		p.rejected.Add(1)
		return state.ErrOverloaded
	}
}

// release frees a slot that was in use since began.
func (p *Hasher) release(began time.Time) {
	p.hashes.Observe(0, time.Since(began))
	<-p.slots
}

// Hash returns the PHC string of a password. It normalizes the password, unless the cluster has nodes that do not. The only
// error is state.ErrOverloaded.
func (p *Hasher) Hash(ctx context.Context, password string) (string, error) {
	if err := p.acquire(ctx); err != nil {
		return "", err
	}
	defer p.release(time.Now())
	h := phc{params: p.params, salt: make([]byte, hashSaltLen)}
	rand.Read(h.salt)
	h.hash = p.derive(h.params, Normalize(password), h.salt, hashLen)
	return h.String(), nil
}

// Match is what comparing a password with a hash found.
type Match uint8

const (
	// NoMatch means that the password is wrong, or that there is no hash.
	NoMatch Match = iota
	// oldMatch: the hash is of the password as it was sent, and not of its normal form. Other programs and earlier versions made
	// such hashes.
	oldMatch
	goodMatch
)

// Check compares password with the hash encoded. Pass "" if there is no account or it has no password. Every mismatch takes the
// same work, through the same queue. It returns state.ErrOverloaded, or another error if encoded is damaged.
func (p *Hasher) Check(ctx context.Context, encoded, password string) (Match, error) {
	if encoded != "" {
		p.Learn(encoded)
	}
	if err := p.acquire(ctx); err != nil {
		return NoMatch, err
	}
	defer p.release(time.Now())
	normal, found := Normalize(password), goodMatch
	ok, err := p.compare(encoded, normal)
	if !ok && err == nil && normal != password {
		found = oldMatch
		ok, err = p.compare(encoded, password)
	}
	if !ok {
		found = NoMatch
	}
	return found, err
}

// compare is Check for one form of a password. The caller holds a slot.
func (p *Hasher) compare(encoded, password string) (bool, error) {
	var h passwordHash = p.dummy
	if encoded != "" {
		var err error
		if h, err = readHash(encoded); err != nil {
			return false, fmt.Errorf("read password hash: %w", err)
		}
	}
	ok, err := h.matches(p, password)
	if err != nil {
		return false, fmt.Errorf("compare password: %w", err)
	}
	if ok && encoded != "" {
		return true, nil
	}
	p.even(h.work(), password)
	return false, nil
}

// derive computes argon2id, in the other process if there is one. The caller holds a slot.
func (p *Hasher) derive(h hashParams, password string, salt []byte, n int) []byte {
	if p.elsewhere != nil {
		if hash, err := p.elsewhere.Argon2id([]byte(password), salt, h.iterations, h.memoryKiB, h.parallelism, uint8(n)); err == nil {
			return hash
		}
	}
	return argon2.IDKey([]byte(password), salt, h.iterations, h.memoryKiB, h.parallelism, uint32(n))
}

// phc is a hash with all that is needed to check it.
type phc struct {
	params hashParams
	salt   []byte
	hash   []byte
}

var errPHC = errors.New("malformed PHC string")

// String renders the PHC string format (github.com/P-H-C/phc-string-format).
func (h phc) String() string {
	return fmt.Sprintf("$argon2id$v=%d$m=%d,t=%d,p=%d$%s$%s", argon2.Version, h.params.memoryKiB, h.params.iterations, h.params.parallelism,
		base64.RawStdEncoding.EncodeToString(h.salt), base64.RawStdEncoding.EncodeToString(h.hash))
}

// parsePHC reads what String renders, and nothing else. Its bounds keep a damaged record from taking all memory.
func parsePHC(s string) (phc, error) {
	var h phc
	parts := strings.Split(s, "$")
	if len(parts) != 6 || parts[0] != "" || parts[1] != "argon2id" {
		return h, errPHC
	}
	var version int
	if _, err := fmt.Sscanf(parts[2], "v=%d", &version); err != nil || version != argon2.Version {
		return h, errPHC
	}
	if _, err := fmt.Sscanf(parts[3], "m=%d,t=%d,p=%d", &h.params.memoryKiB, &h.params.iterations, &h.params.parallelism); err != nil {
		return h, errPHC
	}
	var err error
	if h.salt, err = base64.RawStdEncoding.Strict().DecodeString(parts[4]); err != nil {
		return h, errPHC
	}
	if h.hash, err = base64.RawStdEncoding.Strict().DecodeString(parts[5]); err != nil {
		return h, errPHC
	}
	switch p := h.params; {
	case p.memoryKiB < 8 || p.memoryKiB > 4<<20, p.iterations < 1 || p.iterations > 64, p.parallelism < 1,
		len(h.salt) < 8 || len(h.salt) > 64, len(h.hash) < 16 || len(h.hash) > 64,
		h.String() != s:
		return phc{}, errPHC
	}
	return h, nil
}

// Argon2Config holds the parameters of new password hashes and of the queue in front of them.
type Argon2Config struct {
	MemoryKiB   uint32 // at least 19456
	Iterations  uint32 // at least 2
	Parallelism uint8  // at least 1
	Workers     int    // hashes at once; 0: see HashesAtOnce
	Queue       int    // requests that may wait; beyond it 503; 0: 128 a worker
}

// Count holds the counters of the queue for hashing passwords.
type Count struct {
	Workers, Running int // hashes at once, at most and now
	Room, Waiting    int // requests that wait for a turn, at most and now
	Rejected         uint64
	// Waits is the time that requests waited for a worker, and Hashes the time that they used it.
	Waits, Hashes histogram.Reading
}

// Count returns the counters, which cover sign-ins, registrations and password changes alike.
func (p *Hasher) Count() Count {
	return Count{
		Workers: cap(p.slots), Running: len(p.slots), Room: int(p.queue), Waiting: int(max(p.waiting.Load(), 0)), Rejected: p.rejected.Load(),
		Waits: p.waits.Read(), Hashes: p.hashes.Read(),
	}
}

// Queue returns the state of the queue in front of the workers.
func (p *Hasher) Queue() queue.Count {
	return queue.Count{Name: "argon2", Length: p.waiting.Load(), Max: p.queue, Rejected: p.rejected.Load()}
}
