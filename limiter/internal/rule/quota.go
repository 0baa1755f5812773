package rule

import (
	"crypto/sha256"
	"encoding/binary"
)

// QuotaID names a quota: a limit that the cluster's log keeps in place of the ledger. Unlike a [BucketID], it depends on no key
// of the cluster, so a backup's quotas are valid in another cluster. It does not depend on the limit either.
//
// The first 8 bytes are a hash of the tenant. The next 12 are a hash of the tenant, the policy and the subject. The last 4 are
// the algorithm and the window. So the quotas of one tenant, and those of one subject, sort next to each other.
type QuotaID [24]byte

// NewQuotaID returns the ID of a subject's quota under a policy. It allocates only for subjects of several hundred bytes.
func NewQuotaID(tenant, policy string, rule Rule, subject []byte) (id QuotaID) {
	var buf [384]byte
	text := append(binary.AppendUvarint(buf[:0], uint64(len(tenant))), tenant...)
	first, _ := Hash128(new([16]byte), text)
	text = append(binary.AppendUvarint(text, uint64(len(policy))), policy...)
	// Clients choose subjects, and there is no secret key. So this hash must resist collisions by itself.
	sum := sha256.Sum256(append(text, subject...))
	binary.BigEndian.PutUint64(id[:], first)
	copy(id[8:20], sum[:])
	binary.BigEndian.PutUint32(id[20:], uint32(rule.Algorithm)<<24|uint32(rule.Window)&(1<<24-1))
	return id
}

// IsZero reports whether id names no quota.
func (id QuotaID) IsZero() bool { return id[20] == 0 }

// Tenant returns the hash of the quota's tenant.
func (id QuotaID) Tenant() uint64 { return binary.BigEndian.Uint64(id[:]) }

// Rule returns the quota's window and algorithm, with the given limit.
func (id QuotaID) Rule(limit int64) Rule {
	return Rule{Limit: limit, Window: int64(binary.BigEndian.Uint32(id[20:]) & (1<<24 - 1)), Algorithm: Algorithm(id[20])}
}

// IsQuota reports whether the log keeps a limit with this rule. That is so for every calendar week, month and year. If byAccount
// is true, it is also so for every other window of more than an hour. byAccount means that the limit counts by key, owner, user or
// organization, and by nothing that strangers can choose, such as an address.
func (r Rule) IsQuota(byAccount bool) bool {
	const hour, day = 3600, 86400
	if r.Algorithm == TokenBucket || r.Window <= hour {
		return false
	}
	c, ok := r.Calendar()
	weekOrLonger := ok && c.Seconds() > 2*day
	return byAccount || weekOrLonger
}

// MayBeQuota reports whether a limit with these windows is a quota if it counts by account.
func (g Grid) MayBeQuota() bool {
	return Rule{Window: g.Span.Window(), Algorithm: FixedWindow}.IsQuota(true)
}
