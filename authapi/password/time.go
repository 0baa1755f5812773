package password

import (
	"context"
	"fmt"
	"math/bits"
	"runtime"
	"strings"
	"time"

	"sluice/authapi/base/tick"
)

// The time of a failed sign-in must not show whether the account exists or where its hash comes from. So every failure does as
// much work of each kind as the slowest stored hash of that kind. Work is made equal rather than time, because time varies with
// the load.

// hashWork is the work of checking a password.

// hashWork is what checking a password takes.
type hashWork struct {
	argon2 int64 // KiB written, by each core that takes part
	memory uint32
	bcrypt int                 // cost: 2 to the power of it rounds; 0: none
	pbkdf2 [len(digests)]int64 // iterations
	scrypt int64               // passes over a block of 128 bytes
	blocks int64               // that scrypt holds at a time
}

// workOf returns the work of a hash. A damaged one takes none.
func workOf(encoded string) hashWork {
	if strings.HasPrefix(encoded, oneTimePrefix) {
		_, encoded, _ = strings.Cut(encoded[len(oneTimePrefix):], ":")
	}
	h, err := readHash(encoded)
	if err != nil {
		return hashWork{}
	}
	return h.work()
}

func (h hashParams) work() hashWork {
	cores := max(min(int(h.parallelism), runtime.GOMAXPROCS(0)), 1)
	return hashWork{argon2: int64(h.memoryKiB) * int64(h.iterations) / int64(cores), memory: h.memoryKiB}
}

// most returns the greater work of each kind.
func (w hashWork) most(other hashWork) hashWork {
	if other.argon2 > w.argon2 {
		w.argon2, w.memory = other.argon2, other.memory
	}
	if other.scrypt > w.scrypt {
		w.scrypt, w.blocks = other.scrypt, other.blocks
	}
	w.bcrypt = max(w.bcrypt, other.bcrypt)
	for i := range w.pbkdf2 {
		w.pbkdf2[i] = max(w.pbkdf2[i], other.pbkdf2[i])
	}
	return w
}

// Learn raises the work of failed checks to cover a stored hash.
func (p *Hasher) Learn(encoded string) {
	work := workOf(encoded)
	for {
		old := p.slowest.Load()
		next := old.most(work)
		if next == *old || p.slowest.CompareAndSwap(old, &next) {
			return
		}
	}
}

// even does the rest of a failure's work, beyond done. The caller holds a slot.
func (p *Hasher) even(done hashWork, password string) {
	p.failed.Store(true)
	all := *p.slowest.Load()
	// Passes over the memory of the slowest hash, and one over what is left. Less than a sixteenth does not show in the timing.
	for left := all.argon2 - done.argon2; left > all.argon2/16; {
		memory, passes := int64(all.memory), left/int64(all.memory)
		if passes == 0 {
			memory, passes = max(left, 8), 1
		}
		p.derive(hashParams{memoryKiB: uint32(memory), iterations: uint32(passes), parallelism: 1}, password, p.dummy.salt, hashLen)
		left -= memory * passes
	}
	for digest, rounds := range all.pbkdf2 {
		if left := rounds - done.pbkdf2[digest]; left > rounds/16 {
			_, _ = p.pbkdf2(digest, uint32(left), p.dummy.salt, password) // only the work matters
		}
	}
	const block = 8 // r
	for left := all.scrypt - done.scrypt; left > all.scrypt/16 && left >= 2*block; {
		n := int64(1) << (bits.Len64(uint64(max(min(left, all.blocks)/block, 2))) - 1)
		passes := min(left/(n*block), 1<<7)
		_, _ = p.scrypt(uint32(n), block, uint8(passes), p.dummy.salt, password, hashLen) // only the work matters
		left -= n * block * passes
	}
	// Cost n, and again n, n+1, … up to below m, are together as many rounds as cost m.
	from := done.bcrypt
	if from == 0 && all.bcrypt > 0 {
		p.dummyBcrypt(all.bcrypt, password)
		return
	}
	for cost := from; cost < all.bcrypt; cost++ {
		p.dummyBcrypt(cost, password)
	}
}

func (p *Hasher) dummyBcrypt(cost int, password string) {
	_, _ = p.checkBcrypt(fmt.Sprintf("$2b$%02d$%s", cost, strings.Repeat(".", 53)), password) // only the work matters
}

const (
	// surveyPage is how many accounts are read at once, and surveyPause the pause after each page.
	surveyPage  = 500
	surveyPause = 5 * time.Millisecond
	// surveyRest is the least pause between surveys, as a multiple of the last survey's duration.
	surveyRest = 100
)

// Survey scans all accounts for the most expensive hashes, until ctx ends. It scans at the start and again after failed checks,
// because other nodes import and renew hashes too. Scanning takes at most a hundredth of the time.
func (p *Hasher) Survey(ctx context.Context) {
	for {
		began := time.Now()
		if err := p.surveyOnce(ctx); err != nil {
			p.log.Warn("the hashes of passwords could not be looked at", "error", err)
		}
		for next := time.Now().Add(surveyRest * time.Since(began)); ; {
			if !tick.Wait(ctx, time.Second) {
				return
			}
			if time.Now().After(next) && p.failed.Swap(false) {
				break
			}
		}
	}
}

func (p *Hasher) surveyOnce(ctx context.Context) error {
	found := p.params.work()
	for after := ""; ctx.Err() == nil; {
		users, err := p.state.Users(after, surveyPage)
		if err != nil {
			return err
		}
		for i := range users {
			found = found.most(workOf(users[i].PasswordHash))
			after = users[i].ID
		}
		if len(users) < surveyPage {
			p.slowest.Store(&found)
			return nil
		}
		tick.Pause(ctx, surveyPause)
	}
	return nil
}
