// Package secret reads secrets and certificates, and encrypts the secrets that a cluster stores.
//
// Start with [Read], [Sealer] and [OpenCertificates]. No error quotes a secret, and a [Secret] prints as a mask. If a certificate's
// files change into something unusable, the previous certificate stays in use.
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
	"unicode/utf8"

	"sluice/authapi/textfile"
)

// secretPrefix makes a Sluice secret recognisable to people and to scanners for leaked secrets.
const secretPrefix = "slsec_"

// textPrefix begins a secret that is written down as the base64url of its bytes, whatever they are. See [TextSecret].
const textPrefix = "sltext_"

// minSecretLength is the least length of a secret of the operator's own making, in bytes. A passphrase of that length
// is no match for 32 random bytes, but it is out of reach of an offline search.
const minSecretLength = 32

// New returns a fresh secret for secrets.cluster or secrets.key: 32 random bytes in unpadded base64url behind a
// recognisable prefix.
func New() string {
	var b [32]byte
	rand.Read(b[:]) // never fails: crypto/rand ends the process instead
	return secretPrefix + base64.RawURLEncoding.EncodeToString(b[:])
}

// TextSecret returns a secret with exactly the bytes of text, but for spaces around them. Versions that took a file as it stood made such
// secrets of a generated one with quotes around it. A text that is a secret as it stands is returned unchanged.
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
	case Quoted(text):
		return nil, fmt.Errorf("%s: there are quotes around the secret: take them out (a cluster that runs with them: docs/upgrade.md)", name)
	case strings.Contains(strings.ToLower(text), secretPrefix), strings.LastIndex(text, textPrefix) > 0, Labelled.MatchString(text):
		return nil, fmt.Errorf("%s: there is other text around the secret, such as quotes, a name or a comment: keep the secret alone (a cluster that runs with the whole: docs/upgrade.md)", name)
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

// Read takes a secret from the value itself or from a file, never from both.
func Read(name string, value Secret, file string) ([]byte, error) {
	text, err := ReadText(name, value, file)
	if err != nil {
		return nil, err
	}
	return Material(name, text)
}

// ReadText is Read without the derivation: the checked text, which a token is presented as.
func ReadText(name string, value Secret, file string) (string, error) {
	text, name, err := secretSource(name, value, file)
	if err != nil {
		return "", err
	}
	if _, err := Material(name, text); err != nil {
		return "", err
	}
	return strings.TrimSpace(text), nil
}

// ReadLines takes up to most secrets, one a line. Empty lines do not count, and there may be no others.
func ReadLines(name string, value Secret, file string, most int) ([]string, error) {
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
			return nil, fmt.Errorf("%s: there is a comment beside the secrets: take it out", name)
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

// secretSource is the text of a secret, and what errors about it name.
func secretSource(name string, value Secret, file string) (text, source string, err error) {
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

// ClusterKeys are the keys derived from the cluster secret. Who holds the secret is a peer.
type ClusterKeys struct {
	CASeed [32]byte // Ed25519 seed of the certificate authority of peers
	Gossip [32]byte // AES-256 key of memberlist
	Proof  [32]byte // of connections between nodes with certificates of an operator's own
}

// DeriveClusterKeys separates the uses of the one secret by HKDF-SHA-256 (RFC 5869) with a label per use.
func DeriveClusterKeys(secret []byte) (ClusterKeys, error) {
	var keys ClusterKeys
	for label, out := range map[string][]byte{
		"sluice/v1 peer certificate authority": keys.CASeed[:],
		"sluice/v1 peer proof":                 keys.Proof[:],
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

// LabelGossipKey separates keys of gossip from whatever else is derived from the same secret. The cluster secret given as a key is
// the key that a cluster begins with.
const LabelGossipKey = "sluice/v1 gossip"

// ErrWeakSecret means that a secret is too short or too plain to be one. `sluice secret new` prints a good one.
var ErrWeakSecret = errors.New("weak secret")

// Quotes are all characters that people and programs put around a text.
const Quotes = "\"'`“”„‟‘’‚‛«»"

// Quoted reports whether quotes stand around a text.
func Quoted(text string) bool {
	first, size := utf8.DecodeRuneInString(text)
	last, _ := utf8.DecodeLastRuneInString(text)
	return len(text) > size && strings.ContainsRune(Quotes, first) && strings.ContainsRune(Quotes, last)
}

// Labelled matches a secret with a comment beside it, or with the name of a variable before it.
var Labelled = regexp.MustCompile(`(?m)^#[ \t]|\A#.*[\r\n]|\A(export )?([A-Z][A-Z0-9]*(_[A-Z0-9]+)+|KEY|PASSWORD|SECRET|TOKEN)=[^=]`)
