package state

import (
	"cmp"
	"slices"
	"strings"
)

// The bits of APIKey.Binds: how a change of a key restricts its descendants. Changes below level 3 restrict nothing.
const (
	BindsScopes uint64 = 1 // the key lost a scope: descendants have only scopes that it has
	BindsEnd    uint64 = 2 // the key got an earlier expiry: descendants expire with it
	BindsLife   uint64 = 4 // the key was revoked together with its descendants
	// BindsSuspension means that the key was revoked together with its descendants, but those with an owner are only disabled. It
	// exists from level 5 on.
	BindsSuspension uint64 = 8
)

// Lineage holds the restrictions that a maker, and the maker's own makers, put on its keys. The zero value restricts nothing.
//
// Restrictions are applied on each read and are not written to the descendants' records: a key may have made a million others,
// and one log entry could not change them all.
type Lineage struct {
	Disabled  bool  // the user at the beginning is disabled; see UserStops
	TooLong   bool  // more than MaxKeyChain keys made each other: the last one is invalid
	RevokedAt int64 // one of the makers was revoked together with what it made; 0: none
	ExpiresAt int64 // the keys end at this time at the latest; 0: no such bound
	Bounded   bool  // the keys have no other scopes than Scopes
	Scopes    []string
	// DisabledBy is the id of the nearest maker key that is switched off; "" for none.
	DisabledBy string
	// Makers has a dependency for each maker, up to the user at the beginning.
	Makers []Dependency
	// UserID is the id of the user at the beginning; "" for none.
	UserID string

	keepSellerKeys bool         // that of the user
	keysRevokedAt  int64        // that of the user
	interruptedAt  int64        // the latest of the makers
	suspensions    []suspension // the nearest last
	terms          *terms       // nil unless the direct maker has an owner
}

// LineageOf follows the chain of makers, starting at the id of a user or a key. The functions user and key look up an id, and
// return nil if it is unknown.
func LineageOf(maker string, user func(id string) *User, key func(id string) *APIKey) Lineage {
	l := Lineage{TooLong: true}
	var chain []*APIKey // the direct maker first
	for range MaxKeyChain {
		var k *APIKey
		if maker != "" {
			l.Makers = append(l.Makers, OnRecord(maker))
		}
		if u := findMaker(maker, user); u != nil {
			l.Disabled, l.keepSellerKeys = u.DisabledAt != 0, u.KeepSellerKeys
			l.UserID, l.keysRevokedAt = strings.Clone(u.ID), u.KeysRevokedAt
		} else if maker != "" {
			k = key(maker)
		}
		if k == nil {
			l.TooLong = false
			break
		}
		chain = append(chain, k)
		maker = k.CreatedBy
	}
	for _, k := range slices.Backward(chain) {
		l = l.through(k)
	}
	return l
}

// UserStops reports whether the user at the beginning is disabled in a way that stops keys in an organization. org may be nil.
func (l *Lineage) UserStops(org *Organization) bool {
	kept := l.keepSellerKeys && org != nil && org.Seller
	return l.Disabled && !kept
}

func findMaker(id string, user func(id string) *User) *User {
	if id == "" {
		return nil
	}
	return user(id)
}

// Bind applies the restrictions to a key's scopes, expiry, revocation, grace period, switch and limit. The key may keep l, which must
// not change afterwards.
func (l *Lineage) Bind(k *APIKey) {
	l.BindTerms(k)
	k.RevokedAt = cmp.Or(k.RevokedAt, l.revocation(k))
	if open := l.suspensionsOf(k); len(open) > 0 {
		if nearest := open[len(open)-1]; k.Owner == "" {
			k.RevokedAt = cmp.Or(k.RevokedAt, nearest.at)
		} else {
			k.DisabledBy = cmp.Or(k.DisabledBy, nearest.keyID)
		}
	}
	k.DisabledBy = cmp.Or(k.DisabledBy, l.DisabledBy)
	if k.RotatedAt <= l.interruptedAt && l.interruptedAt != 0 { // a replaced secret does not return with a maker
		k.EndGrace()
	}
	k.ExpiresAt = Sooner(k.ExpiresAt, l.end(k))
	if l.Bounded && !ScopeCovers(l.Scopes, k.Scopes) {
		k.Scopes = ScopesWithin(k.Scopes, l.scopes(k))
	}
}

// EndGrace ends the grace period of k's previous secret. PreviousUntil still shows that there was one.
func (k *APIKey) EndGrace() { k.PreviousUntil = min(k.PreviousUntil, k.RotatedAt) }

// revocation returns when the makers revoked k, or 0.
func (l *Lineage) revocation(k *APIKey) int64 {
	if k.RevocableFrom != 0 && k.RevocableFrom <= l.keysRevokedAt {
		return l.keysRevokedAt
	}
	return l.RevokedAt
}

// end is when the makers end k, 0 for never: a user may have let it outlive them as they were then.
func (l *Lineage) end(k *APIKey) int64 {
	if k.OwnEnd != 0 && l.ExpiresAt >= k.OwnEnd {
		return 0
	}
	return l.ExpiresAt
}

// scopes are those that k may have, if l is bounded: a user may have given it some that its makers do not have.
func (l *Lineage) scopes(k *APIKey) []string {
	return append(slices.Clip(l.Scopes), strings.Fields(k.OwnScopes)...)
}

// through returns the restrictions on the keys that k made. l holds the restrictions on k.
func (l Lineage) through(k *APIKey) Lineage {
	bound := *k
	l.Bind(&bound)
	next := l
	next.ExpiresAt, next.RevokedAt = l.end(k), l.revocation(k)
	next.interruptedAt = max(l.interruptedAt, k.InterruptedAt)
	if l.Bounded {
		next.Scopes = l.scopes(k)
	}
	if k.Binds&BindsScopes != 0 {
		next.Bounded, next.Scopes = true, bound.Scopes
	}
	if k.Binds&BindsEnd != 0 {
		next.ExpiresAt = bound.ExpiresAt
	}
	if k.Binds&BindsLife != 0 {
		next.RevokedAt = cmp.Or(l.RevokedAt, k.RevokedAt, next.RevokedAt)
	}
	next.terms, next.suspensions = bound.terms(), l.suspensionsOf(k)
	switch suspended, locked := len(next.suspensions) > 0, k.DisabledBy == ByOperator; {
	case k.Binds&BindsSuspension != 0:
		next.suspensions = append(next.suspensions, suspension{k.suspensionID(), k.ID, k.RevokedAt, locked})
	case k.RevokedAt != 0: // a revoked maker could never be enabled again
	case suspended && k.Owner == "": // nor could this one, but an operator's decision must outlast it
		if locked {
			id := k.suspensionID() + next.suspensions[0].round()
			next.suspensions = append(next.suspensions, suspension{id, k.ID, bound.RevokedAt, true})
		}
	case suspended, k.DisabledBy != "":
		next.suspensions, next.DisabledBy = nil, k.ID
	}
	return next
}

// Sooner returns the earlier of two expiry times. 0 means never.
func Sooner(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// Change sets the scopes and the expiry of k, and notes how that restricts k's descendants. A nil argument keeps the previous
// value. maker is the key that made k, after Bind, or nil. If byUser is true, k may get more than its maker has.
func (k *APIKey) Change(scopes *[]string, expiresAt *int64, byUser bool, maker *APIKey) {
	if scopes != nil {
		if !ScopeCovers(*scopes, k.Scopes) {
			k.Binds |= BindsScopes
		}
		own := ScopesWithin(strings.Fields(k.OwnScopes), *scopes)
		if byUser && maker != nil {
			own = slices.DeleteFunc(slices.Clone(*scopes), func(s string) bool { return ScopeAllows(maker.Scopes, s) })
		}
		k.OwnScopes, k.Scopes = strings.Join(own, " "), *scopes
	}
	if expiresAt != nil {
		if *expiresAt != 0 && Sooner(k.ExpiresAt, *expiresAt) != k.ExpiresAt {
			k.Binds |= BindsEnd
		}
		k.OwnEnd = 0
		if byUser && maker != nil && Sooner(maker.ExpiresAt, *expiresAt) != *expiresAt {
			k.OwnEnd = maker.ExpiresAt
		}
		k.ExpiresAt = *expiresAt
	}
}
