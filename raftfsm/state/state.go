// Package state is the vocabulary of Sluice's replicated state: the entities that every node holds, the commands that change
// them, and their results. It is pure data with a deterministic CBOR codec: no clock, no randomness, no I/O.
//
// Start with [Command], and with [Encode] and [Decode] for its bytes in the Raft log. The comment of each command is its
// contract; package raftfsm/rules implements it. Equal values give equal bytes on every node, and bytes of older versions stay
// readable.
//
// # Conventions
//
// Times are Unix milliseconds, chosen by the proposer; 0 means unset. Ids are "<type>_<ULID in lower case>". Hashes are
// SHA-256. A field named Sealed… is encrypted with the cluster's secrets key; no field contains a secret in plain text. The
// integers in the tags are CBOR map keys. They are on disk, so a number is never reused and never changes its meaning.
//
// # Entities
//
//   - Accounts: [User], [Session], [Identity], [ProviderIssuers], [IssuerUnknown], [OnceRecord], [TokenAuth], [SeedPurpose].
//   - Organizations: [Organization], [Membership], [RoleOwner], [Actor].
//   - API keys: [APIKey], [KeyUsage], [UseTally], [KeyAuth], [Lineage], [LineageOf], [BindsScopes], [MaxKeyChain], [Sooner].
//   - Scopes: [ScopeAllows], [ScopeCovers], [ScopesWithin].
//   - Requests: [AuditEvent], [AuditFilter], [Pair], [Idempotency].
//   - The cluster: [ClusterSecrets], [SigningKey], [NodeInfo], [Settings], [GossipKeyring], [GossipKey], [ClusterLevel].
//   - The limiter: [LimiterState], [Roster], [LeaveInfo], [Loss], [LossMark], [LossJump], [StandIn], [Reset].
//
// # Commands
//
// The table in commands.go lists every command by subject, below the numbers of the commands. [CommandTypes] returns those numbers.
//
// # Results and bytes
//
//   - Results and their groups of constants: [Result], [Refusal], [CodeNotFound], [OutcomeRotated], [OutcomeNoRoom], [RowDone].
//   - Changes without a result: [ErrUnavailable], [ErrUnknown], [ErrOverloaded].
//   - The codec: [Envelope], [Encode], [Decode], [Stamp], [EncodeResult], [DecodeResult], [Marshal], [Unmarshal],
//     [ErrUnknownCommand], [ErrMalformed], [ErrTooLarge].
//   - Versions and traits: [TypeOf], [CommandTypes], [Level], [LevelOf], [Narrows], [Essential].
//   - Bounds: [MaxCommandSize], [MaxResultSize], [MaxSettingsText], [MaxGossipKeys], [MaxResealed].
package state

import (
	"bytes"
)

// Dependency names a part of the state on which the rights of some credentials rest. A rule names those that it changes, and a cache
// keeps a credential until one of its dependencies has changed. It is a hash, so a collision can only cost a look-up.
type Dependency uint64

const (
	// OnEverything is a dependency of all credentials.
	OnEverything Dependency = 0
	// OnSigningKeys is a dependency of all tokens that the cluster has issued.
	OnSigningKeys Dependency = 1
	// OnBlocks is a dependency of the table of blocked networks, and of no credential.
	OnBlocks Dependency = 2
)

// OnRecord returns the dependency on the API key, organization, user or session with this id. It covers only what decides about
// credentials. So it leaves out names and counts, and a user's password.
func OnRecord(id string) Dependency { return dependency('r', id) }

// OnAccount returns the dependency on what only a user's tokens rest on: the user's memberships with their roles and plans, and the
// e-mail address. Other organizations can change these, so the user's API keys must not depend on them.
func OnAccount(userID string) Dependency { return dependency('a', userID) }

// OnOwner returns the dependency on the terms and the switch of an organization's owner, who need not have a record yet.
func OnOwner(organizationID, owner string) Dependency {
	return dependency('o', organizationID) + dependency('w', owner)
}

// OnDenial returns the dependency on the denials of a subject or a token id of other issuers.
func OnDenial(name string) Dependency { return dependency('d', name) }

// dependency is FNV-1a. Package hash/fnv would need a copy of the name.
func dependency(kind byte, name string) Dependency {
	const offset, prime = 14695981039346656037, 1099511628211
	hash := (offset ^ Dependency(kind)) * prime
	for i := range len(name) {
		hash = (hash ^ Dependency(name[i])) * prime
	}
	return hash
}

// Environments of a key.
const (
	EnvLive = "live"
	EnvTest = "test"
)

// Env returns EnvTest for a test key, and EnvLive for any other. The result does not keep the record in memory.
func (k *APIKey) Env() string {
	if k.Environment == EnvTest {
		return EnvTest
	}
	return EnvLive
}

// EnvironmentLevel is the cluster's level from which every node tells test keys from live keys.
const EnvironmentLevel = Level5

// maxEnvironments bounds the keys that an Environments remembers, to some 10 MB.
const maxEnvironments = 100_000

// Environments remembers the environments of keys during one report. A key's environment never changes and its record is never
// deleted, so usage and audit events need not store it. The zero value is ready for use. It is not safe for concurrent use.
type Environments struct{ known map[string]string }

// Of returns the environment of the key with this id, or "" if the id is not that of a key. read returns nil for an unknown key.
func (e *Environments) Of(id []byte, read func(id string) (*APIKey, error)) (string, error) {
	env, ok := e.known[string(id)]
	if ok || !bytes.HasPrefix(id, []byte("key_")) {
		return env, nil
	}
	key, err := read(string(id))
	if err != nil || key == nil {
		return "", err
	}
	if e.known == nil {
		e.known = map[string]string{}
	}
	if len(e.known) < maxEnvironments {
		e.known[string(id)] = key.Env()
	}
	return key.Env(), nil
}

// KeysRoom returns how many bytes of a tenant's room its API keys may fill. So after a leak, a user can still replace the keys.
// It is part of the rules.
func KeysRoom(maxTenantBytes int64) int64 { return maxTenantBytes / 2 }
