package rules

import (
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file says whether the actor of a command may make a change in an organization.
//
// Handlers check that too, but the actor may lose the right before the entry is applied. So the rules ask again; start with [mayAct].

// activeUser loads a user that is neither deleted nor disabled.
func activeUser(b *batch.Batch, id string) *state.User {
	user := batch.Load[state.User](b, record.User.Key(id))
	if user == nil || user.DeletedAt != 0 || user.DisabledAt != 0 {
		return nil
	}
	return user
}

// liveOrg loads an organization that is not deleted.
func liveOrg(b *batch.Batch, id string) *state.Organization {
	org := batch.Load[state.Organization](b, record.Org.Key(id))
	if org == nil || org.DeletedAt != 0 {
		return nil
	}
	return org
}

// mayAct reports whether the actor may make changes in the organization. For a key, grants are the scopes that it may pass on; for
// a user they are nil, because the role decides. An actor without roles or scopes has no permissions, so a forgotten check
// fails.
func mayAct(b *batch.Batch, actor state.Actor, org string) (grants *[]string, ok bool) {
	switch live := liveOrg(b, org); {
	case live == nil:
	case actor.Operator:
		return nil, true
	case live.DisabledAt != 0:
	case actor.UserID != "" && actor.KeyID == "":
		if activeUser(b, actor.UserID) == nil {
			return nil, false
		}
		member := batch.Load[state.Membership](b, record.Member.Pair(org, actor.UserID))
		return nil, member != nil && slices.Contains(actor.Roles, member.Role)
	case actor.KeyID != "" && actor.UserID == "":
		key, makers := boundKey(b, actor.KeyID)
		if key == nil || key.OrganizationID != org || len(actor.Scopes) == 0 || !state.ScopeCovers(key.Scopes, actor.Scopes) {
			return nil, false
		}
		// A chain of makers that is too long disables nothing here: such keys are invalid in any case (View.KeyAuth), and
		// entries older than that bound must apply as they did.
		auth := state.KeyAuth{Key: *key, Organization: live, Owner: storedOwner(b, org, key.Owner), Disabled: makers.UserStops(live)}
		if auth.Resolve(b.At.Time) != state.KeyEnabled {
			return nil, false
		}
		return &key.Scopes, true
	}
	return nil, false
}

// isRepair reports whether the actor is an operator, at a level at which operators can do all that members can.
func isRepair(b *batch.Batch, actor state.Actor) bool {
	return actor.Operator && b.Level() >= operatorsRepairLevel
}

// boundKey returns a key with its makers' restrictions applied, and those restrictions. The key is nil if it is missing.
func boundKey(b *batch.Batch, id string) (*state.APIKey, state.Lineage) {
	key := batch.Load[state.APIKey](b, record.APIKey.Key(id))
	if key == nil {
		return nil, state.Lineage{}
	}
	makers := lineageOf(b, key)
	makers.Bind(key)
	return key, makers
}

// lineageOf returns the restrictions that a key's makers put on it.
func lineageOf(b *batch.Batch, key *state.APIKey) state.Lineage {
	return state.LineageOf(key.CreatedBy,
		func(id string) *state.User { return batch.Load[state.User](b, record.User.Key(id)) },
		func(id string) *state.APIKey { return batch.Load[state.APIKey](b, record.APIKey.Key(id)) })
}

// managesOwners is May for a change to an organization's customers. A test key or a key with an owner may not make one.
func managesOwners(b *batch.Batch, actor state.Actor, org string) bool {
	if _, ok := mayAct(b, actor, org); !ok || actor.KeyID == "" {
		return ok
	}
	key := batch.Load[state.APIKey](b, record.APIKey.Key(actor.KeyID))
	return key != nil && key.Owner == "" && key.Env() == state.EnvLive
}

// storedOwner loads the record of an owner without its metadata, even a deleted one. id may be "".
func storedOwner(b *batch.Batch, org, id string) *state.Owner {
	if id == "" {
		return nil
	}
	return batch.Load[state.Owner](b, record.Owner.Pair(org, id))
}
