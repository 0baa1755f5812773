package state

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
