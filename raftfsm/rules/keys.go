package rules

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func createKey(b *batch.Batch, c state.CreateKey) state.Result {
	if result, ok := batch.Replayed(b, c.Idempotency); ok {
		return result
	}
	key := c.Key
	if !batch.ValidID(key.ID) || !batch.ValidID(key.OrganizationID) || len(key.Hash) != record.HashSize || len(key.PreviousHash) != 0 ||
		len(key.Name) > maxName || !validScopes(key.Scopes) || !validKeyFields(&key) || key.RevokedAt != 0 {
		return batch.Refuse(state.CodeInvalid)
	}
	if liveOrg(b, key.OrganizationID) == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	grants, ok := mayAct(b, c.Actor, key.OrganizationID)
	if !ok || !covers(grants, key.Scopes) || boundsOf(b, c.Actor).CheckSecret(&key) != "" {
		return batch.Refuse(state.CodeForbidden)
	}
	if b.Has(record.APIKey.Key(key.ID)) || b.Has(record.KeyHash.Key(string(key.Hash))) || !openOwner(b, &key) {
		return batch.Refuse(state.CodeConflict)
	}
	if key.LastUsedAt != 0 {
		b.Put(record.KeyUse.Key(key.ID), record.AppendTime(nil, key.LastUsedAt))
	}
	if b.Level() >= countedKeysLevel && !countKeys(b, &key, 1) {
		return batch.Refuse(state.CodeKeyLimit)
	}
	decideFields(b, &key)
	if c.Actor.Operator && b.Level() >= grantedLimitsLevel {
		grantLimit(&key, key.RateLimit, key.RateWindow)
	}
	if c.Actor.KeyID != "" && b.Level() >= boundKeysLevel {
		// The maker may have got an earlier end since the change was proposed.
		maker, _ := boundKey(b, c.Actor.KeyID)
		key.ExpiresAt = state.Sooner(key.ExpiresAt, maker.ExpiresAt)
		key.RotatedBy = maker.RotatedBy
		if b.Level() >= state.KeyFamilyLevel {
			key.Inherit(maker)
		}
	}
	noteRecipient(b, c.Actor, &key)
	PutKey(b, &key)
	batch.Audit(b, c.Audit)
	batch.RememberAnswer(b, c.Idempotency)
	return state.Result{}
}

// maxOrgKeys is how many keys an organization can have that have not ended, beside those that were imported or are from before level 3.
const maxOrgKeys = 1_000_000

// countKeys counts a new or restored key in, with its organization and with the keys that it goes back to. n includes the key's
// descendants. It reports whether there is room for them.
func countKeys(b *batch.Batch, key *state.APIKey, n int64) bool {
	org := liveOrg(b, key.OrganizationID)
	if org.Keys+n > maxOrgKeys {
		return false
	}
	addKeys(b, org, key, n)
	return true
}

// uncountKey counts a key out that is about to end, and all that go back to it, unless they live on. It returns the value of
// state.Revocation.Unplaced.
func uncountKey(b *batch.Batch, key *state.APIKey, alone bool) (unplaced int64) {
	org := batch.Load[state.Organization](b, record.Org.Key(key.OrganizationID))
	if org == nil {
		return 0
	}
	if b.Level() < revocationRecordsLevel {
		if endedWithKey(b, key) || suspended(b, key) {
			return 0
		}
	}
	n := int64(1)
	if !alone {
		n += key.Made
		key.Made = 0
	}
	return addKeys(b, org, key, -n)
}

// addKeys adds n to the counts of an organization and of a key's makers. With these counts, a revocation frees the places of
// all descendants without reading them. Otherwise the finder of a leaked key could use up the quota permanently. It returns how far
// the organization's count would have fallen below 0.
//
// A key that a maker's revocation has stopped has no place, so the counts above that maker do not change. From level 8 on, the
// revocation counts such keys, so that undoing it gives them their places back.
func addKeys(b *batch.Batch, org *state.Organization, key *state.APIKey, n int64) (unplaced int64) {
	maker, restoredFrom := key.CreatedBy, key.RestoredFrom
	for range state.MaxKeyChain {
		k := batch.Load[state.APIKey](b, record.APIKey.Key(maker))
		if maker == "" || k == nil {
			break
		}
		if b.Level() >= revocationRecordsLevel && k.Stops(restoredFrom) {
			if r := revocationOf(b, k); r != nil {
				r.Stopped = max(r.Stopped+n, 0)
				saveRevocation(b, k, r)
			}
			return 0
		}
		had := k.Made > 0
		if k.Made = max(k.Made+n, 0); k.Owner != "" && had != (k.Made > 0) {
			b.Touch(state.OnRecord(k.ID)) // its limit begins or ceases to be shared
		}
		saveKey(b, k)
		if b.Level() < revocationRecordsLevel && suspended(b, k) {
			return 0
		}
		maker, restoredFrom = k.CreatedBy, restoredFrom+" "+k.RestoredFrom
	}
	unplaced = max(-org.Keys-n, 0)
	org.Keys = max(org.Keys+n, 0)
	b.Store(record.Org.Key(org.ID), org)
	return unplaced
}

// suspended reports whether a loaded key is disabled because one of its makers was revoked.
func suspended(b *batch.Batch, key *state.APIKey) bool { return withTerms(b, key).Suspended() }

// PutKey stores an API key with its metadata and its index entries. It checks nothing.
func PutKey(b *batch.Batch, key *state.APIKey) {
	if key.HasMetadata = key.Metadata != ""; key.HasMetadata {
		putMetadata(b, key.ID, key.Metadata)
	}
	indexOwner(b, key)
	saveKey(b, key)
	b.Put(record.KeyHash.Key(string(key.Hash)), []byte(key.ID))
	b.Put(record.OrgKey.Pair(key.OrganizationID, key.ID), nil)
}

// saveKey stores a key's record. The last use has a separate record: it changes every minute, the key hardly ever.
func saveKey(b *batch.Batch, key *state.APIKey) {
	saved := *key
	saved.LastUsedAt, saved.Metadata = 0, ""
	b.Store(record.APIKey.Key(key.ID), saved)
}

// liveKey loads a key that is not revoked. An expired one is found: it can be given a new time or be revoked.
func liveKey(b *batch.Batch, id string) *state.APIKey {
	key := batch.Load[state.APIKey](b, record.APIKey.Key(id))
	if key == nil || key.RevokedAt != 0 {
		return nil
	}
	return key
}

// endedWithMaker reports whether a key that was not revoked itself ended with one that it goes back to.
func endedWithMaker(b *batch.Batch, key *state.APIKey) bool {
	bound, _ := boundKey(b, key.ID)
	return bound != nil && bound.RevokedAt != 0
}

// endedWithKey is endedWithMaker without User.KeysRevokedAt, which changes no counts.
func endedWithKey(b *batch.Batch, key *state.APIKey) bool {
	bound := *key
	makers := state.LineageOf(key.CreatedBy, func(string) *state.User { return nil },
		func(id string) *state.APIKey { return batch.Load[state.APIKey](b, record.APIKey.Key(id)) })
	makers.Bind(&bound)
	return bound.RevokedAt != 0
}

func updateKey(b *batch.Batch, c state.UpdateKey) state.Result {
	key := liveKey(b, c.KeyID)
	if key == nil || endedWithMaker(b, key) {
		return batch.Refuse(state.CodeNotFound)
	}
	// A key must not change a stronger key. Both the target's present scopes and its new scopes count.
	grants, ok := mayAct(b, c.Actor, key.OrganizationID)
	if !ok || !covers(grants, key.Scopes) || c.Scopes != nil && !covers(grants, *c.Scopes) {
		return batch.Refuse(state.CodeForbidden)
	}
	if c.Name != nil && len(*c.Name) > maxName || c.Scopes != nil && !validScopes(*c.Scopes) {
		return batch.Refuse(state.CodeInvalid)
	}
	key = withTerms(b, key)
	before := *key
	if code := resolveUpdate(b, key, &c); code != "" {
		return batch.Refuse(code)
	}
	if code := changeKeyFields(b, key, &c); code != "" {
		return batch.Refuse(code)
	}
	if c.Name != nil {
		key.Name = *c.Name
	}
	if c.Scopes != nil && b.Level() >= state.KeyFamilyLevel {
		// A program that repeats the scopes of an older key must not give it a new right.
		key.RotatesItself = slices.Contains(*c.Scopes, state.ScopeRotateSelf) && (key.RotatesItself || !slices.Contains(key.Scopes, state.ScopeRotateSelf))
	}
	if b.Level() >= boundKeysLevel {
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
	switch {
	case c.SetRateLimit && isRepair(b, c.Actor):
		grantLimit(key, c.RateLimit, c.RateWindow)
	case c.SetRateLimit:
		key.ChangeLimit(c.RateLimit, c.RateWindow, b.Level() >= cappedLimitsLevel)
	}
	if c.Scopes != nil || c.ExpiresAt != nil || c.SetRateLimit {
		b.Touch(state.OnRecord(key.ID))
	}
	if before.Name = key.Name; before.ETag() != key.ETag() {
		noteChange(b, key)
	}
	saveKey(b, key)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

func rotateKey(b *batch.Batch, c state.RotateKey) state.Result {
	if result, ok := batch.Replayed(b, c.Idempotency); ok {
		return result
	}
	if len(c.NewHash) != record.HashSize {
		return batch.Refuse(state.CodeInvalid)
	}
	key := liveKey(b, c.KeyID)
	if key == nil || endedWithMaker(b, key) {
		return batch.Refuse(state.CodeNotFound)
	}
	// Whoever rotates a key gets its secret: a key that rotated a stronger one would have more than it was given.
	grants, ok := mayAct(b, c.Actor, key.OrganizationID)
	itself := c.Actor.KeyID == key.ID && b.Level() >= state.KeyFamilyLevel
	if !ok || !itself && (!covers(grants, key.Scopes) || boundsOf(b, c.Actor).CheckSecret(withTerms(b, key)) != "") {
		return batch.Refuse(state.CodeForbidden)
	}
	if !bytes.Equal(key.Hash, c.OldHash) || b.Has(record.KeyHash.Key(string(c.NewHash))) {
		return batch.Refuse(state.CodeConflict)
	}
	if len(key.PreviousHash) > 0 {
		b.Delete(record.KeyHash.Key(string(key.PreviousHash)))
	}
	noteRecipient(b, c.Actor, key)
	noteEarlierSecret(b, key, &c)
	endInvitationsOfKey(b, key)
	if c.Actor.KeyID == "" && c.Actor.UserID != key.CreatedBy {
		key.RevocableFrom = 0 // a former member who no longer knows the secret must not be able to revoke the key
	}
	if b.Level() >= state.RecoveryLevel {
		key.RotatedBy = userBehind(b, c.Actor)
	}
	key.PreviousHash, key.PreviousUntil = key.Hash, c.PreviousUntil
	key.Hash, key.Prefix, key.RotatedAt = c.NewHash, c.NewPrefix, c.At
	saveKey(b, key)
	if b.Level() >= state.KeyFamilyLevel {
		noteInMakers(b, key.CreatedBy, c.At)
	}
	b.Put(record.KeyHash.Key(string(key.Hash)), []byte(key.ID))
	b.Touch(state.OnRecord(key.ID))
	batch.Audit(b, c.Audit)
	batch.RememberAnswer(b, c.Idempotency)
	return state.Result{}
}

func revokeKey(b *batch.Batch, c state.RevokeKey) state.Result {
	return endKey(b, c, state.BindsLife, state.CauseSingle)
}

func revokeKeyAndSuspend(b *batch.Batch, c state.RevokeKeyAndSuspend) state.Result {
	return endKey(b, state.RevokeKey(c), state.BindsSuspension, state.CauseSingle)
}

func revokeKeyAmongAll(b *batch.Batch, c state.RevokeKeyAmongAll) state.Result {
	revoke := state.RevokeKey{KeyID: c.KeyID, Actor: state.Actor{Operator: true}, At: c.At, Audit: c.Audit}
	result := endKey(b, revoke, state.BindsSuspension, state.CauseAllKeys)
	if result.Refused == "" && c.Run != 0 {
		noteRun(b, unendedKey(b, c.KeyID), c.Run)
	}
	return result
}

func revokeKeyAlone(b *batch.Batch, c state.RevokeKeyAlone) state.Result {
	if c.Actor.KeyID != "" {
		return batch.Refuse(state.CodeForbidden)
	}
	return endKey(b, state.RevokeKey(c), 0, state.CauseSingle)
}

// endKey revokes a key. binds is as in markRevoked.
func endKey(b *batch.Batch, c state.RevokeKey, binds uint64, cause state.Cause) state.Result {
	key := unendedKey(b, c.KeyID)
	if key == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	if key.RevokedAt != 0 { // naming such a key counts only if it would otherwise come back with all the others
		if cause != state.CauseSingle || revocationOf(b, key).Cause != state.CauseAllKeys {
			return batch.Refuse(state.CodeNotFound)
		}
	}
	if _, ok := mayAct(b, c.Actor, key.OrganizationID); !ok || !boundsOf(b, c.Actor).Sees(key) {
		return batch.Refuse(state.CodeForbidden)
	}
	if binds == 0 && key.DisabledBy == state.ByOperator { // its descendants would work again
		return batch.Refuse(state.CodeForbidden)
	}
	if binds == state.BindsLife && endingSuspension(b, key) != "" { // the keys that were restored below it go on working
		binds = state.BindsSuspension
	}
	ended, events := endedWithMaker(b, key), withDescendants(b, c.Audit, key)
	markRevoked(b, key, c.At, binds, cause)
	if !ended { // otherwise its descendants would work again
		takeOver(b, c.Actor, key)
	}
	saveKey(b, key)
	b.Touch(state.OnRecord(key.ID))
	batch.Audit(b, events)
	return state.Result{}
}

// withDescendants adds the number of a key's descendants to the event of its revocation, as the detail "keys", from level 5 on.
func withDescendants(b *batch.Batch, events []state.AuditEvent, key *state.APIKey) []state.AuditEvent {
	if key.Made == 0 || b.Level() < state.KeyFamilyLevel {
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
//
// The key comes from unendedKey. If it is revoked already, only the cause changes.
func markRevoked(b *batch.Batch, key *state.APIKey, at int64, binds uint64, cause state.Cause) {
	if key.RevokedAt != 0 {
		changeCause(b, key, cause)
		return
	}
	made, unplaced := key.Made, int64(0)
	if b.Level() >= countedKeysLevel {
		unplaced = uncountKey(b, key, binds == 0)
		key.Binds |= binds
	}
	if b.Level() >= revocationRecordsLevel {
		saveRevocation(b, key, &state.Revocation{
			KeyID: key.ID, Cause: cause, At: b.At.Time, Stopped: made - key.Made, Unplaced: unplaced,
			RevocableFrom: key.RevocableFrom, Recoveries: recoveries(b, key),
		})
		// A key that has ended with its maker must not stop the keys again that were restored below it.
		key.SuspensionID = cmp.Or(endingSuspension(b, key), key.SuspensionID)
	}
	key.RevokedAt = max(at, 1)
	unindexOwner(b, key)
	b.Delete(record.OrgKey.Pair(key.OrganizationID, key.ID))
}

// endingSuspension returns the id of the suspension with which a key without an owner has ended. It returns "" if there is none, and
// below level 8.
func endingSuspension(b *batch.Batch, key *state.APIKey) string {
	if key.Owner != "" || b.Level() < revocationRecordsLevel {
		return ""
	}
	makers := lineageOf(b, key)
	return makers.SuspensionID(key)
}

// revokeKeyBySecret asks for no actor: whoever holds the secret may use the key, so may end it. A secret that opens
// nothing ends nothing: one that was replaced and is found in an old backup must not end the key that lives.
func revokeKeyBySecret(b *batch.Batch, c state.RevokeKeyBySecret) state.Result {
	if len(c.Hash) != record.HashSize {
		return batch.Refuse(state.CodeInvalid)
	}
	id := b.Get(record.KeyHash.Key(string(c.Hash)))
	if id == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	key := unendedKey(b, string(id))
	if key == nil || key.State(c.At) == state.KeyExpired {
		return batch.Refuse(state.CodeNotFound)
	}
	present, previous := bytes.Equal(key.Hash, c.Hash), bytes.Equal(key.PreviousHash, c.Hash)
	switch {
	case !present && (!previous || key.PreviousUntil <= c.At):
		return batch.Refuse(state.CodeNotFound)
	case present == c.Previous:
		return batch.Refuse(state.CodeConflict)
	}
	events := withDescendants(b, c.Audit, key)
	switch {
	case c.Previous:
		key.PreviousUntil = 0
		endInvitationsOfKey(b, key)
	case b.Level() >= state.KeyFamilyLevel: // anybody may have sent the secret, so the customers' keys are only disabled
		markRevoked(b, key, c.At, state.BindsSuspension, state.CauseSecret)
	default:
		markRevoked(b, key, c.At, state.BindsLife, state.CauseSecret)
	}
	saveKey(b, key)
	b.Touch(state.OnRecord(key.ID))
	batch.Audit(b, events)
	return state.Result{Count: 1}
}
