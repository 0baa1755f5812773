// Package node runs one Sluice node: it reads the configuration, opens the data directory, forms or finds the cluster,
// replicates the state through Raft, gossips the limiter's packets and serves the public API.
//
// Start with [Open], which returns a running [Node], and [Node.Run], which waits for the end. [LoadConfig] reads what
// Open takes. The order of start and stop, with the reasons, stands at the top of start.go; DESIGN.md says why the parts
// are as they are.
//
// Guarantees. Two processes never share a data directory. A cluster is formed once, by all initial members together,
// never by a count or a time-out. A node that lost its log but not its identity refuses to start. Every connection
// between nodes is mutually authenticated under the cluster secret before a byte of it is believed.
//
// The package knows no HTTP payload of the public API: package authapi does, over the small interfaces that this
// package implements.
package node

import (
	"crypto/tls"
	"crypto/x509"
	"time"

	"sluice/authapi/web"
	"sluice/node/datadir"
	"sluice/node/secret"
	"sluice/node/tomlfile"
)

// AdminProblem is an error of the admin API. See [web.AdminProblem].
type AdminProblem = web.AdminProblem

// AdminFieldError is one mistake of an [AdminProblem].
type AdminFieldError = web.AdminFieldError

// Types of package [secret].
type (
	// PeerIdentity is what a peer's certificate says.
	PeerIdentity = secret.PeerIdentity
	// Sealer encrypts secrets at rest with AES-256-GCM under a key derived from secrets.key: version, 12 random bytes of nonce,
	// ciphertext.
	Sealer = secret.Sealer
	// Secret is a text that prints as "(set)" or "".
	Secret = secret.Secret
)

// ErrWeakSecret: a secret is too short or too plain to be one. `sluice secret new` prints a good one.
var ErrWeakSecret = secret.ErrWeakSecret

// NewSecret returns a fresh secret for secrets.cluster or secrets.key: 32 random bytes in unpadded base64url behind a recognisable
// prefix. See [secret.New].
func NewSecret() string {
	return secret.New()
}

// TextSecret returns a secret with exactly the bytes of text, but for spaces around them. See [secret.TextSecret].
func TextSecret(text []byte) (string, error) {
	return secret.TextSecret(text)
}

// ParseCertificates returns all certificates of a PEM file, in its order. See [secret.ParseCertificates].
func ParseCertificates(text []byte) ([]*x509.Certificate, error) {
	return secret.ParseCertificates(text)
}

// ParseKeyPair returns the certificate, with its chain, and the key of two PEM files. See [secret.ParseKeyPair].
func ParseKeyPair(certificate, key []byte) (tls.Certificate, error) {
	return secret.ParseKeyPair(certificate, key)
}

// Errors of package [datadir].
var (
	// ErrDataDirInUse: another process holds the data directory.
	ErrDataDirInUse = datadir.ErrDataDirInUse
	// ErrNotDataDir: data_dir is a directory with files that no node has put there.
	ErrNotDataDir = datadir.ErrNotDataDir
	// ErrLeft: this data directory is of a node that left the cluster for good; another node has its shares.
	ErrLeft = datadir.ErrLeft
	// ErrRecovering: a recovery of the data directory was cut off.
	ErrRecovering = datadir.ErrRecovering
)

// NodeID is the id of the node whose data directory that is. See [datadir.NodeID].
func NodeID(dataDirectory string, now time.Time) (string, error) {
	return datadir.NodeID(dataDirectory, now)
}

// Types of package [tomlfile].
type (
	// Mistake is one thing that is wrong with a configuration.
	Mistake = tomlfile.Mistake
	// Duration is a time.Duration written as "1s" or "15m".
	Duration = tomlfile.Duration
)

// EnvironmentName is the variable that overrides a setting: "limits.anonymous.limit" is SLUICE_LIMITS__ANONYMOUS__LIMIT. See
// [tomlfile.EnvironmentName].
func EnvironmentName(key string) string {
	return tomlfile.EnvironmentName(key)
}
