package adminapi

import "time"

// The calls about the keys that encrypt gossip. Install, use and remove are separate calls: a single call would have to wait
// for the slowest node, and could be interrupted halfway.
var (
	GetKeyring       = get[KeyringStatus]("/v1/cluster/keyring", Read)
	InstallGossipKey = post[KeyringInstall, KeyringChanged]("/v1/cluster/keyring/install", Operate)
	UseGossipKey     = post[KeyringChange, KeyringChanged]("/v1/cluster/keyring/use", Operate)
	RemoveGossipKey  = post[KeyringChange, KeyringChanged]("/v1/cluster/keyring/remove", Operate)
)

// KeyringStatus is the answer of [GetKeyring]: what the nodes seal and open gossip with. Keys are named by their
// fingerprints; none is ever shown.
type KeyringStatus struct {
	Version uint64        `json:"version"` // 0: the key that nodes derive from the cluster secret, and no other was installed yet
	Primary string        `json:"primary"` // the one that seals
	Keys    []KeyringKey  `json:"keys"`
	Nodes   []KeyringNode `json:"nodes"` // by id
	// Notes say what an operator should know: nodes that do not answer, or do not use this keyring.
	Notes []string `json:"notes"`
}

// KeyringKey is one key.
type KeyringKey struct {
	ID          string     `json:"id"`
	Primary     bool       `json:"primary"`
	InstalledAt *time.Time `json:"installed_at"` // null for the key that the cluster began with
	// InstalledOn and UsedBy count the nodes that open packets with it, and those that seal with it.
	InstalledOn int `json:"installed_on"`
	UsedBy      int `json:"used_by"`
}

// KeyringNode is the keyring in force on one member.
type KeyringNode struct {
	ID      string   `json:"id"`
	Alive   bool     `json:"alive"` // it answered just now
	Version *uint64  `json:"version"`
	Primary string   `json:"primary"`
	Keys    []string `json:"keys"`
	Problem string   `json:"problem,omitempty"`
}

// KeyringInstall is the body of [InstallGossipKey]. Without Key the node makes one.
type KeyringInstall struct {
	Key string `json:"key,omitempty"` // as `sluice secret new` prints it, or at least 32 bytes of the operator's own
}

// KeyringChange is the body of [UseGossipKey] and [RemoveGossipKey].
type KeyringChange struct {
	Key string `json:"key"` // its fingerprint
}

// KeyringChanged is the answer to installing, using or removing Key. Changed is false if there was nothing to do.
type KeyringChanged struct {
	Key     string `json:"key"`
	Changed bool   `json:"changed"`
	KeyringStatus
}
