package state

import (
	"net/netip"
	"slices"
	"strings"
)

// Who has disabled a key (APIKey.DisabledBy). ByOperator is also the maker of a key that an operator created.
const (
	ByOrganization = "organization"
	ByOperator     = "operator" // only an operator can enable the key again
	ByLeak         = "leak"     // see DisableLeakedKey
)

// Networks lists CIDR prefixes, separated by spaces. The empty list stands for all addresses.
type Networks string

// Prefixes returns the parsed list, or nil for all addresses. An entry that cannot be parsed contains no address.
func (n Networks) Prefixes() (list []netip.Prefix) {
	for text := range strings.FieldsSeq(string(n)) {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			prefix = netip.Prefix{}
		}
		list = append(list, prefix)
	}
	return list
}

// Covers reports whether each network of other lies within one of n.
func (n Networks) Covers(other Networks) bool {
	outer, inner := n.Prefixes(), other.Prefixes()
	if outer == nil || inner == nil {
		return outer == nil
	}
	for _, p := range inner {
		if !slices.ContainsFunc(outer, func(o netip.Prefix) bool { return o.Bits() <= p.Bits() && o.Contains(p.Addr()) }) {
			return false
		}
	}
	return true
}

// KeyBounds limits, besides scopes and expiry, what a key that manages keys can do. The zero value limits nothing, and stands for
// users and operators. Handlers and rules both use it. Its Check methods return why they refuse, or "".
type KeyBounds struct {
	Owner    string
	Metadata Metadata
	Networks Networks
	TestOnly bool // the caller is a test key
	// RateLimit and RateWindow are the own limit of a key with an owner.
	RateLimit, RateWindow int64
}

// Bounds returns the bounds of what k can do with keys.
func (k *APIKey) Bounds() KeyBounds {
	b := KeyBounds{Owner: k.Owner, Metadata: k.Metadata, Networks: k.Networks, TestOnly: k.Environment == EnvTest}
	if k.Owner != "" {
		b.RateLimit, b.RateWindow = k.RateLimit, k.RateWindow
	}
	return b
}

// Sees reports whether the key exists for the caller. A key with an owner sees only that owner's keys, and a test key
// only test keys.
func (b KeyBounds) Sees(k *APIKey) bool {
	return (b.Owner == "" || b.Owner == k.Owner) && !b.barsLive(k)
}

func (b KeyBounds) barsLive(k *APIKey) bool { return b.TestOnly && k.Environment != EnvTest }

const beyondEnvironment = "a test key can make and change only test keys"

const beyondNetworks = "the key would work from networks that the calling key does not work from"

// CheckSecret checks that the caller may learn a secret of k, by creating or rotating it.
func (b KeyBounds) CheckSecret(k *APIKey) string {
	switch {
	case b.barsLive(k):
		return beyondEnvironment
	case !b.Sees(k):
		return "the key would have a different owner than the calling key"
	case b.Owner != "" && k.Metadata != b.Metadata: // applications take metadata as the provider's word
		return "the key would have different metadata than the calling key, which has an owner"
	case b.RateLimit != 0 && (k.RateWindow != b.RateWindow || k.RateLimit > b.RateLimit):
		return "the key's rate_limit must have the same window as that of the calling key, which has an owner, and no higher limit"
	case !b.Networks.Covers(k.Networks):
		return beyondNetworks
	}
	return ""
}

// CheckUpdate checks that the caller may change k by c. Repeating a value does not count as a change.
func (b KeyBounds) CheckUpdate(k *APIKey, c *UpdateKey) string {
	enables := c.Enabled != nil && *c.Enabled && (k.DisabledBy != "" || k.Suspended())
	// Any change of these can give a key more.
	restates := c.Owner != nil && *c.Owner != k.Owner || c.Metadata != nil && *c.Metadata != k.Metadata ||
		c.SetRateLimit && (c.RateLimit != k.RateLimit || c.RateWindow != k.RateWindow)
	grows := c.Scopes != nil && !ScopeCovers(k.Scopes, *c.Scopes) || c.ExpiresAt != nil && Sooner(k.ExpiresAt, *c.ExpiresAt) != *c.ExpiresAt
	switch {
	case b.barsLive(k):
		return beyondEnvironment
	case enables && k.lockedByOperator() && !c.Actor.Operator:
		return "an operator has disabled this key or its maker, so only an operator can enable it"
	case c.Networks != nil && *c.Networks != k.Networks && !b.Networks.Covers(*c.Networks),
		(enables || restates || grows) && !b.Networks.Covers(k.Networks):
		return beyondNetworks
	case b.Owner == "":
	case !b.Sees(k), enables, restates:
		return "a key with an owner cannot enable keys or change their owner, metadata or rate_limit"
	case grows: // such as an expired key of a better plan
		return b.CheckSecret(k)
	}
	return ""
}
