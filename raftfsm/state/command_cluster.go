package state

// MaxGossipKeys is how many keys the gossip keyring can hold. An undecryptable packet costs one attempt per key.
const MaxGossipKeys = 8

// GossipKey is a key with which nodes decrypt gossip packets.
type GossipKey struct {
	ID     string `cbor:"1,keyasint"` // its fingerprint, which says nothing of the key
	Sealed []byte `cbor:"2,keyasint"` // the key, encrypted by the nodes' sealer
	// InstalledAt is in Unix milliseconds, of the proposer's clock; 0 for the key that a cluster begins with.
	InstalledAt int64 `cbor:"3,keyasint"`
}

// GossipKeyring holds the keys that encrypt and decrypt gossip packets. Until a keyring exists, the nodes derive a key from
// their shared secret.
type GossipKeyring struct {
	Version uint64      `cbor:"1,keyasint"` // from 1, each one more than the last
	Keys    []GossipKey `cbor:"2,keyasint"` // 1 to MaxGossipKeys, each id once
	Primary string      `cbor:"3,keyasint"` // id of the key that encrypts
}

// PutGossipKeyring replaces the keyring, by compare-and-set: Keyring.Version is one more than the present one's, or the command is
// refused with CodeConflict. Which nodes have which keys in use is for the proposer to find out; the log cannot know.
type PutGossipKeyring struct {
	Keyring GossipKeyring `cbor:"1,keyasint"`
	Audit   []AuditEvent  `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (PutGossipKeyring) CommandType() uint16 { return TypePutGossipKeyring }

// RecoverCluster makes a new cluster from the state of one node, after its cluster has lost the majority. It is never proposed:
// it is written into the log of the stopped node.
//
// The lost nodes may have committed entries that this node never received, such as later horizons and rosters without it. They
// may also have replaced this node's entries after Committed. So this node must not spend in windows that begin between Since
// and Until. A roster of the lost nodes governs those windows, and shares are distributed again from Until on. Rosters and
// leaves after Committed are dropped.
//
// Refused with CodeConflict if the cluster is not Previous, with CodeInvalid if ids are not usable.
type RecoverCluster struct {
	Previous  string       `cbor:"1,keyasint"` // id of the cluster as it was
	ClusterID string       `cbor:"2,keyasint"` // and from now on
	Node      string       `cbor:"3,keyasint"` // the one that is left
	Lost      []string     `cbor:"4,keyasint"` // all others, voters or not
	Until     int64        `cbor:"5,keyasint"` // Unix milliseconds: the lost nodes acted in no window that begins later
	Committed uint64       `cbor:"6,keyasint"` // up to which entry this node knows that all is committed
	Since     int64        `cbor:"7,keyasint"` // Unix milliseconds: the horizon as of that entry
	Audit     []AuditEvent `cbor:"8,keyasint"`
}

// CommandType implements Command.
func (RecoverCluster) CommandType() uint16 { return TypeRecoverCluster }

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

// MaxSettingsText is the longest document of settings, in bytes: it has to fit a command, with its audit event.
const MaxSettingsText = 48 << 10

// Settings is one version of the settings that change live.
type Settings struct {
	Version uint64 `cbor:"1,keyasint"` // from 1, each one more than the last
	// Text is a TOML document. The state does not interpret it: its meaning depends on each node's configuration, and a text
	// that one node cannot use must not stop the log.
	Text      string `cbor:"2,keyasint"`
	AppliedAt int64  `cbor:"3,keyasint"` // Unix milliseconds, of the proposer's clock
	Rollback  bool   `cbor:"4,keyasint"` // made by a rollback
	// Restores is the version whose text a rollback brought back. 0 means the empty settings before the first version.
	Restores uint64 `cbor:"5,keyasint"`
	Address  string `cbor:"6,keyasint"` // the operator's address, "" if it is unknown
	// Templates means that a segment {name} in a route's path matches any segment. In earlier versions it matches only itself.
	Templates bool `cbor:"7,keyasint,omitempty" level:"6"`
	// FileDigest is the SHA-256, in hex, of the text that was last applied from the nodes' settings_file. Later versions keep it.
	FileDigest string `cbor:"93,keyasint,omitempty" level:"8"`
}

// PutSettings makes a new version of the settings, by compare-and-set: Settings.Version is one more than the newest, or the
// command is refused with CodeConflict. The 20 newest versions are kept.
type PutSettings struct {
	Settings Settings     `cbor:"1,keyasint"`
	Audit    []AuditEvent `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (PutSettings) CommandType() uint16 { return TypePutSettings }

// SetStandby sets [NodeInfo.Standby]. A repetition changes nothing. Refused with CodeNotFound if the node has no record.
type SetStandby struct {
	Node    string `cbor:"1,keyasint"`
	Standby bool   `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (SetStandby) CommandType() uint16 { return TypeSetStandby }

// StandIn says which node lends the shares of a stopped node. Its fields are those of limiter.StandIn.
type StandIn struct {
	Node        string `cbor:"1,keyasint"`
	Incarnation uint64 `cbor:"2,keyasint"`
	Holder      string `cbor:"3,keyasint"`
	UntilMillis int64  `cbor:"4,keyasint"`
	Long        bool   `cbor:"160,keyasint,omitempty" level:"16"`
}

// SetStandIn begins, moves or ends the stand-in for one process of a node. An empty Holder ends it for good. The command needs no
// request id, because a repetition changes nothing. Refused with CodeInvalid, or with CodeConflict if Previous is not the holder.
type SetStandIn struct {
	StandIn StandIn `cbor:"1,keyasint"`
	// Previous is the holder that is replaced. It is "" for the first holder, and if the restarted node itself ends the stand-in.
	Previous string `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (SetStandIn) CommandType() uint16 { return TypeSetStandIn }

// MaxStatePart is the most data in one [StatePart], in bytes. It leaves room for the headers of the command and of the log's entry.
const MaxStatePart = maxLargeCommandSize - 256

// StatePart carries a part of a snapshot through the log. It changes nothing.
type StatePart struct {
	Data []byte `cbor:"1,keyasint"`
}

// SwitchState replaces the state with the snapshot in the parts before it. Refused with CodeConflict unless it
// [SwitchState.Follows] them, because the snapshot would undo any other entry in between.
type SwitchState struct {
	After uint64 `cbor:"1,keyasint"` // the index of the entry as of which the snapshot was made
	Parts uint64 `cbor:"2,keyasint"` // the number of entries of StatePart
}

// Follows reports whether nothing but the parts lies between the entry After and the entry with this index.
func (c SwitchState) Follows(index uint64) bool { return c.Parts > 0 && index == c.After+c.Parts+1 }

// CommandType implements Command.
func (StatePart) CommandType() uint16 { return TypeStatePart }

// CommandType implements Command.
func (SwitchState) CommandType() uint16 { return TypeSwitchState }

// Certificate is what the cluster has for one name from one certificate authority, and the progress of the next order. The record
// without a name is the cluster's account there, and has only a key, and RenewAt if that key is to be replaced.
// Times are Unix milliseconds.
type Certificate struct {
	Directory string `cbor:"1,keyasint"` // the URL of the authority's ACME directory
	Name      string `cbor:"2,keyasint"`
	// Version grows with each change. It is 0 for a record that is not stored.
	Version uint64 `cbor:"3,keyasint"`

	// These are empty until an order succeeds.
	SealedKey []byte `cbor:"4,keyasint"` // PEM, sealed for KeyPurpose
	Chain     []byte `cbor:"5,keyasint"` // PEM
	NotBefore int64  `cbor:"6,keyasint"`
	NotAfter  int64  `cbor:"7,keyasint"`
	Account   string `cbor:"8,keyasint"` // the URL of the account that has ordered it
	RenewAt   int64  `cbor:"9,keyasint"`

	// Attempts counts the orders that have begun since the last success. No order begins before RetryAt.
	Attempts int64 `cbor:"10,keyasint"`
	RetryAt  int64 `cbor:"11,keyasint"`
	// These describe the last failure since then.
	FailedAt int64  `cbor:"12,keyasint"`
	Failure  string `cbor:"13,keyasint"`
	Cure     string `cbor:"14,keyasint"`
}

// ID identifies the record.
func (c *Certificate) ID() string { return c.Directory + "\x00" + c.Name }

// KeyPurpose returns the purpose under which the key is sealed.
func (c *Certificate) KeyPurpose() string { return "certificate-key:" + c.ID() }

// PutCertificate stores or deletes a record. Refused with CodeConflict unless Certificate.Version is that of the stored record, and
// with CodeInvalid if the directory or the name is impossible.
type PutCertificate struct {
	Certificate Certificate `cbor:"1,keyasint"`
	Delete      bool        `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (PutCertificate) CommandType() uint16 { return TypePutCertificate }
