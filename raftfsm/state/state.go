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
