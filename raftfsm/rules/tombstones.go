package rules

import (
	"fmt"
	"slices"
	"strings"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file notes how records end, from level 8 on. backup.go reads these tombstones.
//
// The record of a deleted organization's key stays for state.TombstoneMillis too, without its texts. It says which secret the key had,
// and whether the key was revoked or disabled. Its hash keeps an import from giving the secret to somebody else.

// erasedOwner takes the place of a key's owner. It is not "", because keys without an owner follow their makers differently.
const erasedOwner = "(erased)"

// bury stores the tombstone of the record at a key.
func bury(b *batch.Batch, at []byte, ending record.Ending) {
	if b.Level() >= tombstonesLevel {
		ending.At = max(b.At.Time, 1)
		b.Store(record.TombstoneKey(at), ending)
	}
}

// endingOf returns the tombstone of the record at a key, or the zero value.
func endingOf(b *batch.Batch, at []byte) *record.Ending {
	return batch.LoadOrZero[record.Ending](b, record.TombstoneKey(at))
}

func dropTombstone(b *batch.Batch, at []byte) {
	if tombstone := record.TombstoneKey(at); b.Has(tombstone) {
		b.Delete(tombstone)
	}
}

// endsWithAccount reports whether a command with these events is a step of an operator's deletion of a user. Only the events tell
// such a step from a removal or deletion that stands alone.
func endsWithAccount(events []state.AuditEvent) bool {
	return slices.ContainsFunc(events, func(e state.AuditEvent) bool {
		return slices.Contains(e.Detail, state.Pair{Name: "reason", Value: "account_deleted"})
	})
}

// buryUser notes the ways into an account that is about to be deleted.
func buryUser(b *batch.Batch, user *state.User) {
	ways := append(strings.Fields(user.RecoveryHashes), user.PasswordHash, wayByEmail(user.Email), wayByFactor(user.FactorAt))
	if unclaimedAs(b, user) != "" {
		ways = append(ways, wayByClaim)
	}
	prefix := record.UserIdentity.Pair(user.ID, "")
	for _, r := range b.Scan(prefix, prefix, record.MaxIdentities) {
		ways = append(ways, wayByIdentity(b, batch.LoadOrZero[state.Identity](b, record.Identity.Key(string(r.Key[len(prefix):])))))
	}
	ending := record.Ending{TOTPStep: user.TOTPStep}
	for _, way := range ways {
		ending.Digests = append(ending.Digests, state.HashDigest(way))
	}
	if user.RehashedFrom != "" {
		ending.Digests = append(ending.Digests, user.RehashedFrom)
	}
	bury(b, record.User.Key(user.ID), ending)
}

// These name the ways into an account that are not hashes themselves.
const wayByClaim = "unclaimed"

func wayByEmail(address string) string { return "email " + address }

func wayByFactor(factorAt int64) string { return fmt.Sprint("factor ", factorAt) }

func wayByIdentity(b *batch.Batch, i *state.Identity) string {
	return fmt.Sprintf("identity %q %q %q", i.Provider, i.Subject, issuerOf(b, i))
}

// buryOwner notes the end of an owner. Millions can end with their organization, so those get a tombstone only if it matters.
func buryOwner(b *batch.Batch, o *state.Owner, alone bool) {
	at := record.Owner.Pair(o.OrganizationID, o.ID)
	switch {
	case o.Deleted(): // it has its tombstone
	case alone, o.Disabled:
		bury(b, at, record.Ending{Alone: alone, Disabled: o.Disabled})
	default:
		dropTombstone(b, at)
	}
}

// buryKey notes that a deletion has ended a key. alone is true for the deletion of its owner.
func buryKey(b *batch.Batch, key *state.APIKey, alone bool) {
	if b.Level() < tombstonesLevel {
		return
	}
	at := record.APIKey.Key(key.ID)
	ending := endingOf(b, at)
	ending.Alone, ending.RevokedAt = alone, key.RevokedAt
	if key.Name != "" { // otherwise the terms are erased already
		ending.Digests = []string{termsDigest(key)}
	}
	b.Store(record.TombstoneKey(at), ending)
}

// termsDigest returns the digest of the fields that restrict a key, and that erasure takes away.
func termsDigest(key *state.APIKey) string {
	return state.HashDigest(fmt.Sprintf("%q %q %q", key.Owner, key.Networks, key.Scopes))
}

// remembers reports whether the state must still know how a deletion at this time has left things.
func (e *eraser) remembers(deletedAt int64) bool {
	return e.b.Level() >= tombstonesLevel && e.b.At.Time <= deletedAt+state.TombstoneMillis
}

// tombstone asks e.due too, because that is false while the leader's clock is not confirmed.
func (e *eraser) tombstone(at []byte) {
	if ending := batch.LoadOrZero[record.Ending](e.b, at); e.due(ending.At) && !e.remembers(ending.At) {
		e.b.Delete(at)
	}
}

// stripKey erases the texts and the owner of a deleted organization's key.
func stripKey(b *batch.Batch, key *state.APIKey, hasTexts bool) {
	hasOwner := key.Owner != "" && key.Owner != erasedOwner
	if !hasTexts && !hasOwner {
		return
	}
	if key.RevokedAt == 0 {
		buryKey(b, key, false)
	}
	if hasOwner {
		unindexOwner(b, key)
		key.Owner = erasedOwner
	}
	eraseTexts(b, key, true)
}

func revokeDeletedKey(b *batch.Batch, c state.RevokeDeletedKey) state.Result {
	at := record.APIKey.Key(c.KeyID)
	key := batch.LoadOrZero[state.APIKey](b, at)
	if !endingOf(b, at).Revoked(key) {
		return batch.Refuse(state.CodeNotFound)
	}
	dropTombstone(b, at)
	if !c.KeepChildren || b.Level() < keptDescendantsLevel {
		key.Binds |= state.BindsSuspension // as for a live key: the thief may have made others with it
		saveKey(b, key)
		b.Touch(state.OnRecord(key.ID))
	}
	batch.Audit(b, c.Audit)
	return state.Result{}
}
