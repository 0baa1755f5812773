// Package secret reads secrets and certificates, and encrypts the secrets that a cluster stores.
//
// [Read] takes a secret from a setting or a file. It refuses a weak secret, and one with quotes or a comment around it, which
// would silently give different keys. No error quotes a secret, and a [Secret] prints as a mask. [DeriveClusterKeys] derives a
// separate key for each use of the cluster secret.
//
// [Sealer] encrypts ("seals") and decrypts ("opens") secrets at rest. It holds several keys, so that a cluster can rotate them.
//
// [OpenCertificates] loads a listener's certificate, and [Watch] polls the files every two seconds. Polling works whether a
// tool rewrites a file, renames it, or swaps a directory behind a symbolic link. A certificate and a key that do not match are
// normal between two writes. The previous pair then stays in use until the files change again. An expired certificate is still
// served, because the node's clock may be wrong.
package secret

import (
	"bytes"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"sluice/node/base/tomlfile"
	"sluice/raftfsm/base/textfile"
)

// secretPrefix makes a Sluice secret recognisable to people and to scanners for leaked secrets.
const secretPrefix = "slsec_"

// textPrefix begins a secret that is written down as the base64url of its bytes, whatever they are. See [TextSecret].
const textPrefix = "sltext_"

// minSecretLength is the minimum length in bytes of a secret that the operator chose. Such a passphrase is weaker than 32
// random bytes, but out of reach of an offline search.
const minSecretLength = 32

// New returns a fresh secret for secrets.cluster or secrets.key: a recognisable prefix, then 32 random bytes in unpadded
// base64url.
func New() string {
	var b [32]byte
	rand.Read(b[:]) // never fails: crypto/rand ends the process instead
	return secretPrefix + base64.RawURLEncoding.EncodeToString(b[:])
}

// TextSecret encodes the exact bytes of text as a secret, without surrounding white space. It preserves the keys of a cluster
// whose older version read quotes or comments as part of the secret. A valid generated secret is returned unchanged.
func TextSecret(text []byte) (string, error) {
	text = bytes.TrimSpace(text)
	if _, err := Material("secret", string(text)); err == nil && bytes.HasPrefix(text, []byte(secretPrefix)) {
		return string(text), nil
	}
	secret := textPrefix + base64.RawURLEncoding.EncodeToString(text)
	_, err := Material("secret", secret)
	return secret, err
}

// Material checks a secret's text and returns the bytes that keys are derived from. A generated secret must be whole and alone;
// any other text must be long and not plainly repetitive. The error never quotes the secret.
func Material(name, text string) ([]byte, error) {
	text = strings.TrimSpace(text)
	encoded, generated := strings.CutPrefix(text, secretPrefix)
	raw, err := base64.RawURLEncoding.DecodeString(encoded)
	switch {
	case generated && err == nil && len(raw) == 32:
		return raw, nil
	case generated && !strings.Contains(encoded, secretPrefix) && !strings.ContainsAny(encoded, " \t\r\n"):
		return nil, fmt.Errorf("%s: %w: it begins like a generated secret but is cut or mistyped", name, ErrWeakSecret)
	case tomlfile.Quoted(text):
		return nil, fmt.Errorf("%s: there are quotes around the secret: take them out (a cluster that runs with them: docs/reference/older-versions.md#secrets-with-other-text)", name)
	case strings.Contains(strings.ToLower(text), secretPrefix), strings.LastIndex(text, textPrefix) > 0, Labelled.MatchString(text):
		return nil, fmt.Errorf("%s: there is other text around the secret, such as quotes, a name or a comment: keep the secret alone (a cluster that runs with the whole: docs/reference/older-versions.md#secrets-with-other-text)", name)
	}
	if encoded, ok := strings.CutPrefix(text, textPrefix); ok {
		if raw, err = base64.RawURLEncoding.DecodeString(encoded); err != nil {
			return nil, fmt.Errorf("%s: %w: what follows %s is cut or mistyped", name, ErrWeakSecret, textPrefix)
		}
		text = string(raw)
	}
	if len(text) < minSecretLength {
		return nil, fmt.Errorf("%s: %w: it has %d bytes and needs at least %d (`sluice secret new` makes one)", name, ErrWeakSecret, len(text), minSecretLength)
	}
	var seen [256]bool
	distinct := 0
	for i := range len(text) {
		if !seen[text[i]] {
			seen[text[i]] = true
			distinct++
		}
	}
	if distinct < 10 {
		return nil, fmt.Errorf("%s: %w: it repeats only %d different characters (`sluice secret new` makes one)", name, ErrWeakSecret, distinct)
	}
	return []byte(text), nil
}

// Read returns the [Material] of a secret. Exactly one of value and file must be set. name is the setting's name for errors.
func Read(name string, value tomlfile.Secret, file string) ([]byte, error) {
	text, err := ReadText(name, value, file)
	if err != nil {
		return nil, err
	}
	return Material(name, text)
}

// ReadText is like Read, but returns the checked text, as a client presents it in a token.
func ReadText(name string, value tomlfile.Secret, file string) (string, error) {
	text, name, err := secretSource(name, value, file)
	if err != nil {
		return "", err
	}
	if _, err := Material(name, text); err != nil {
		return "", err
	}
	return strings.TrimSpace(text), nil
}

// ReadLines reads one secret per line, and fails if there are more than most. It skips empty lines. Comments are not allowed.
func ReadLines(name string, value tomlfile.Secret, file string, most int) ([]string, error) {
	text, name, err := secretSource(name, value, file)
	if err != nil {
		return nil, err
	}
	var list []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		if strings.HasPrefix(line, "#") && strings.Contains(text, secretPrefix) {
			return nil, fmt.Errorf("%s: there is a comment next to the secrets: take it out", name)
		}
		if _, err := Material(name, line); err != nil {
			return nil, err
		}
		list = append(list, line)
	}
	if len(list) > most {
		return nil, fmt.Errorf("%s: it has %d lines, and may have %d", name, len(list), most)
	}
	return list, nil
}

// secretSource returns a secret's text and the name of the setting that it came from.
func secretSource(name string, value tomlfile.Secret, file string) (text, source string, err error) {
	switch {
	case value != "" && file != "":
		return "", "", fmt.Errorf("%s and %s_file are both set", name, name)
	case file != "":
		data, err := textfile.ReadFile(file)
		if err != nil {
			return "", "", fmt.Errorf("read %s_file: %w", name, err)
		}
		return string(data), name + "_file", nil
	case value == "":
		return "", "", fmt.Errorf("neither %s nor %s_file is set", name, name)
	}
	data, err := textfile.Decode([]byte(value))
	if err != nil {
		return "", "", fmt.Errorf("%s: %w", name, err)
	}
	return string(data), name, nil
}

// ClusterKeys are the keys derived from the cluster secret. Any holder of the secret can derive them.
type ClusterKeys struct {
	CASeed [32]byte // Ed25519 seed of the certificate authority of peers
	Gossip [32]byte // AES-256 key of memberlist
	Proof  [32]byte // HMAC key that proves the secret if nodes use the operator's certificates
	// Console is the HMAC key of the operators' sessions and links.
	Console [32]byte
	// Previous are the keys of the previous cluster secrets, while the secret is being replaced. Their Console is not used, so
	// that the replacement ends the operators' sessions.
	Previous []ClusterKeys
}

// MaxPrevious is how many previous values the cluster secret and the key for secrets at rest may each have.
const MaxPrevious = 8

// All returns the keys of the current secret, and then those of the previous ones.
func (k ClusterKeys) All() []ClusterKeys { return append([]ClusterKeys{k}, k.Previous...) }

// DeriveClusterKeys separates the uses of the one secret by HKDF-SHA-256 (RFC 5869) with a label per use.
func DeriveClusterKeys(secret []byte, previous ...[]byte) (ClusterKeys, error) {
	var keys ClusterKeys
	for _, p := range previous {
		derived, err := DeriveClusterKeys(p)
		if err != nil {
			return ClusterKeys{}, err
		}
		keys.Previous = append(keys.Previous, derived)
	}
	for label, out := range map[string][]byte{
		"sluice/v1 peer certificate authority": keys.CASeed[:],
		"sluice/v1 peer proof":                 keys.Proof[:],
		"sluice/v1 console":                    keys.Console[:],
		LabelGossipKey:                         keys.Gossip[:],
	} {
		key, err := hkdf.Key(sha256.New, secret, nil, label, len(out))
		if err != nil {
			return ClusterKeys{}, fmt.Errorf("derive key: %w", err)
		}
		copy(out, key)
	}
	return keys, nil
}

// LabelGossipKey is the HKDF label for gossip keys. Installed keys use the same label, so installing the cluster secret gives
// the cluster's first key.
const LabelGossipKey = "sluice/v1 gossip"

// ErrWeakSecret means that a secret is too short, too repetitive or mistyped. `sluice secret new` prints a good one.
var ErrWeakSecret = errors.New("weak secret")

// Labelled matches a secret with a comment beside it, or with the name of a variable before it.
var Labelled = regexp.MustCompile(`(?m)^#[ \t]|\A#.*[\r\n]|\A(export )?([A-Z][A-Z0-9]*(_[A-Z0-9]+)+|KEY|PASSWORD|SECRET|TOKEN)=[^=]`)
