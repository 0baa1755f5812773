package credential

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"hash/crc32"
	"regexp"
	"strings"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// An API key is a prefix + "_" + environment + "_" + 32 base62 characters of randomness (190 bits) + 6 base62 characters of the
// CRC-32 (IEEE) of everything before them. The checksum is not secret: it lets a mistyped key fail without a question to the leader.
const (
	keyRandomLen   = 32
	keyChecksumLen = 6
	keyBodyLen     = keyRandomLen + keyChecksumLen
	keyShownLen    = 4 // random characters that listings show
	maxKeyPrefix   = 16
	// DefaultKeyPrefix begins the keys of a cluster that has not chosen a prefix.
	DefaultKeyPrefix = "sk"
	base62           = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
)

// Environments of a key.
const (
	EnvLive = state.EnvLive
	EnvTest = state.EnvTest
)

// NewKey makes a key for env ("live" or "test"): the secret to show once, the hash to store and the prefix to show in
// listings.
func NewKey(env string) (secret string, hash [32]byte, prefix string) {
	return newKey(DefaultKeyPrefix, env)
}

// NewKey is like the function NewKey, with the configured prefix.
func (s *Store) NewKey(env string) (secret string, hash [32]byte, prefix string) {
	if s.cfg.Auth.KeyPrefix == "" {
		return NewKey(env)
	}
	return newKey(s.cfg.Auth.KeyPrefix, env)
}

func newKey(prefix, env string) (secret string, hash [32]byte, shown string) {
	head := prefix + "_" + env + "_"
	b := appendChecksum(appendRandomBase62([]byte(head), keyRandomLen))
	return string(b), sha256.Sum256(b), string(b[:len(head)+keyShownLen])
}

var keyPrefixForm = regexp.MustCompile(`^[a-z](_?[a-z0-9])+$`)

// KeyPrefixProblem returns why new keys cannot begin with prefix, or "" if they can.
func KeyPrefixProblem(prefix string) string {
	if len(prefix) > maxKeyPrefix || !keyPrefixForm.MatchString(prefix) {
		return `want 2 to 16 lower-case letters, digits and inner underscores, with a letter first, as in "acme"`
	}
	switch first, _, _ := strings.Cut(prefix, "_"); first {
	case web.IDKey, web.IDUser, web.IDOrganization, strings.TrimSuffix(RefreshPrefix, "_"):
		return "want a prefix that differs from those of ids and refresh tokens"
	}
	return ""
}

// KeyForm reports whether b has the form of a key that Sluice makes, with any prefix. It does not test the checksum.
func KeyForm(b []byte) bool {
	n := len(b) - keyBodyLen - len("_live_")
	return n > 0 && n <= maxKeyPrefix && beginsWithEnvironment(b[n:])
}

func beginsWithEnvironment(b []byte) bool {
	return bytes.HasPrefix(b, []byte("_live_")) || bytes.HasPrefix(b, []byte("_test_"))
}

// appendRandomBase62 appends n uniform base62 characters. Bytes from 248 on are thrown away: 248 = 4·62, so that no
// character is likelier than another.
func appendRandomBase62(b []byte, n int) []byte {
	var buf [64]byte
	for n > 0 {
		rand.Read(buf[:]) // never fails: crypto/rand ends the process instead
		for _, c := range buf {
			if c < 248 && n > 0 {
				b = append(b, base62[c%62])
				n--
			}
		}
	}
	return b
}

func appendChecksum(b []byte) []byte {
	digits := checksum(b)
	return append(b, digits[:]...)
}

func checksum(b []byte) (digits [keyChecksumLen]byte) {
	sum := crc32.ChecksumIEEE(b)
	for i := keyChecksumLen - 1; i >= 0; i-- {
		digits[i] = base62[sum%62]
		sum /= 62
	}
	return digits
}

// looksLikeKey reports whether b begins like a key that Sluice makes, well-formed or not.
// The checksum tells the keys of earlier prefixes, so no list of those is needed.
func looksLikeKey(b []byte, prefix string) bool {
	if n := len(prefix); n > 0 && len(b) > n && string(b[:n]) == prefix && beginsWithEnvironment(b[n:]) {
		return true
	}
	return len(b) >= 3 && b[0] == 's' && b[1] == 'k' && b[2] == '_' || validAPIKey(b)
}

// validAPIKey checks form and checksum, without a look-up or an allocation.
func validAPIKey(b []byte) bool {
	if !KeyForm(b) {
		return false
	}
	for _, c := range b[len(b)-keyBodyLen:] {
		if !web.IsBase62(c) {
			return false
		}
	}
	return checksum(b[:len(b)-keyChecksumLen]) == [keyChecksumLen]byte(b[len(b)-keyChecksumLen:])
}
