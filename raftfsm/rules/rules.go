// Package rules says what each command changes in the replicated state.
//
// Start with [Apply], which leads to one function for each command. The contract of a command stands beside its type in package
// state. The rules read through [record.Reader] and collect their changes in a [Batch], which the caller commits.
// [PutUser] and its siblings write one entity with its index entries, for the rules and for whoever fills a store directly.
//
// # Guarantees
//
//   - The changes depend only on the records and the entry. No rule reads a clock, randomness or the environment, and no map order
//     reaches a record. If a rule needs the time, it takes the command's or the log's (logtime.go).
//   - A refused command changes no entity. A malformed command is refused and causes no error: it is in the log of every node,
//     so an error would stop them all.
//   - A command that is retried under the same request id takes effect once (requests.go).
//   - Every command fits into one transaction. The bounds in this file ensure that, and a test builds the largest command.
//
// # Changing a rule
//
// Old entries are applied again after a restart, and different versions run side by side during an upgrade. So a rule or a bound
// must never change for an entry that may already exist. Add a command, or make the new behaviour depend on the cluster's level
// ([state.Level]). Otherwise replicas would differ.
//
// A rule that changes what a credential can do, or what requests tell about it, must touch each [state.Dependency] that it changes.
// Otherwise caches would keep the old rights for as long as the node runs.
//
// Most tests of the rules are in package raftfsm (rules*_test.go), where they also pass through restarts and snapshots.
package rules

import (
	"bytes"
	"strings"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Bounds that keep every record and every command's work small whatever a proposer sends. They are part of the rules:
// changing one makes replicas differ, unless it comes with a new command type.
const (
	maxID        = 64   // bytes of an id
	maxName      = 512  // bytes of a user name, an e-mail, an organization's or a key's name
	maxAgent     = 1024 // bytes kept of a session's user agent
	maxAddress   = 64   // bytes kept of a session's address
	maxReason    = 64   // bytes kept of why a session ended
	maxSessions  = 1000 // live sessions of one user, whatever MaxSessions says
	maxPrune     = 1000 // removals of one kind by one Prune
	maxScopes    = 256
	maxNodes     = 128
	maxScopeName = 128
	maxLeaves    = 1024 // leaves that are kept: each is part of one record
	// Members of one organization and memberships of one user: what ends either does so in one entry.
	maxMembers     = 1000
	maxMemberships = 1000
	// maxLooks is how many memberships ending one account looks at, over all its organizations.
	maxLooks = 20_000
	maxEnded = 300 // organizations that go with one account
)

func refuse(code string) state.Result { return state.Result{Refused: code} }

// validID reports whether an id can be part of a key.
func validID(id string) bool {
	return id != "" && len(id) <= maxID && strings.IndexByte(id, 0) < 0
}

func validName(name string) bool { return name != "" && len(name) <= maxName }

func validScopes(scopes []string) bool {
	if len(scopes) > maxScopes {
		return false
	}
	for _, scope := range scopes {
		if scope == "" || len(scope) > maxScopeName {
			return false
		}
	}
	return true
}

// clip shortens text to size bytes. Text on which no decision depends is shortened instead of refused.
func clip(text string, size int) string {
	if len(text) <= size {
		return text
	}
	// Not inside a character: the record's text must stay valid UTF-8.
	for size > 0 && text[size]&0xC0 == 0x80 {
		size--
	}
	return text[:size]
}

// replayed looks for the record of the command's Idempotency-Key; ok means that the result is the answer.
func replayed(b *Batch, wanted *state.Idempotency) (result state.Result, ok bool) {
	if wanted == nil {
		return state.Result{}, false
	}
	if len(wanted.Scope) != record.HashSize {
		return refuse(state.CodeInvalid), true
	}
	answer := load[state.Idempotency](b, record.Idempotency.Key(string(wanted.Scope)))
	switch {
	case answer == nil:
		return state.Result{}, false
	case !bytes.Equal(answer.Fingerprint, wanted.Fingerprint):
		return refuse(state.CodeIdempotencyMismatch), true
	}
	return state.Result{Replay: answer}, true
}

// rememberAnswer keeps the record of the command's Idempotency-Key.
func rememberAnswer(b *Batch, answer *state.Idempotency) {
	if answer == nil {
		return
	}
	b.store(record.Idempotency.Key(string(answer.Scope)), answer)
	b.put(record.IdempotencyAge.Timed(answer.CreatedAt, string(answer.Scope)), nil)
}

// audit records events. One whose id exists is left as it is; one without a usable id is dropped, because an audit record must
// not be what refuses a revocation.
func audit(b *Batch, events []state.AuditEvent) {
	for i := range events {
		event := &events[i]
		if !validID(event.ID) || event.OrganizationID != "" && !validID(event.OrganizationID) {
			continue
		}
		seen := record.AuditTime.Key(event.ID)
		if b.has(seen) {
			continue
		}
		b.put(seen, record.AppendTime(nil, event.At))
		b.store(record.Audit.Timed(event.At, event.ID), event)
		if event.OrganizationID != "" {
			b.put(record.OrgAuditKey(event.OrganizationID, event.At, event.ID), nil)
		}
	}
}

// activeUser loads a user that is neither deleted nor disabled.
func activeUser(b *Batch, id string) *state.User {
	user := load[state.User](b, record.User.Key(id))
	if user == nil || user.DeletedAt != 0 || user.DisabledAt != 0 {
		return nil
	}
	return user
}

// liveOrg loads an organization that is not deleted.
func liveOrg(b *Batch, id string) *state.Organization {
	org := load[state.Organization](b, record.Org.Key(id))
	if org == nil || org.DeletedAt != 0 {
		return nil
	}
	return org
}

// may reports whether the actor may make changes in the organization. For a key, grants are the scopes that it may pass on; for
// a user they are nil, because the role decides. An actor without roles or scopes has no permissions, so a forgotten check
// fails.
func may(b *Batch, actor state.Actor, org string) (grants *[]string, ok bool) {
	switch {
	case liveOrg(b, org) == nil:
	case actor.Operator:
		return nil, true
	case actor.UserID != "" && actor.KeyID == "":
		if activeUser(b, actor.UserID) == nil {
			return nil, false
		}
		member := load[state.Membership](b, record.Member.Pair(org, actor.UserID))
		if member == nil {
			return nil, false
		}
		for _, role := range actor.Roles {
			if role == member.Role {
				return nil, true
			}
		}
	case actor.KeyID != "" && actor.UserID == "":
		key, makers := boundKey(b, actor.KeyID)
		if key == nil || key.RevokedAt != 0 || key.OrganizationID != org || key.ExpiresAt != 0 && key.ExpiresAt <= b.at.Time {
			return nil, false
		}
		// A chain of makers that is too long disables nothing here: such keys are invalid in any case (View.KeyAuth), and
		// entries older than that bound must apply as they did.
		if len(actor.Scopes) == 0 || !state.ScopeCovers(key.Scopes, actor.Scopes) || makers.Disabled || key.DisabledBy != "" {
			return nil, false
		}
		return &key.Scopes, true
	}
	return nil, false
}

// boundKey returns a key with its makers' restrictions applied, and those restrictions. The key is nil if it is missing.
func boundKey(b *Batch, id string) (*state.APIKey, state.Lineage) {
	key := load[state.APIKey](b, record.APIKey.Key(id))
	if key == nil {
		return nil, state.Lineage{}
	}
	makers := lineageOf(b, key)
	makers.Bind(key)
	return key, makers
}

func lineageOf(b *Batch, key *state.APIKey) state.Lineage {
	return state.LineageOf(key.CreatedBy,
		func(id string) *state.User { return load[state.User](b, record.User.Key(id)) },
		func(id string) *state.APIKey { return load[state.APIKey](b, record.APIKey.Key(id)) })
}

// covers reports whether an actor with these grants (see may) can give scopes away.
func covers(grants *[]string, scopes []string) bool {
	return grants == nil || state.ScopeCovers(*grants, scopes)
}
