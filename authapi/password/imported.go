package password

import (
	"errors"
	"strings"

	"golang.org/x/crypto/bcrypt"
)

// Bounds of imported hashes: each sign-in with one costs that much.
const (
	maxImportedMemoryKiB  = 1 << 18
	maxImportedIterations = 16
	maxBcryptCost         = 14
	maxPBKDF2Iterations   = 4_000_000
	maxScryptBlocks       = 1 << 21 // of 128 bytes: 256 MiB
)

// isBcrypt reports whether encoded has the prefix of a bcrypt hash.
func isBcrypt(encoded string) bool {
	return strings.HasPrefix(encoded, "$2a$") || strings.HasPrefix(encoded, "$2b$") || strings.HasPrefix(encoded, "$2y$")
}

// Foreign reports whether a stored hash is of a kind that Sluice never makes, so that only an import can have brought it.
func Foreign(encoded string) bool {
	hash, err := readHash(encoded)
	_, own := hash.(phc)
	return err == nil && !own
}

// ImportedHash converts another system's hash to the stored form. If the hash is unsupported or too expensive, wrong says why.
func (p *Hasher) ImportedHash(text string) (encoded, wrong string) {
	encoded = foreignHash(text)
	h, err := readHash(encoded)
	if err != nil {
		return "", unreadable(strings.TrimSpace(text))
	}
	switch h := h.(type) {
	case phc:
		if h.params.memoryKiB > maxImportedMemoryKiB || h.params.iterations > maxImportedIterations {
			return "", "has argon2id parameters above m=262144,t=16"
		}
		return encoded, ""
	case bcryptHash:
		if h.cost > maxBcryptCost {
			return "", "has a bcrypt cost above 14"
		}
		if !h.digest {
			return encoded, ""
		}
	case pbkdf2Hash:
		if h.iterations > maxPBKDF2Iterations {
			return "", "has more than 4,000,000 iterations of PBKDF2"
		}
	case scryptHash:
		if memory := h.n * h.r; memory > maxScryptBlocks || memory*uint32(h.p) > 2*maxScryptBlocks {
			return "", "has scrypt parameters that take more than 256 MiB, or as much work as 512 MiB do"
		}
	}
	return encoded, ""
}

// unreadable says what is wrong with a text that is no supported hash.
func unreadable(text string) string {
	spring, isSpring := strings.CutPrefix(strings.ToLower(text), "{pbkdf2}")
	identity := unbase64(text)
	switch {
	case strings.HasPrefix(text, "!"):
		return "is Django's mark for a user without a password: leave the field out"
	case isSpring && springPBKDF2("pbkdf2@springsecurity_v5_8", spring) != "":
		return "has the length of Spring Security 5.8: write {pbkdf2@SpringSecurity_v5_8} in place of {pbkdf2}"
	case len(identity) == 49 && identity[0] == 0:
		return "is of ASP.NET Identity 2: decode it, and write $pbkdf2-sha1$i=1000$SALT$HASH with its bytes 2 to 17 and 18 to 49 in base64"
	}
	return "must be a hash of argon2id, bcrypt, PBKDF2 or scrypt, in one of the forms of docs/identify/imports.md"
}

// Implausible returns a warning if a stored hash has parameters that no system uses, or "". It was then converted wrongly.
func Implausible(encoded string) string {
	const fewest = 1000 // of RFC 2898, in the year 2000
	h, _ := readHash(encoded)
	if derived, ok := h.(pbkdf2Hash); ok && derived.iterations < fewest {
		return "the password_hash is PBKDF2 with under 1,000 iterations, so no password may match it: " +
			"check its algorithm, which is argon2id in Keycloak 25 and later"
	}
	return ""
}

// checkBcrypt compares in a time that does not depend on where the two differ. encoded is well-formed. The caller holds a slot.
func (p *Hasher) checkBcrypt(encoded, password string) (bool, error) {
	if p.elsewhere != nil {
		if ok, err := p.elsewhere.Bcrypt([]byte(encoded), []byte(password)); err == nil {
			return ok, nil
		}
	}
	err := bcrypt.CompareHashAndPassword([]byte(encoded), []byte(password))
	if errors.Is(err, bcrypt.ErrMismatchedHashAndPassword) {
		return false, nil
	}
	return err == nil, err
}

// weak reports whether a hash is not argon2id or its cost is below the floor.
func (p *Hasher) weak(encoded string) bool {
	h, err := parsePHC(encoded)
	return err != nil || h.params.memoryKiB < p.floor.memoryKiB || h.params.iterations < p.floor.iterations
}

// Outdated reports whether a hash that has just matched should be replaced: it is weak, foreign, or of a password that was not
// normalized.
func (p *Hasher) Outdated(encoded string, found Match) bool {
	return found == oldMatch || p.weak(encoded)
}
