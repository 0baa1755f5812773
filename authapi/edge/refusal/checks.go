package refusal

import (
	"hash/maphash"
	"math/rand/v2"
	"net/http"
)

// A check is a question about a key that the caller has chosen: in the check API, in Gubernator's API, or in a descriptor of Envoy.
// One caller can invent any number of keys, so checks do not share the slots of requests.
const checkSlots = 1024

const checkCode = "rate_limit_exceeded"

// MaxKeys is how many keys a check can be found by. A descriptor has one for each entry.
const MaxKeys = 4

// Key stands for the key of a check. The key itself is not kept, because it may be a secret of the caller's client.
type Key uint64

// KeyOf returns the Key for a text.
func (m *Memory) KeyOf(text string) Key { return Key(maphash.String(m.seed, text)) }

// KeyOfBytes is KeyOf for bytes.
func (m *Memory) KeyOfBytes(text []byte) Key { return Key(maphash.Bytes(m.seed, text)) }

// AddCheck remembers that n.Policy has refused a check. It sets the status and the code: the call itself has succeeded.
func (m *Memory) AddCheck(n *Note, keys [MaxKeys]Key) {
	n.Status, n.Code, n.keys, n.serial = http.StatusOK, checkCode, keys, rand.Uint64()
	put(&m.rings[requestRings+bucketSlot(&n.Bucket)%checkSlots], clientNotes, n)
}

// IsCheck reports whether a check was refused, and not the request that carried it.
func (r *Refusal) IsCheck() bool { return r.Code == checkCode && r.Status == http.StatusOK }
