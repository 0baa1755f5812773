package authtest

import (
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules"
	"sluice/raftfsm/state"
)

// The methods in this file change records behind the rules' back. They panic while Fail is in force, if they have to read.

// SetLevel sets the cluster's level. Unlike state.RaiseLevel, it can lower it.
func (c *Cluster) SetLevel(level uint64) {
	c.store.Set(record.AtLevel, state.ClusterLevel{Level: level})
}

// PutUser adds or replaces a user.
func (c *Cluster) PutUser(u state.User) {
	old := must(c.User(u.ID))
	if old != nil && old.Username != u.Username {
		c.store.Delete(record.UserName.Key(old.Username))
	}
	if old != nil && old.Email != u.Email {
		c.store.Delete(record.UserEmail.Key(old.Email))
	}
	c.store.Edit(func(b *batch.Batch) { rules.PutUser(b, &u) })
}

// PutOrganization adds or replaces an organization.
func (c *Cluster) PutOrganization(o state.Organization) { c.store.Set(record.Org.Key(o.ID), o) }

// PutMembership adds or replaces a membership.
func (c *Cluster) PutMembership(m state.Membership) {
	c.store.Edit(func(b *batch.Batch) { rules.PutMembership(b, &m) })
}

// PutKey adds or replaces an API key.
func (c *Cluster) PutKey(k state.APIKey) {
	c.store.Edit(func(b *batch.Batch) {
		if len(k.PreviousHash) > 0 { // as before its rotation, so that both secrets are indexed
			before := k
			before.Hash = k.PreviousHash
			rules.PutKey(b, &before)
		}
		rules.PutKey(b, &k)
	})
}

// PutSession adds or replaces a session.
func (c *Cluster) PutSession(s state.Session) {
	c.store.Edit(func(b *batch.Batch) { rules.PutSession(b, s) })
}

// PutIdentity adds or replaces an identity.
func (c *Cluster) PutIdentity(i state.Identity) {
	c.store.Edit(func(b *batch.Batch) { rules.PutIdentity(b, i) })
}

// PutSigningKey adds a signing key as the newest.
func (c *Cluster) PutSigningKey(k state.SigningKey) {
	c.SetSigningKeys(append(must(c.SigningKeys()), k)...)
}

// SetSigningKeys replaces all signing keys, one by one.
func (c *Cluster) SetSigningKeys(keys ...state.SigningKey) {
	for _, at := range c.store.Keys(record.SigningKey) {
		c.store.Delete(at)
	}
	for i, k := range keys {
		c.store.Set(record.SigningKey.Numbered(uint64(i+1)), k)
	}
}

// RemoveSession removes a session, as if its entry had not been applied yet.
func (c *Cluster) RemoveSession(id string) { c.store.Delete(record.Session.Key(id)) }

// RemoveKey removes an API key, as if its entry had not been applied yet.
func (c *Cluster) RemoveKey(id string) { c.store.Delete(record.APIKey.Key(id)) }

// ChangePasswordLocked changes a password from within an OnPropose.
func (c *Cluster) ChangePasswordLocked(userID, hash string) {
	u := must(c.User(userID))
	u.PasswordHash = hash
	c.PutUser(*u)
}

// ChangeRoleLocked changes a member's role from within an OnPropose.
func (c *Cluster) ChangeRoleLocked(organizationID, userID, role string) {
	m := must(c.Membership(organizationID, userID))
	m.Role = role
	c.PutMembership(*m)
}

// RotateLocked replaces a key's secret from within an OnPropose. The old secret works until previousUntil.
func (c *Cluster) RotateLocked(id string, hash []byte, previousUntil int64) {
	k := must(c.Key(id))
	k.PreviousHash, k.PreviousUntil, k.Hash = k.Hash, previousUntil, hash
	c.PutKey(*k)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
