// Package record defines where each record of the replicated state is in an ordered store, and how it is found.
//
// Start with [Kind], which lists the layout of all keys, and [View], which serves the API's reads.
// Both work on any store that implements [Reader]: a node uses Badger, and tests use package recordtest.
// All reads are here, the cached ones too, so tests in memory run the same code as a node.
//
// # Guarantees
//
// Keys and values are on disk and in snapshots, so their meaning never changes. [Check] rejects what this version cannot read.
// Each call of a View sees one moment of the state.
//
// # The record decides
//
// A revocation is never the mere absence of a record, because a lost deletion would undo it. A revoked key keeps its record and
// both hashes, and an ended session keeps its record. Indexes and the hints of a [Reading] only say where to look.
// For example, [View.KeyByHash] compares the hash with the key's record, so a stale index entry grants nothing.
//
// # The cache
//
// Many keys and tokens share an organization, a parent key or a user. A View caches these facts for as long as the epoch stays the same
// (facts.go). It reads the epoch before the records. In the other order, it could cache an old fact under a new epoch.
// The facts are not copied into the index of hashes: they would then have to be kept equal in two places.
package record
