package issuer

import (
	"bytes"
	"crypto/fips140"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/subtle"
	"slices"

	"filippo.io/bigmod"
)

// usualExponent is the public exponent of practically every RSA key.
const usualExponent = 65537

// sha256Info is the DER encoding of a DigestInfo for SHA-256, without the digest (RFC 8017, section 9.2).
const sha256Info = "\x30\x31\x30\x0d\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x01\x05\x00\x04\x20"

// rs256Key checks the signatures that nearly all issuers make. It takes the steps of crypto/rsa with the same arithmetic, but
// prepares the modulus only once. crypto/rsa does that for every signature, which costs more than reading a token.
type rs256Key struct {
	modulus *bigmod.Modulus
	padding []byte // everything before the digest
}

// prepareRS256 returns nil for an unusual key and in FIPS mode. The library then checks the signatures.
func prepareRS256(public *rsa.PublicKey) *rs256Key {
	if public.E != usualExponent || public.N.Bit(0) == 0 || public.N.BitLen() < minRSABits || fips140.Enabled() {
		return nil
	}
	modulus, err := bigmod.NewModulus(public.N.Bytes())
	if err != nil {
		return nil
	}
	filler := bytes.Repeat([]byte{0xff}, modulus.Size()-3-len(sha256Info)-sha256.Size)
	return &rs256Key{modulus, slices.Concat([]byte{0, 1}, filler, []byte{0}, []byte(sha256Info))}
}

// verifies follows RFC 8017, section 8.2.2. It compares every byte with the only valid encoding, and parses nothing.
func (k *rs256Key) verifies(text, signature []byte) bool {
	if len(signature) != k.modulus.Size() {
		return false
	}
	number, err := bigmod.NewNat().SetBytes(signature, k.modulus)
	if err != nil {
		return false // not below the modulus
	}
	encoded := bigmod.NewNat().ExpShortVarTime(number, usualExponent, k.modulus).Bytes(k.modulus)
	digest := sha256.Sum256(text)
	return subtle.ConstantTimeCompare(encoded[:len(k.padding)], k.padding)&subtle.ConstantTimeCompare(encoded[len(k.padding):], digest[:]) == 1
}
