package rules

import (
	"bytes"
	"math"
	"slices"
	"strconv"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func createKey(b *Batch, c state.CreateKey) state.Result {
	if result, ok := replayed(b, c.Idempotency); ok {
		return result
	}
	key := c.Key
	if !validID(key.ID) || !validID(key.OrganizationID) || len(key.Hash) != record.HashSize || len(key.PreviousHash) != 0 ||
		len(key.Name) > maxName || !validScopes(key.Scopes) || !validKeyFields(&key) || key.RevokedAt != 0 {
		return refuse(state.CodeInvalid)
	}
	if liveOrg(b, key.OrganizationID) == nil {
		return refuse(state.CodeNotFound)
	}
	grants, ok := may(b, c.Actor, key.OrganizationID)
	if !ok || !covers(grants, key.Scopes) || boundsOf(b, c.Actor).CheckSecret(&key) != "" {
		return refuse(state.CodeForbidden)
	}
	if b.has(record.APIKey.Key(key.ID)) || b.has(record.KeyHash.Key(string(key.Hash))) {
		return refuse(state.CodeConflict)
	}
	if key.LastUsedAt != 0 {
		b.put(record.KeyUse.Key(key.ID), record.AppendTime(nil, key.LastUsedAt))
	}
	if b.level() >= 3 && !countKeys(b, &key, 1) {
		return refuse(state.CodeKeyLimit)
	}
	decideFields(b, &key)
	if c.Actor.KeyID != "" && b.level() >= 3 {
		// The maker may have got an earlier end since the change was proposed.
		maker, _ := boundKey(b, c.Actor.KeyID)
		key.ExpiresAt = state.Sooner(key.ExpiresAt, maker.ExpiresAt)
		if b.level() >= state.KeyFamilyLevel {
			key.Inherit(maker)
		}
	}
	PutKey(b, &key)
	audit(b, c.Audit)
	rememberAnswer(b, c.Idempotency)
	return state.Result{}
}

// maxOrgKeys is how many keys an organization can have that have not ended, beside those that were imported or are from before level 3.
const maxOrgKeys = 1_000_000

// countKeys counts a new or restored key in, with its organization and with the keys that it goes back to. n includes the key's
// descendants. It reports whether there is room for them.
func countKeys(b *Batch, key *state.APIKey, n int64) bool {
	org := liveOrg(b, key.OrganizationID)
	if org.Keys+n > maxOrgKeys {
		return false
	}
	addKeys(b, org, key.CreatedBy, n)
	return true
}

// uncountKey counts a key out that is about to end, and all that go back to it, unless they live on.
func uncountKey(b *Batch, key *state.APIKey, alone bool) {
	org := load[state.Organization](b, record.Org.Key(key.OrganizationID))
	if org == nil || endedWithMaker(b, key) || suspended(b, key) {
		return
	}
	n := int64(1)
	if !alone {
		n += key.Made
		key.Made = 0
	}
	addKeys(b, org, key.CreatedBy, -n)
}

// addKeys adds n to the counts of an organization and of a chain of makers. With these counts, a revocation frees the places of
// all descendants without reading them. Otherwise the finder of a leaked key could use up the quota permanently.
//
// A suspended key and its descendants have no places, so the counts above it do not change.
func addKeys(b *Batch, org *state.Organization, maker string, n int64) {
	for range state.MaxKeyChain {
		k := load[state.APIKey](b, record.APIKey.Key(maker))
		if maker == "" || k == nil {
			break
		}
		had := k.Made > 0
		if k.Made = max(k.Made+n, 0); k.Owner != "" && had != (k.Made > 0) {
			b.touch(state.OnRecord(k.ID)) // its limit begins or ceases to be shared
		}
		saveKey(b, k)
		if suspended(b, k) {
			return
		}
		maker = k.CreatedBy
	}
	org.Keys = max(org.Keys+n, 0)
	b.store(record.Org.Key(org.ID), org)
}

// suspended reports whether a loaded key is disabled because one of its makers was revoked.
func suspended(b *Batch, key *state.APIKey) bool { return withTerms(b, key).Suspended() }

// PutKey stores an API key with its metadata and its index entries. It checks nothing.
func PutKey(b *Batch, key *state.APIKey) {
	if key.HasMetadata = key.Metadata != ""; key.HasMetadata {
		putMetadata(b, key.ID, key.Metadata)
	}
	indexOwner(b, key)
	saveKey(b, key)
	b.put(record.KeyHash.Key(string(key.Hash)), []byte(key.ID))
	b.put(record.OrgKey.Pair(key.OrganizationID, key.ID), nil)
}

// saveKey stores a key's record. The last use has a separate record: it changes every minute, the key hardly ever.
func saveKey(b *Batch, key *state.APIKey) {
	saved := *key
	saved.LastUsedAt, saved.Metadata = 0, ""
	b.store(record.APIKey.Key(key.ID), saved)
}

// liveKey loads a key that is not revoked. An expired one is found: it can be given a new time or be revoked.
func liveKey(b *Batch, id string) *state.APIKey {
	key := load[state.APIKey](b, record.APIKey.Key(id))
	if key == nil || key.RevokedAt != 0 {
		return nil
	}
	return key
}

// endedWithMaker reports whether a key that was not revoked itself ended with one that it goes back to.
func endedWithMaker(b *Batch, key *state.APIKey) bool {
	bound, _ := boundKey(b, key.ID)
	return bound != nil && bound.RevokedAt != 0
}

func updateKey(b *Batch, c state.UpdateKey) state.Result {
	key := liveKey(b, c.KeyID)
	if key == nil || endedWithMaker(b, key) {
		return refuse(state.CodeNotFound)
	}
	// A key must not change a stronger key. Both the target's present scopes and its new scopes count.
	grants, ok := may(b, c.Actor, key.OrganizationID)
	if !ok || !covers(grants, key.Scopes) || c.Scopes != nil && !covers(grants, *c.Scopes) {
		return refuse(state.CodeForbidden)
	}
	if c.Name != nil && len(*c.Name) > maxName || c.Scopes != nil && !validScopes(*c.Scopes) {
		return refuse(state.CodeInvalid)
	}
	key = withTerms(b, key)
	if code := changeKeyFields(b, key, &c); code != "" {
		return refuse(code)
	}
	if c.Name != nil {
		key.Name = *c.Name
	}
	if c.Scopes != nil && b.level() >= state.KeyFamilyLevel {
		// A program that repeats the scopes of an older key must not give it a new right.
		key.RotatesItself = slices.Contains(*c.Scopes, state.ScopeRotateSelf) && (key.RotatesItself || !slices.Contains(key.Scopes, state.ScopeRotateSelf))
	}
	if b.level() >= 3 {
		maker, _ := boundKey(b, key.CreatedBy)
		key.Change(c.Scopes, c.ExpiresAt, c.Actor.KeyID == "", maker)
	} else {
		if c.Scopes != nil {
			key.Scopes = *c.Scopes
		}
		if c.ExpiresAt != nil {
			key.ExpiresAt = *c.ExpiresAt
		}
	}
	if c.SetRateLimit {
		key.ChangeLimit(c.RateLimit, c.RateWindow, b.level() >= 3)
	}
	if c.Scopes != nil || c.ExpiresAt != nil || c.SetRateLimit {
		b.touch(state.OnRecord(key.ID))
	}
	saveKey(b, key)
	audit(b, c.Audit)
	return state.Result{}
}

func rotateKey(b *Batch, c state.RotateKey) state.Result {
	if result, ok := replayed(b, c.Idempotency); ok {
		return result
	}
	if len(c.NewHash) != record.HashSize {
		return refuse(state.CodeInvalid)
	}
	key := liveKey(b, c.KeyID)
	if key == nil || endedWithMaker(b, key) {
		return refuse(state.CodeNotFound)
	}
	// Whoever rotates a key gets its secret: a key that rotated a stronger one would have more than it was given.
	grants, ok := may(b, c.Actor, key.OrganizationID)
	itself := c.Actor.KeyID == key.ID && b.level() >= state.KeyFamilyLevel
	if !ok || !itself && (!covers(grants, key.Scopes) || boundsOf(b, c.Actor).CheckSecret(withTerms(b, key)) != "") {
		return refuse(state.CodeForbidden)
	}
	if !bytes.Equal(key.Hash, c.OldHash) || b.has(record.KeyHash.Key(string(c.NewHash))) {
		return refuse(state.CodeConflict)
	}
	if len(key.PreviousHash) > 0 {
		b.delete(record.KeyHash.Key(string(key.PreviousHash)))
	}
	key.PreviousHash, key.PreviousUntil = key.Hash, c.PreviousUntil
	key.Hash, key.Prefix, key.RotatedAt = c.NewHash, c.NewPrefix, c.At
	saveKey(b, key)
	if b.level() >= state.KeyFamilyLevel {
		noteRotation(b, key.CreatedBy, c.At)
	}
	b.put(record.KeyHash.Key(string(key.Hash)), []byte(key.ID))
	b.touch(state.OnRecord(key.ID))
	audit(b, c.Audit)
	rememberAnswer(b, c.Idempotency)
	return state.Result{}
}

// noteRotation tells a chain of makers that one of their descendants has a new secret. Enabling a suspended key enables its
// descendants too, so whoever restores keys after a leak must know whether the thief may have such a secret.
func noteRotation(b *Batch, maker string, at int64) {
	for range state.MaxKeyChain {
		k := load[state.APIKey](b, record.APIKey.Key(maker))
		if maker == "" || k == nil {
			return
		}
		k.DescendantRotatedAt = max(k.DescendantRotatedAt, at)
		saveKey(b, k)
		maker = k.CreatedBy
	}
}

func revokeKey(b *Batch, c state.RevokeKey) state.Result { return endKey(b, c, state.BindsLife) }

func revokeKeyAndSuspend(b *Batch, c state.RevokeKeyAndSuspend) state.Result {
	return endKey(b, state.RevokeKey(c), state.BindsSuspension)
}

func revokeKeyAlone(b *Batch, c state.RevokeKeyAlone) state.Result {
	if c.Actor.KeyID != "" {
		return refuse(state.CodeForbidden)
	}
	return endKey(b, state.RevokeKey(c), 0)
}

// endKey revokes a key. binds is as in markRevoked.
func endKey(b *Batch, c state.RevokeKey, binds uint64) state.Result {
	key := liveKey(b, c.KeyID)
	if key == nil {
		return refuse(state.CodeNotFound)
	}
	if _, ok := may(b, c.Actor, key.OrganizationID); !ok || !boundsOf(b, c.Actor).Sees(key) {
		return refuse(state.CodeForbidden)
	}
	if binds == 0 && key.DisabledBy == state.ByOperator { // its descendants would work again
		return refuse(state.CodeForbidden)
	}
	events := withDescendants(b, c.Audit, key)
	markRevoked(b, key, c.At, binds)
	saveKey(b, key)
	b.touch(state.OnRecord(key.ID))
	audit(b, events)
	return state.Result{}
}

// withDescendants adds the number of a key's descendants to the event of its revocation, as the detail "keys", from level 5 on.
func withDescendants(b *Batch, events []state.AuditEvent, key *state.APIKey) []state.AuditEvent {
	if key.Made == 0 || b.level() < state.KeyFamilyLevel {
		return events
	}
	events = slices.Clone(events)
	for i := range events {
		if e := &events[i]; e.Event == "api_key.revoked" && e.SubjectID == key.ID {
			e.Detail = append(slices.Clip(e.Detail), state.Pair{Name: "keys", Value: strconv.FormatInt(key.Made, 10)})
		}
	}
	return events
}

// markRevoked ends a key, which the caller saves. The record and both hashes stay: that the key is dead is something to be found, not
// something missing. binds says what becomes of the descendants: state.BindsLife, state.BindsSuspension, or 0 if they live on.
func markRevoked(b *Batch, key *state.APIKey, at int64, binds uint64) {
	if b.level() >= 3 {
		uncountKey(b, key, binds == 0)
		key.Binds |= binds
	}
	key.RevokedAt = max(at, 1)
	unindexOwner(b, key)
	b.delete(record.OrgKey.Pair(key.OrganizationID, key.ID))
}

// revokeKeyBySecret asks for no actor: whoever holds the secret may use the key, so may end it. A secret that opens
// nothing ends nothing: one that was replaced and is found in an old backup must not end the key that lives.
func revokeKeyBySecret(b *Batch, c state.RevokeKeyBySecret) state.Result {
	if len(c.Hash) != record.HashSize {
		return refuse(state.CodeInvalid)
	}
	id := b.get(record.KeyHash.Key(string(c.Hash)))
	if id == nil {
		return refuse(state.CodeNotFound)
	}
	key := liveKey(b, string(id))
	if key == nil || key.ExpiresAt != 0 && key.ExpiresAt <= c.At {
		return refuse(state.CodeNotFound)
	}
	present, previous := bytes.Equal(key.Hash, c.Hash), bytes.Equal(key.PreviousHash, c.Hash)
	switch {
	case !present && (!previous || key.PreviousUntil <= c.At):
		return refuse(state.CodeNotFound)
	case present == c.Previous:
		return refuse(state.CodeConflict)
	}
	events := withDescendants(b, c.Audit, key)
	switch {
	case c.Previous:
		key.PreviousUntil = 0
	case b.level() >= state.KeyFamilyLevel: // anybody may have sent the secret, so the loss must be one that can be undone
		markRevoked(b, key, c.At, state.BindsSuspension)
	default:
		markRevoked(b, key, c.At, state.BindsLife)
	}
	saveKey(b, key)
	b.touch(state.OnRecord(key.ID))
	audit(b, events)
	return state.Result{Count: 1}
}

// recordKeyUse is touchKeys with the address and the number of the uses.
func recordKeyUse(b *Batch, c state.RecordKeyUse) state.Result {
	count := 0
	for _, use := range c.Keys {
		if !validID(use.KeyID) {
			continue
		}
		at := record.KeyUsage.Key(use.KeyID)
		usage := load[state.KeyUsage](b, at)
		if usage == nil { // otherwise the key exists, because no rule deletes a key's record
			if !b.has(record.APIKey.Key(use.KeyID)) {
				continue
			}
			usage = &state.KeyUsage{LastAt: record.TimeOf(b.get(record.KeyUse.Key(use.KeyID)))}
		}
		if b.level() >= 3 {
			// A clock that was ahead must not hide the uses after it.
			use.At, usage.RecordedAt = min(use.At, b.at.Time), min(usage.RecordedAt, b.at.Time)
			if usage.LastAt > b.at.Time {
				usage.LastAt = 0
			}
		}
		if use.At > usage.LastAt {
			usage.LastAt, usage.LastIP = use.At, clip(use.IP, maxAddress)
		}
		usage.Count += min(max(use.Count, 0), math.MaxInt64-usage.Count)
		usage.RecordedAt = max(usage.RecordedAt, b.at.Time)
		b.store(at, usage)
		count++
	}
	return state.Result{Count: count}
}

func touchKeys(b *Batch, c state.TouchKeys) state.Result {
	count := 0
	for _, use := range c.Keys {
		if !validID(use.KeyID) || !b.has(record.APIKey.Key(use.KeyID)) {
			continue
		}
		if at := record.KeyUse.Key(use.KeyID); record.TimeOf(b.get(at)) < use.At {
			b.put(at, record.AppendTime(nil, use.At))
			count++
		}
	}
	return state.Result{Count: count}
}
