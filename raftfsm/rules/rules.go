// Package rules defines what each command changes in the replicated state.
//
// Start with [Apply], which leads to one function for each command. The contract of a command is the comment of its type in package
// state. The rules read through [record.Reader] and collect their changes in a [batch.Batch], which the caller commits.
// [PutUser] and its siblings write one entity with its index entries, for the rules and for code that fills a store directly.
//
// # Guarantees
//
//   - The changes depend only on the records and the entry. No rule reads a clock, randomness or the environment, and no map order
//     reaches a record. If a rule needs the time, it takes the command's or the log's.
//   - A refused command changes no entity. A malformed command is refused and causes no error: it is in the log of every node,
//     so an error would stop them all.
//   - A command that is retried under the same request id takes effect once ([batch.Requests]).
//   - A command is refused if its changes do not fit into one transaction, or if its rule panics ([batch.Batch.Run]).
//   - Input within the documented bounds fits. A rule whose work grows with the stored data counts the bytes that it has written
//     ([batch.Batch.Written]), and leaves the rest to later entries. TestLargest_Long in package raftfsm has a row for each command.
//
// # Changing a rule
//
// Old entries are applied again after a restart, and different versions run side by side during an upgrade. So a rule or a bound
// must never change for an entry that may already exist. Add a command, or make the new behaviour depend on the cluster's level
// ([state.Level]). Otherwise replicas would differ. This applies to the fix for a panic too.
//
// A rule that changes what a credential can do, or what requests report about it, must touch each [state.Dependency] that it changes.
// Otherwise caches would keep the old rights for as long as the node runs.
//
// Most tests of the rules are in package raftfsm (rules*_test.go), where they also pass through restarts and snapshots.
package rules

import (
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/state"
)

// Bounds that keep every record and every command's work small whatever a proposer sends. They are part of the rules:
// changing one makes replicas differ, unless it comes with a new command type.
const (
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

func validName(name string) bool { return name != "" && len(name) <= maxName }

func validScopes(scopes []string) bool {
	return len(scopes) <= maxScopes && !slices.ContainsFunc(scopes, func(scope string) bool { return scope == "" || len(scope) > maxScopeName })
}

// idsUnder returns what follows prefix in the first keys of an index, ascending.
func idsUnder(b *batch.Batch, prefix []byte, limit int) (ids []string) {
	for _, r := range b.Scan(prefix, prefix, limit) {
		ids = append(ids, string(r.Key[len(prefix):]))
	}
	return ids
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

// covers reports whether an actor with these grants (see mayAct) can give scopes away.
func covers(grants *[]string, scopes []string) bool {
	return grants == nil || state.ScopeCovers(*grants, scopes)
}
