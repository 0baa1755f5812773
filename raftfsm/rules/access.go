package rules

import (
	"cmp"
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// These bounds of one SecureAccount are part of the rules, as those in rules.go.
const (
	maxSecuredKeys = 100
	securedBytes   = 512 << 10 // an entry that has written this much takes no more keys; each key rewrites all its makers
)

func secureAccount(b *batch.Batch, c state.SecureAccount) state.Result {
	switch {
	case len(c.Keys) > maxSecuredKeys, c.Unlink && c.Password == nil, c.Password != nil && (c.Password.UserID != c.UserID || c.Password.NewHash == ""),
		len(c.Keys) > 0 && !c.Operator && len(c.Roles) == 0:
		return batch.Refuse(state.CodeInvalid)
	case activeUser(b, c.UserID) == nil:
		return batch.Refuse(state.CodeNotFound)
	}
	if c.Password != nil {
		if result := setPassword(b, *c.Password); result.Refused != "" {
			return result
		}
	}
	count := 0
	if c.Unlink {
		count = unlinkAll(b, c.UserID)
	}
	if user := activeUser(b, c.UserID); c.AllKeys && user != nil {
		user.KeysRevokedAt = max(c.At, user.KeysRevokedAt+1)
		b.Store(record.User.Key(user.ID), user)
		b.Touch(state.OnRecord(user.ID))
	}
	var left []string
	outcome := ""
	for i, id := range c.Keys {
		if b.Written() > securedBytes && b.Level() >= changesInStepsLevel {
			left, outcome = append(left, c.Keys[i:]...), state.OutcomeMore
			break
		}
		key := unendedKey(b, id)
		if key == nil || !madeBy(b, key, c.UserID) || !c.Operator && !hasRole(b, key.OrganizationID, c.UserID, c.Roles) {
			left = append(left, id)
			continue
		}
		c.Audit = withDescendants(b, c.Audit, key)
		markRevoked(b, key, c.At, state.BindsLife, state.CauseRecovery)
		saveKey(b, key)
		b.Touch(state.OnRecord(key.ID))
		count++
	}
	batch.Audit(b, slices.DeleteFunc(slices.Clone(c.Audit), func(e state.AuditEvent) bool { return slices.Contains(left, e.SubjectID) }))
	return state.Result{Count: count, Outcome: outcome}
}

// unlinkAll takes a user's identities away and returns their number.
func unlinkAll(b *batch.Batch, user string) int {
	prefix := record.UserIdentity.Pair(user, "")
	records := b.Scan(prefix, prefix, record.MaxIdentities)
	for _, r := range records {
		// What follows the user's id is the key of the identity itself: provider 0 subject.
		identity := record.Identity.Key(string(r.Key[len(prefix):]))
		keepVerified(b, identity)
		b.Delete(identity)
		b.Delete(r.Key)
		b.Touch(state.OnAccount(user))
	}
	return len(records)
}

// madeBy reports whether a user made the key, or made a key that made it, and so on.
func madeBy(b *batch.Batch, key *state.APIKey, user string) bool {
	maker := key.CreatedBy
	for range state.MaxKeyChain {
		if maker == user {
			return true
		}
		k := batch.Load[state.APIKey](b, record.APIKey.Key(maker))
		if k == nil {
			return false
		}
		maker = k.CreatedBy
	}
	return false
}

// userBehind returns the id of the user who acts, or who got the secret of the key that acts; "" for an operator.
func userBehind(b *batch.Batch, actor state.Actor) string {
	if actor.KeyID != "" {
		if key, makers := boundKey(b, actor.KeyID); key != nil {
			return cmp.Or(key.RotatedBy, makers.UserID)
		}
	}
	return actor.UserID
}

// takeOver exempts a key and its descendants from its maker's User.KeysRevokedAt, unless the actor is that user. A revoked key cannot
// be rotated, so nothing else would stop a former member from revoking the descendants. It reports whether it changed the key, which
// the caller saves.
func takeOver(b *batch.Batch, actor state.Actor, key *state.APIKey) bool {
	if key.RevocableFrom == 0 || userBehind(b, actor) == key.CreatedBy {
		return false
	}
	key.RevocableFrom = 0
	return true
}

// takeOverRevokedMakers applies takeOver to the revoked keys in the chain of makers of a key that the actor restores.
func takeOverRevokedMakers(b *batch.Batch, actor state.Actor, maker string) {
	for range state.MaxKeyChain {
		k := batch.Load[state.APIKey](b, record.APIKey.Key(maker))
		if k == nil {
			return
		}
		if k.RevokedAt != 0 && takeOver(b, actor, k) {
			saveKey(b, k)
		}
		maker = k.CreatedBy
	}
}

func hasRole(b *batch.Batch, org, user string, roles []string) bool {
	m := membership(b, org, user)
	return m != nil && slices.Contains(roles, m.Role)
}
