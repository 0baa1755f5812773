package password

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"math/bits"
	"strconv"
	"strings"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/crypto/scrypt"
)

// passwordHash is a stored hash of one kind, with all that is needed to compare a password with it.
type passwordHash interface {
	// matches compares in a time that does not depend on where the two differ. The caller holds a slot.
	matches(p *Hasher, password string) (bool, error)
	work() hashWork
}

// readHash parses a stored hash.
func readHash(encoded string) (passwordHash, error) {
	switch {
	case isBcrypt(encoded):
		return readBcrypt(encoded, false)
	case strings.HasPrefix(encoded, bcryptSHA256):
		return readBcrypt(encoded[len(bcryptSHA256):], true)
	case strings.HasPrefix(encoded, "$pbkdf2-"):
		return readPBKDF2(encoded)
	case strings.HasPrefix(encoded, "$scrypt$"), strings.HasPrefix(encoded, "$firescrypt$"):
		return readScrypt(encoded)
	}
	h, err := parsePHC(encoded)
	if err != nil {
		return nil, err
	}
	return h, nil
}

func (h phc) matches(p *Hasher, password string) (bool, error) {
	return subtle.ConstantTimeCompare(p.derive(h.params, password, h.salt, len(h.hash)), h.hash) == 1, nil
}

func (h phc) work() hashWork { return h.params.work() }

// bcryptSHA256 is the beginning of a bcrypt hash of the password's SHA-256, in hexadecimal.
const bcryptSHA256 = "bcrypt_sha256$"

type bcryptHash struct {
	encoded string // as bcrypt writes it
	cost    int
	digest  bool // of the password's SHA-256
}

var errBcrypt = errors.New("malformed bcrypt hash")

func readBcrypt(encoded string, digest bool) (passwordHash, error) {
	const alphabet = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
	cost, err := bcrypt.Cost([]byte(encoded))
	if err != nil || !isBcrypt(encoded) || len(encoded) != 60 || strings.Trim(encoded[7:], alphabet) != "" {
		return nil, errBcrypt
	}
	return bcryptHash{encoded, cost, digest}, nil
}

func (h bcryptHash) matches(p *Hasher, password string) (bool, error) {
	if h.digest {
		password = fmt.Sprintf("%x", sha256.Sum256([]byte(password)))
	}
	return p.checkBcrypt(h.encoded, password)
}

func (h bcryptHash) work() hashWork { return hashWork{bcrypt: h.cost} }

// digests are the hashes of PBKDF2 by their place in hashWork.
var digests = [3]struct {
	name string
	new  func() hash.Hash
	size int
}{{"sha1", sha1.New, sha1.Size}, {"sha256", sha256.New, sha256.Size}, {"sha512", sha512.New, sha512.Size}}

// pbkdf2Hash has no more than the first block of the key: the others are as much work and say nothing more.
type pbkdf2Hash struct {
	digest     int // in digests
	iterations uint32
	salt, hash []byte
}

var errPBKDF2 = errors.New("malformed PBKDF2 hash")

// String renders $pbkdf2-sha256$i=600000$salt$hash.
func (h pbkdf2Hash) String() string {
	return fmt.Sprintf("$pbkdf2-%s$i=%d$%s$%s", digests[h.digest].name, h.iterations,
		base64.RawStdEncoding.EncodeToString(h.salt), base64.RawStdEncoding.EncodeToString(h.hash))
}

// readPBKDF2 reads what String renders, and nothing else.
func readPBKDF2(encoded string) (passwordHash, error) {
	parts := strings.Split(encoded, "$")
	if len(parts) != 5 {
		return nil, errPBKDF2
	}
	iterations, _ := strings.CutPrefix(parts[2], "i=")
	h, err := newPBKDF2(strings.TrimPrefix(parts[1], "pbkdf2-"), iterations, unbase64(parts[3]), unbase64(parts[4]))
	if err != nil || h.String() != encoded {
		return nil, errPBKDF2
	}
	return h, nil
}

func newPBKDF2(digest, iterations string, salt, key []byte) (pbkdf2Hash, error) {
	n, err := strconv.ParseUint(iterations, 10, 32)
	if err != nil || n == 0 || n > 1<<30 || len(salt) > maxForeignSalt {
		return pbkdf2Hash{}, errPBKDF2
	}
	for i, d := range digests {
		if d.name == digest && len(key) >= min(d.size, 20) && len(key) <= maxForeignKey {
			return pbkdf2Hash{i, uint32(n), salt, key[:min(len(key), d.size)]}, nil
		}
	}
	return pbkdf2Hash{}, errPBKDF2
}

func (h pbkdf2Hash) matches(p *Hasher, password string) (bool, error) {
	key, err := p.pbkdf2(h.digest, h.iterations, h.salt, password)
	return err == nil && subtle.ConstantTimeCompare(key[:len(h.hash)], h.hash) == 1, err
}

func (h pbkdf2Hash) work() (w hashWork) {
	w.pbkdf2[h.digest] = int64(h.iterations)
	return w
}

// pbkdf2 computes the first block of a key. The caller holds a slot.
func (p *Hasher) pbkdf2(digest int, iterations uint32, salt []byte, password string) ([]byte, error) {
	d := digests[digest]
	if p.elsewhere != nil {
		if key, err := p.elsewhere.PBKDF2([]byte(password), salt, iterations, uint8(d.size)); err == nil {
			return key, nil
		}
	}
	return pbkdf2.Key(d.new, password, salt, int(iterations), d.size)
}

type scryptHash struct {
	n, r       uint32
	p          uint8
	salt, hash []byte
	// signer is the signer key of a Firebase project. The hash is then this key, encrypted under scrypt's output. If signer is
	// nil, the hash is scrypt's output itself.
	signer []byte
}

var errScrypt = errors.New("malformed scrypt hash")

// String renders $scrypt$ln=14,r=8,p=1$salt$hash, or $firescrypt$… with the signer's key after it.
func (h scryptHash) String() string {
	text := fmt.Sprintf("scrypt$ln=%d,r=%d,p=%d$%s$%s", bits.TrailingZeros32(h.n), h.r, h.p,
		base64.RawStdEncoding.EncodeToString(h.salt), base64.RawStdEncoding.EncodeToString(h.hash))
	if h.signer != nil {
		return "$fire" + text + "$" + base64.RawStdEncoding.EncodeToString(h.signer)
	}
	return "$" + text
}

// readScrypt reads what String renders, and nothing else.
func readScrypt(encoded string) (passwordHash, error) {
	parts := strings.Split(encoded, "$")
	var ln, r, p uint32
	if len(parts) != 5 && len(parts) != 6 {
		return nil, errScrypt
	}
	if _, err := fmt.Sscanf(parts[2], "ln=%d,r=%d,p=%d", &ln, &r, &p); err != nil || ln > 31 {
		return nil, errScrypt
	}
	h, err := newScrypt(1<<ln, uint64(r), uint64(p), unbase64(parts[3]), unbase64(parts[4]))
	if len(parts) == 6 {
		h.signer = unbase64(parts[5])
	}
	if err != nil || h.String() != encoded || len(h.signer) > maxForeignKey {
		return nil, errScrypt
	}
	return h, nil
}

// newScrypt bounds what the library would refuse, and what would take all memory.
func newScrypt(n, r, p uint64, salt, key []byte) (scryptHash, error) {
	if n < 2 || n > 1<<24 || n&(n-1) != 0 || r == 0 || r > 1<<10 || n*r > 1<<25 || p == 0 || p > 1<<7 || len(salt) > maxForeignSalt || len(key) < 16 || len(key) > maxForeignKey {
		return scryptHash{}, errScrypt
	}
	return scryptHash{n: uint32(n), r: uint32(r), p: uint8(p), salt: salt, hash: key}, nil
}

func (h scryptHash) matches(p *Hasher, password string) (bool, error) {
	length := len(h.hash)
	if h.signer != nil {
		length = 32 // of a key of AES-256
	}
	key, err := p.scrypt(h.n, h.r, h.p, h.salt, password, length)
	if err == nil && h.signer != nil {
		var block cipher.Block
		if block, err = aes.NewCipher(key); err == nil {
			key = make([]byte, len(h.signer))
			cipher.NewCTR(block, make([]byte, aes.BlockSize)).XORKeyStream(key, h.signer)
		}
	}
	return err == nil && subtle.ConstantTimeCompare(key, h.hash) == 1, err
}

func (h scryptHash) work() hashWork {
	return hashWork{scrypt: int64(h.n) * int64(h.r) * int64(h.p), blocks: int64(h.n) * int64(h.r)}
}

// scrypt computes a key. The caller holds a slot.
func (p *Hasher) scrypt(n, r uint32, parallelism uint8, salt []byte, password string, length int) ([]byte, error) {
	if p.elsewhere != nil {
		if key, err := p.elsewhere.Scrypt([]byte(password), salt, n, r, parallelism, uint8(length)); err == nil {
			return key, nil
		}
	}
	return scrypt.Key([]byte(password), salt, int(n), int(r), int(parallelism), length)
}

// Bounds of imported salts and keys, in bytes. A record has room for both.
const (
	maxForeignSalt = 128
	maxForeignKey  = 128
)

// unbase64 decodes standard base64 with or without padding, also with the characters of other alphabets. It returns nil for
// anything else.
func unbase64(text string) []byte {
	text = strings.NewReplacer(".", "+", "-", "+", "_", "/").Replace(strings.TrimRight(text, "="))
	b, err := base64.RawStdEncoding.DecodeString(text)
	if err != nil {
		return nil
	}
	return b
}
