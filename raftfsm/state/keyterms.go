package state

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// KeyFamilyLevel is the cluster's level from which keys can be suspended, follow their maker's terms, or have ScopeRotateSelf.
const KeyFamilyLevel = Level5

// ScopeRotateSelf lets a key rotate itself, if APIKey.RotatesItself is set too.
const ScopeRotateSelf = "api-keys:rotate-self"

// The bits of APIKey.Inherits: how a key follows its maker, while both have the same owner.
const (
	SharesLimit      uint64 = 1 // the key's requests spend from the maker's limits too
	InheritsLimit    uint64 = 2 // the key has no limit of its own: its record has only a copy of the maker's
	InheritsMetadata uint64 = 4 // the maker's metadata applies in place of the key's copy
)

// KeyLimit is the own limit of one key. Its fields are those of the APIKey.
type KeyLimit struct {
	KeyID, Environment    string
	RateLimit, RateWindow int64
	RateCapped            bool
}

// terms are what a key with an owner passes on to the keys that it makes.
type terms struct {
	owner       string
	metadataID  string
	hasMetadata bool
	first       KeyLimit   // as APIKey.Limits returns them
	narrower    []KeyLimit // shared: never append in place
}

// terms returns what k passes on, or nil if k has no owner. k has been through Lineage.Bind.
func (k *APIKey) terms() *terms {
	if k.Owner == "" {
		return nil
	}
	t := &terms{owner: k.Owner, metadataID: k.MetadataID(), hasMetadata: k.HasMetadata}
	t.first, t.narrower = k.Limits()
	return t
}

// limit returns the limit that the maker shows as its rate_limit.
func (t *terms) limit() KeyLimit {
	if n := len(t.narrower); n > 0 {
		return t.narrower[n-1]
	}
	return t.first
}

// follows returns the terms of k's maker if k follows them in this respect, and otherwise nil.
func (k *APIKey) follows(bit uint64) *terms {
	if k.Inherits&bit == 0 || k.Makers == nil || k.Makers.terms == nil || k.Makers.terms.owner != k.Owner {
		return nil
	}
	return k.Makers.terms
}

// Inherit makes a new key follow its maker, if the maker has an owner. maker has been through Lineage.Bind.
func (k *APIKey) Inherit(maker *APIKey) {
	if maker.Owner == "" {
		return
	}
	k.Inherits, k.Makers = SharesLimit|InheritsMetadata, &Lineage{terms: maker.terms()}
	if k.RateLimit == maker.RateLimit && k.RateWindow == maker.RateWindow {
		k.Inherits |= InheritsLimit
	}
}

// BindTerms is the part of Bind that sets k.Makers, and replaces k's copies of its maker's terms by the present ones.
func (l *Lineage) BindTerms(k *APIKey) {
	if l.ExpiresAt == 0 && !l.Bounded && l.DisabledBy == "" && l.suspensions == nil && l.terms == nil {
		return
	}
	k.Makers = l
	if t := k.follows(InheritsLimit); t != nil {
		limit := t.limit()
		k.RateLimit, k.RateWindow, k.RateCapped = limit.RateLimit, limit.RateWindow, limit.RateLimit > 0 // an operator raises one key, not its copies
	}
	if t := k.follows(InheritsMetadata); t != nil {
		k.HasMetadata = t.hasMetadata
	}
}

// MetadataID returns the id of the key whose metadata applies to k: that of k, or of one of its makers.
func (k *APIKey) MetadataID() string {
	if t := k.follows(InheritsMetadata); t != nil {
		return t.metadataID
	}
	return k.ID
}

// Limits returns the limits that k's requests spend from. first belongs to the key that pays, which is k or one of its makers; its
// RateLimit may be 0. narrower belong to the keys below that one, down to k, that have their own limit. The caller must not change them.
func (k *APIKey) Limits() (first KeyLimit, narrower []KeyLimit) {
	own := KeyLimit{KeyID: k.ID, Environment: k.Environment, RateLimit: k.RateLimit, RateWindow: k.RateWindow, RateCapped: k.RateCapped}
	switch t := k.follows(SharesLimit); {
	case t == nil:
		return own, nil
	case k.Inherits&InheritsLimit != 0 || k.RateLimit == 0:
		return t.first, t.narrower
	default:
		return t.first, append(slices.Clip(t.narrower), own)
	}
}

// SharesItsLimit reports whether other keys may spend from a limit that k spends from.
func (k *APIKey) SharesItsLimit() bool {
	return k.follows(SharesLimit) != nil || k.Owner != "" && k.Made > 0
}

// ChangeLimit sets k's own limit for its organization, and caps it by the plan if capped is true.
//
// An uncapped limit stays uncapped if it is repeated or lowered, because forms send all fields again when one changes. A limit beyond
// that of k's maker ends the sharing, because it could not apply otherwise.
func (k *APIKey) ChangeLimit(limit, window int64, capped bool) {
	if limit == k.RateLimit && window == k.RateWindow {
		return
	}
	if limit > k.RateLimit || window != k.RateWindow {
		k.RateCapped = capped && limit > 0
	}
	if t := k.follows(SharesLimit); t != nil && limit > 0 {
		if maker := t.limit(); maker.RateLimit > 0 && (limit > maker.RateLimit || window != maker.RateWindow) {
			k.Inherits &^= SharesLimit
		}
	}
	k.RateLimit, k.RateWindow = limit, window
	k.Inherits &^= InheritsLimit
}

// ETag returns the entity tag of the fields that UpdateKey can change. k has its metadata, and has been through Lineage.Bind.
// Commands in the log hold such tags, so the formula must never change.
func (k *APIKey) ETag() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%x %x %d %d %d", []string{k.ID, k.Name, k.Owner, string(k.Metadata), k.DisabledBy, string(k.Networks)},
		k.Scopes, k.ExpiresAt, k.RateLimit, k.RateWindow))
	return fmt.Sprintf(`"%x"`, sum[:12])
}
