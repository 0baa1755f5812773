package state

// MaxResealed bounds the records of one Reseal; the size of a command does so earlier for all but the smallest.
const MaxResealed = 512

// RotateSecretsKey changes the key that encrypts secrets. The key in use is the one that decrypts ClusterSecrets.SealedCheck;
// no other record names it, so none can disagree. Refused with CodeConflict if OldCheck is no longer current, and with
// CodeNotFound if there are no secrets yet.
type RotateSecretsKey struct {
	OldCheck []byte       `cbor:"1,keyasint"`
	NewCheck []byte       `cbor:"2,keyasint"` // the same plaintext under the new key
	Audit    []AuditEvent `cbor:"3,keyasint"`
}

// CommandType implements Command.
func (RotateSecretsKey) CommandType() uint16 { return TypeRotateSecretsKey }

// Kinds of records that hold something sealed. They are on disk: never change or reuse one.
const (
	SealedRefreshKey uint8 = 1 // ClusterSecrets.SealedRefreshKey; no id
	SealedSigningKey uint8 = 2 // SigningKey.SealedSecret; the key's id
	SealedAnswer     uint8 = 3 // Idempotency.SealedBody; the record's scope
	SealedGossipKey  uint8 = 4 // GossipKey.Sealed in the keyring; the key's id
	SealedSeed       uint8 = 5 // User.SealedSeed; the user's id; from level 6 on

	SealedCertificateKey uint8 = 6 // Certificate.SealedKey; the record's ID; from level 10 on
)

// GossipKeyPurpose returns the purpose under which the gossip key with this id is sealed.
func GossipKeyPurpose(id string) string { return "gossip-key:" + id }

// Reseal replaces encrypted values with the same values under another key. It skips a record that is gone or does not match
// OldHash, so a repetition is harmless. Result.Count is the number of replaced values. If any record is malformed, the whole
// command is refused with CodeInvalid.
type Reseal struct {
	Records []ResealedRecord `cbor:"1,keyasint"` // 1 to MaxResealed
}

// CommandType implements Command.
func (Reseal) CommandType() uint16 { return TypeReseal }

// ResealedRecord is one value of a Reseal.
type ResealedRecord struct {
	Kind    uint8  `cbor:"1,keyasint"`
	ID      []byte `cbor:"2,keyasint"`
	OldHash []byte `cbor:"3,keyasint"` // SHA-256 of the sealed value that is replaced
	Sealed  []byte `cbor:"4,keyasint"`
}
