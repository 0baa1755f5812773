package adminapi

import "time"

// The calls about the key that encrypts stored secrets.
var (
	GetSecrets       = get[SecretsStatus]("/v1/secrets", Read)
	RotateSecretsKey = post[RotateSecrets, RotatedSecrets]("/v1/secrets/rotate", Operate)
)

// SecretsStatus is the answer of [GetSecrets]. It names keys by fingerprints, which reveal nothing about them.
type SecretsStatus struct {
	Key        string           `json:"key"`        // the key in use on all nodes
	Configured string           `json:"configured"` // the answering node's first key, which a rotation would use
	Nodes      []SecretsNode    `json:"nodes"`      // members, by id
	Progress   *SecretsProgress `json:"progress"`   // null if no leader reports it
	Unused     []string         `json:"unused"`     // keys that a node still holds and that can be removed
	Problems   []string         `json:"problems"`
}

// SecretsNode lists the keys that one member holds.
type SecretsNode struct {
	ID    string   `json:"id"`
	Name  string   `json:"name"`
	Alive bool     `json:"alive"`
	Keys  []string `json:"keys"` // the configured key first; empty if the node did not answer
	// PreviousCluster is true if the node also accepts a previous cluster secret.
	PreviousCluster bool `json:"previous_cluster,omitempty"`
}

// SecretsProgress is the leader's progress in re-encrypting everything with the key in use.
type SecretsProgress struct {
	Leader     string    `json:"leader"`     // node id
	Key        string    `json:"key"`        // the key that the leader encrypts with
	Records    int       `json:"records"`    // records that hold a secret
	Checked    int       `json:"checked"`    // records checked in the current pass
	Resealed   int       `json:"resealed"`   // re-encrypted by this leader
	Unopenable int       `json:"unopenable"` // not decrypted by any of the leader's keys
	Done       bool      `json:"done"`       // nothing needs another key any more
	CheckedAt  time.Time `json:"checked_at"`
}

// RotateSecrets is the body of [RotateSecretsKey].
type RotateSecrets struct {
	// Force rotates even if some members do not answer. Every member that answers must still hold the key.
	Force bool `json:"force"`
}

// RotatedSecrets is the result of [Rotation.Rotate].
type RotatedSecrets struct {
	Key      string `json:"key"`      // in use from now on
	Previous string `json:"previous"` // needed until everything is re-encrypted
}
