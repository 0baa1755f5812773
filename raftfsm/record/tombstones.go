package record

import (
	"crypto/sha256"

	"sluice/raftfsm/state"
)

// Ending says how a record has ended, so that an older copy from a backup brings back no more than a deletion has taken.
// It is the value of a Tombstone, and holds no names.
type Ending struct {
	// At is the log's time of the end. It is 0 for a key, whose tombstone stays as long as its record.
	At int64 `cbor:"1,keyasint,omitempty"`
	// Alone is true if the record did not end with a larger one: a member was removed, or an owner or an organization was deleted by
	// itself. For a key it means that its owner was deleted.
	Alone bool `cbor:"2,keyasint,omitempty"`
	// Digests has a [state.HashDigest] for each way into a user's account, or one for a key's erased terms.
	Digests []string `cbor:"3,keyasint,omitempty"`

	RevokedAt int64  `cbor:"4,keyasint,omitempty"` // of a key, as the deletion has left it
	Role      string `cbor:"5,keyasint,omitempty"` // of a member
	Disabled  bool   `cbor:"6,keyasint,omitempty"` // of an owner
	TOTPStep  int64  `cbor:"7,keyasint,omitempty"` // of a user

	Runs []state.RevocationRun `cbor:"8,keyasint,omitempty" level:"9"` // at RunsKey, oldest first
}

// ExpiringTombstones is the prefix of the tombstones that have an Ending.At. Callers must not change it.
var ExpiringTombstones = Tombstone.Key("t")

// TombstoneKey returns the key of the tombstone for the record at a key. It is a hash, because an owner's id may be a name.
func TombstoneKey(at []byte) []byte {
	if KindOf(at) == APIKey {
		return Tombstone.Key(string(at))
	}
	hash := sha256.Sum256(at)
	return Tombstone.Key("t" + string(hash[:16]))
}

// Revoked reports whether nothing but the deletion has revoked the key. e may be nil.
func (e *Ending) Revoked(key *state.APIKey) bool {
	return e != nil && key.RevokedAt != 0 && e.RevokedAt == key.RevokedAt
}

// RevokedByDeletion reports whether nothing but a deletion has revoked a key, so that it could return from a backup.
func (v *View) RevokedByDeletion(key *state.APIKey) (bool, error) {
	ending, err := one[Ending](v, TombstoneKey(APIKey.Key(key.ID)))
	return ending.Revoked(key), err
}
