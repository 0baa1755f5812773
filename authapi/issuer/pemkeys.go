package issuer

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"sluice/raftfsm/base/textfile"
)

// This file reads public keys and certificates in PEM (RFC 7468). Package pem does not fit: it skips a damaged block without an error,
// and also one that is indented or has lost its line breaks.

const pemBegin = "-----BEGIN"

var (
	// pemBlock matches what follows pemBegin, up to the end of the block.
	pemBlock = regexp.MustCompile(`(?s)^[^-]*-----(.*?)-----END[^-]*-----`)
	// keyLike matches text that is more than a remark about a block. It may be a secret, or a key that would be lost.
	keyLike = regexp.MustCompile(`(?i)[{]|--END|private.?key|priv:|[a-z0-9+/]{60}`)
)

func isPEM(text string) bool { return !isJSON(text) && strings.Contains(text, pemBegin) }

// pemEntry is one block. If flaw is empty, it has a public key.
type pemEntry struct {
	source, flaw string
	public       any
	certificate  *x509.Certificate // nil for a bare key
}

func (set *staticKeys) readPEM(text string) error {
	parts := strings.Split(strings.ReplaceAll(text, `\n`, "\n"), pemBegin) // variables and JSON strings escape line breaks
	remarks := parts[0]
	var entries []pemEntry
	authorities := map[string]bool{}
	for _, part := range parts[1:] {
		block := pemBlock.FindStringSubmatch(part)
		if block == nil {
			entries = append(entries, pemEntry{source: part, flaw: "its BEGIN or END line is missing or damaged"})
			if strings.Contains(part, "{") {
				remarks += part
			}
			continue
		}
		remarks += "\n" + part[len(block[0]):]
		entry, err := readBlock(block[1])
		if err != nil {
			return err
		}
		entries = append(entries, entry)
		if c := entry.certificate; c != nil && string(c.RawIssuer) != string(c.RawSubject) {
			authorities[string(c.RawIssuer)] = true
		}
	}
	if keyLike.MatchString(remarks) {
		return errors.New("has JSON or a part of a key outside its PEM blocks: give either JSON, or whole blocks from -----BEGIN to -----END")
	}
	for i, entry := range entries {
		if entry.certificate != nil && authorities[string(entry.certificate.RawSubject)] {
			continue // whoever pastes a chain does not mean that its authorities may sign tokens
		}
		k, flaw := entry.key()
		set.add(i, entry.source, k, flaw)
	}
	return nil
}

// readBlock decodes the text between a block's two lines. The content decides what it is, because labels are often written by hand.
func readBlock(body string) (pemEntry, error) {
	entry := pemEntry{source: strings.Join(strings.Fields(body), "")}
	der, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(entry.source, "="))
	if err != nil {
		if strings.Contains(body, "{") {
			return entry, errors.New("has JSON inside a PEM block: give either JSON or PEM")
		}
		entry.flaw = "it is not base64, as if a character was added or lost"
		for _, r := range entry.source {
			if name := textfile.Lookalike(r); name != "" {
				entry.flaw = fmt.Sprintf("%U is %s", r, name)
			}
		}
		return entry, nil
	}
	if isPrivateKey(der) {
		return entry, errSecretKey
	}
	public, keyErr := x509.ParsePKIXPublicKey(der)
	bare, bareErr := x509.ParsePKCS1PublicKey(der)
	certificate, certificateErr := x509.ParseCertificate(der)
	switch {
	case keyErr == nil:
		entry.public = public
	case bareErr == nil:
		entry.public = bare
	case certificateErr == nil && certificate.PublicKey == nil:
		entry.certificate, entry.flaw = certificate, "the algorithm of the certificate's key is not supported: "+usualAlgorithms
	case certificateErr == nil:
		entry.public, entry.certificate = certificate.PublicKey, certificate
	case isKeyInfo(der):
		entry.flaw = fmt.Sprintf("it is a public key that cannot be used (%v): %s", keyErr, usualAlgorithms)
	default:
		entry.flaw = fmt.Sprintf("it is not a public key, and cannot be read as a certificate (%v)", certificateErr)
	}
	return entry, nil
}

const usualAlgorithms = "give an RSA key that is not restricted to RSA-PSS, or an ECDSA or Ed25519 key"

// isKeyInfo reports whether der has the form of a public key, whatever its algorithm (RFC 5280, section 4.1).
func isKeyInfo(der []byte) bool {
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	_, err := asn1.Unmarshal(der, &info)
	return err == nil
}

func isPrivateKey(der []byte) bool {
	_, notPKCS8 := x509.ParsePKCS8PrivateKey(der)
	_, notRSA := x509.ParsePKCS1PrivateKey(der)
	_, notEC := x509.ParseECPrivateKey(der)
	return notPKCS8 == nil || notRSA == nil || notEC == nil
}

// key converts the entry to a JWK without a kid, so that it meets the same rules as every other key.
func (e *pemEntry) key() (k *key, flaw string) {
	if e.flaw != "" {
		return new(key), e.flaw
	}
	raw, err := jose.JSONWebKey{Key: e.public}.MarshalJSON()
	if err != nil {
		return new(key), unsupportedKey
	}
	return readKey(raw)
}
