package state

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
)

// RecordKeyUse adds the uses that a node has collected to the keys' usage. It keeps the latest time, adds up counts, and
// ignores unknown ids. Result.Count is the number of known keys. A use may count twice: a node that does not learn the outcome
// sends it again. It writes a record for each key, so nodes send [AddKeyUses] instead from level 5 on.
type RecordKeyUse struct {
	Keys []KeyUses `cbor:"1,keyasint"`
}

// KeyUses holds the uses of a key that one node has seen since its last report.
type KeyUses struct {
	KeyID string `cbor:"1,keyasint"`
	At    int64  `cbor:"2,keyasint"` // of the last use
	IP    string `cbor:"3,keyasint"` // of the client of the last use
	Count int64  `cbor:"4,keyasint"` // uses
}

// RevokeKeyBySecret lets the holder of a secret revoke it. The present secret revokes the key. With Previous, only the grace
// period of the previous secret ends. Result.Count is 1. Refused with CodeNotFound (the secret is unknown or already invalid)
// or CodeConflict (Previous does not match, because a rotation came first).
//
// The key's descendants end as with RevokeKey, and from level 5 on as with RevokeKeyAndSuspend.
type RevokeKeyBySecret struct {
	Hash     []byte       `cbor:"1,keyasint"` // SHA-256 of the secret
	At       int64        `cbor:"2,keyasint"`
	Previous bool         `cbor:"3,keyasint"`
	Audit    []AuditEvent `cbor:"4,keyasint"`
}

// RevokeKeyAndSuspend is like RevokeKey, but it only disables the descendants that have an owner. UpdateKey can enable them again.
type RevokeKeyAndSuspend struct {
	KeyID string       `cbor:"1,keyasint"`
	Actor Actor        `cbor:"2,keyasint"`
	At    int64        `cbor:"3,keyasint"`
	Audit []AuditEvent `cbor:"4,keyasint"`
}

// CommandType implements Command.
func (RevokeKeyAndSuspend) CommandType() uint16 { return TypeRevokeKeyAndSuspend }

// DisableLeakedKey disables a key because one of its earlier secrets has leaked. Refused with CodeNotFound.
type DisableLeakedKey struct {
	Hash  []byte       `cbor:"1,keyasint"` // SHA-256 of the secret
	Audit []AuditEvent `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (DisableLeakedKey) CommandType() uint16 { return TypeDisableLeakedKey }

// RepeatSecret records that a repeated request is about to show a key's secret again. Refused with CodeNotFound (gone or revoked) or
// CodeForbidden.
type RepeatSecret struct {
	KeyID string       `cbor:"1,keyasint"`
	Actor Actor        `cbor:"2,keyasint"`
	Audit []AuditEvent `cbor:"3,keyasint"`
}

// CommandType implements Command.
func (RepeatSecret) CommandType() uint16 { return TypeRepeatSecret }

// SetKeyLimit is an operator's change of a key's own limit. Neither the plan nor the key's maker caps this limit.
// Refused with CodeNotFound (gone or revoked) or CodeInvalid.
type SetKeyLimit struct {
	KeyID      string       `cbor:"1,keyasint"`
	RateLimit  int64        `cbor:"2,keyasint"` // 0 removes the key's own limit
	RateWindow int64        `cbor:"3,keyasint"` // seconds, or from level 4 on a calendar.Window; 0 with RateLimit 0
	Audit      []AuditEvent `cbor:"4,keyasint"`
}

func (SetKeyLimit) CommandType() uint16       { return TypeSetKeyLimit }
func (RecordKeyUse) CommandType() uint16      { return TypeRecordKeyUse }
func (RevokeKeyBySecret) CommandType() uint16 { return TypeRevokeKeyBySecret }

// The states of a key. Only an enabled key works.
const (
	KeyEnabled  = "enabled"
	KeyDisabled = "disabled"
	KeyExpired  = "expired"
	KeyRevoked  = "revoked"
)

// The values of APIKey.DisabledBy that only [KeyAuth.Resolve] sets.
const (
	ByOwner = "owner" // the key's owner is disabled
	ByUser  = "user"  // the user from whom the key descends is disabled
	// ByDisabledOrganization means that an operator has disabled the key's organization. With [ByOrganization], the organization has
	// disabled the key.
	ByDisabledOrganization = "disabled_organization"
)

// Resolve returns the state of the key at a time in Unix milliseconds. Requests, rules and lists all ask this function whether a
// key works. If the key's organization, owner or makers stop it, Resolve sets RevokedAt or DisabledBy in a.Key, so a.Key must not
// be stored afterwards.
func (a *KeyAuth) Resolve(now int64) string {
	switch k := &a.Key; {
	case a.Organization != nil && a.Organization.DeletedAt != 0:
		k.RevokedAt = cmp.Or(k.RevokedAt, a.Organization.DeletedAt)
	case a.Organization == nil, a.Owner != nil && a.Owner.Revoking:
		k.RevokedAt = cmp.Or(k.RevokedAt, max(now, 1))
	case a.TooLong:
		k.DisabledBy = cmp.Or(k.DisabledBy, k.CreatedBy)
	case a.Disabled:
		k.DisabledBy = cmp.Or(k.DisabledBy, ByUser)
	case a.Organization.DisabledAt != 0:
		k.DisabledBy = cmp.Or(k.DisabledBy, ByDisabledOrganization)
	case a.Owner != nil && a.Owner.Disabled:
		k.DisabledBy = cmp.Or(k.DisabledBy, ByOwner)
	}
	return a.Key.State(now)
}

// State returns the state of a key that has been through [KeyAuth.Resolve].
func (k *APIKey) State(now int64) string {
	switch {
	case k.RevokedAt != 0:
		return KeyRevoked
	case k.ExpiresAt != 0 && k.ExpiresAt <= now:
		return KeyExpired
	case k.DisabledBy != "":
		return KeyDisabled
	}
	return KeyEnabled
}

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

// UndoMillis is how long a revocation can be undone, in milliseconds: seven days. It is part of the rules.
const UndoMillis = 7 * 24 * 3600 * 1000

// Cause says why a key is revoked, or why [ReinstateKeys] leaves it so. The values are on disk.
type Cause uint8

// The causes that a [Revocation] can have. Only the first two can be undone.
const (
	CauseSingle       Cause = 's' // an operator, a member or a key has named the key
	CauseAllKeys      Cause = 'a' // an operator has revoked all keys of the organization
	CauseSecret       Cause = 'l' // somebody has sent the key's secret, to report a leak or to revoke it
	CauseRecovery     Cause = 'r' // an account's recovery
	CauseOwner        Cause = 'o' // the key's owner was deleted
	CauseOrganization Cause = 'd' // the organization was deleted
	CauseBackup       Cause = 'b' // the import of a newer backup has repeated a final revocation
)

// The causes that are never stored.
const (
	CauseMaker  Cause = 'm' // the key has ended with a key that it descends from
	CauseExpiry Cause = 'e'
	CauseAge    Cause = 't' // the key was revoked more than UndoMillis ago, or below level 8
	CauseNone   Cause = 'n' // the key is not revoked, or does not exist
)

// Undoable reports whether an operator can undo a revocation with this cause.
func (c Cause) Undoable() bool { return c == CauseSingle || c == CauseAllKeys }

// Revocation records why a key was revoked, and what undoing that needs. It exists from level 8 on, and is erased with the key's name.
// A revoked key without one never returns.
type Revocation struct {
	KeyID string `cbor:"1,keyasint"`
	Cause Cause  `cbor:"2,keyasint"`
	At    int64  `cbor:"3,keyasint"` // the log's time; APIKey.RevokedAt comes from the proposer's clock
	// Stopped counts the descendants that have lost their places with the key, and have been neither revoked nor restored since.
	Stopped int64 `cbor:"4,keyasint,omitempty"`
	// Unplaced is how many of the freed places were missing from Organization.Keys, which does not count imported keys.
	Unplaced int64 `cbor:"5,keyasint,omitempty"`
	// RevocableFrom is the key's from before the revocation.
	RevocableFrom int64 `cbor:"6,keyasint,omitempty"`
	// Recoveries is the sum of User.KeysRevokedAt of the users who can know the key's secret. A later recovery changes that sum.
	Recoveries int64 `cbor:"7,keyasint,omitempty"`
	// Run is the start of the [RevocationRun] that has revoked the key. It counts only with CauseAllKeys, and is 0 below level 9.
	Run int64 `cbor:"8,keyasint,omitempty" level:"9"`
}

// RevocationRun is one revocation of all keys of an organization. The state keeps it for TombstoneMillis at least, unless the
// organization has hundreds.
//
// A run cannot visit the keys that a deletion has ended. So [ImportBackup] leaves a key revoked if a run has started since its
// deletion, until that run is undone.
type RevocationRun struct {
	Start  int64 `cbor:"1,keyasint"` // the log's time; no other run of the organization has the same
	Undone bool  `cbor:"2,keyasint,omitempty"`
}

// StartRevocationRun records a [RevocationRun], and returns its start in Result.Run. The proposer then sends [RevokeKeyAmongAll] for
// each key. Refused with CodeNotFound if the organization has no record.
type StartRevocationRun struct {
	OrganizationID string `cbor:"1,keyasint"`
}

// CommandType implements Command.
func (StartRevocationRun) CommandType() uint16 { return TypeStartRevocationRun }

// UndoRevocationRun marks a [RevocationRun] as undone. The proposer has sent [ReinstateKeys] for its keys. Result.Count is 0 if the run
// is unknown, is undone already, or started more than UndoMillis ago.
type UndoRevocationRun struct {
	OrganizationID string `cbor:"1,keyasint"`
	Run            int64  `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (UndoRevocationRun) CommandType() uint16 { return TypeUndoRevocationRun }

// RevokeKeyAmongAll is RevokeKeyAndSuspend for an operator who revokes all keys of an organization. It records CauseAllKeys.
type RevokeKeyAmongAll struct {
	KeyID string       `cbor:"1,keyasint"`
	At    int64        `cbor:"2,keyasint"`
	Audit []AuditEvent `cbor:"3,keyasint"`
	Run   int64        `cbor:"4,keyasint,omitempty" level:"9"` // from StartRevocationRun
}

// CommandType implements Command.
func (RevokeKeyAmongAll) CommandType() uint16 { return TypeRevokeKeyAmongAll }

// ReinstateKeys lets an operator undo revocations. The keys' present secrets work again, and so do the keys that have stopped with them.
//
// Result.Rows has a byte for each key: RowDone, or the [Cause] that keeps it revoked. The command skips the remaining keys once it has
// written much. Rows is then shorter than KeyIDs, and the proposer sends the rest again. An event in Audit is recorded only if its
// subject is reinstated. Refused with CodeInvalid if there are more than 100 keys.
type ReinstateKeys struct {
	KeyIDs []string `cbor:"1,keyasint"`
	// OnlyAllKeys leaves out the keys with CauseSingle. It also undoes the revocation of a key that has ended with a maker too. That key
	// works once its makers do, so the order of the keys does not matter.
	OnlyAllKeys bool         `cbor:"2,keyasint"`
	Audit       []AuditEvent `cbor:"3,keyasint"`
	// Run counts with OnlyAllKeys. A key with another Revocation.Run stays revoked, and its row is CauseAllKeys.
	Run int64 `cbor:"4,keyasint,omitempty" level:"9"`
}

// CommandType implements Command.
func (ReinstateKeys) CommandType() uint16 { return TypeReinstateKeys }

// ScopeAllows reports whether one of the granted scopes grants need. Scopes are "<resource>:<action>",
// "<resource>:*" or "*"; a wildcard in need is granted only by one at least as wide. An empty need is never granted.
// Wait-free, allocates nothing.
func ScopeAllows(granted []string, need string) bool {
	if need == "" {
		return false
	}
	for _, scope := range granted {
		if scope == "*" || scope == need {
			return true
		}
		resource, wild := strings.CutSuffix(scope, ":*")
		if wild && resource != "" && len(need) > len(resource)+1 && need[len(resource)] == ':' && need[:len(resource)] == resource {
			return true
		}
	}
	return false
}

// ScopesWithin returns the part of scopes that granted grants. A wildcard that is wider than what is granted is narrowed to the
// granted scopes.
func ScopesWithin(scopes, granted []string) []string {
	var within []string
	add := func(scope string) {
		if !slices.Contains(within, scope) {
			within = append(within, scope)
		}
	}
	for _, scope := range scopes {
		if ScopeAllows(granted, scope) {
			add(scope)
			continue
		}
		for _, part := range granted {
			if ScopeAllows([]string{scope}, part) {
				add(part)
			}
		}
	}
	return within
}

// ScopeCovers reports whether granted grants every one of wanted; true if nothing is wanted.
func ScopeCovers(granted, wanted []string) bool {
	for _, need := range wanted {
		if !ScopeAllows(granted, need) {
			return false
		}
	}
	return true
}
