package secret

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"sluice/raftfsm/base/textfile"
)

// pemBlock is a block of a PEM file and the line that it begins in, from 1.
type pemBlock struct {
	*pem.Block
	line int
}

// almostPEM matches the first or the last line of a block, with any number and kind of dashes.
var almostPEM = regexp.MustCompile(`(?i)[-\x{2010}-\x{2015}] ?(BEGIN|END) .*(CERTIFICATE|KEY)`)

// pemBlocks returns all blocks of a PEM file. Text between blocks is a comment. A damaged block is an error that names its
// line. [pem.Decode] would skip it silently, and an authority would be missing.
func pemBlocks(text []byte) ([]pemBlock, error) {
	text, err := pemText(text)
	if err != nil {
		return nil, err
	}
	var blocks []pemBlock
	var open []byte // the current block; nil between blocks
	begin := 0
	number := 0
	for line := range bytes.Lines(text) {
		number++
		at := bytes.Index(line, []byte("-----BEGIN "))
		switch {
		case at > 0:
			return nil, fmt.Errorf("line %d: a block begins in the middle of the line: put a line break before -----BEGIN", number)
		case at == 0 && open != nil:
			return nil, fmt.Errorf("line %d: the block that begins here has no end", begin)
		case at == 0:
			open, begin = []byte{}, number
		case open == nil && almostPEM.Match(line):
			return nil, fmt.Errorf("line %d: it is damaged: a block begins with a line such as -----BEGIN CERTIFICATE-----, five dashes at each end", number)
		}
		if open == nil {
			continue
		}
		open = append(open, line...)
		if !bytes.HasPrefix(line, []byte("-----END ")) {
			continue
		}
		block, rest := pem.Decode(open)
		if block == nil || len(bytes.TrimSpace(rest)) > 0 {
			return nil, fmt.Errorf("line %d: the block that begins here is damaged", begin)
		}
		blocks = append(blocks, pemBlock{block, begin})
		open = nil
	}
	if open != nil {
		return nil, fmt.Errorf("line %d: the block that begins here has no end", begin)
	}
	return blocks, nil
}

// pemText returns text without a byte-order mark. If text has a different format, the error names it.
func pemText(text []byte) ([]byte, error) {
	if bytes.HasPrefix(text, []byte{0x30, 0x82}) {
		return nil, errors.New("it is DER, and PEM is wanted: `openssl x509 -inform der -in FILE -out FILE.pem` converts a certificate")
	}
	return textfile.Unmark(text) // comments may have any encoding
}

// ParseCertificates returns all certificates of a PEM file, in order. It skips other blocks, such as keys. It fails if the file
// has no certificate or a damaged one.
func ParseCertificates(text []byte) ([]*x509.Certificate, error) {
	blocks, err := pemBlocks(text)
	if err != nil {
		return nil, err
	}
	var list []*x509.Certificate
	for _, b := range blocks {
		switch b.Type {
		case "CERTIFICATE":
		case "TRUSTED CERTIFICATE", "X509 CERTIFICATE":
			return nil, fmt.Errorf("line %d: a %q is not read: `openssl x509 -in FILE -out FILE.pem` writes a plain certificate", b.line, b.Type)
		default:
			continue
		}
		c, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			return nil, fmt.Errorf("line %d: the certificate that begins here is damaged, or made against the rules", b.line)
		}
		list = append(list, c)
	}
	if len(list) == 0 {
		return nil, errors.New("it holds no certificate in PEM")
	}
	return list, nil
}

// parsePool returns the authorities that a file held. Errors name the file.
func parsePool(path string, text []byte) (*x509.CertPool, error) {
	list, err := ParseCertificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	pool := x509.NewCertPool()
	for _, c := range list {
		pool.AddCert(c)
	}
	return pool, nil
}

// ParseKeyPair returns the certificate, with its chain, and the key of two PEM files. The error says which of the two is wrong.
func ParseKeyPair(certificate, key []byte) (tls.Certificate, error) {
	chain, err := ParseCertificates(certificate)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("certificate: %w", err)
	}
	private, err := parseKey(key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("key: %w", err)
	}
	belongs := func(c *x509.Certificate) bool {
		public, ok := private.Public().(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(c.PublicKey)
	}
	if !belongs(chain[0]) {
		if slices.ContainsFunc(chain, belongs) {
			return tls.Certificate{}, errors.New("certificate: the one that matches the key comes after another: put it first, and its authorities below it")
		}
		return tls.Certificate{}, errors.New("the key belongs to another certificate")
	}
	pair := tls.Certificate{PrivateKey: private, Leaf: chain[0]}
	for _, c := range chain {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return pair, nil
}

// parseKey returns the private key of a PEM file.
func parseKey(text []byte) (crypto.Signer, error) {
	blocks, err := pemBlocks(text)
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		if b.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED") {
			return nil, fmt.Errorf("line %d: it is encrypted: `openssl pkey -in FILE -out FILE.plain` decrypts it", b.line)
		}
		if b.Type == "OPENSSH PRIVATE KEY" {
			return nil, fmt.Errorf("line %d: it is a key of SSH: `ssh-keygen -p -m PKCS8 -f FILE` converts it", b.line)
		}
		if !strings.HasSuffix(b.Type, "PRIVATE KEY") {
			continue
		}
		var key any
		for _, parse := range []func([]byte) (any, error){
			x509.ParsePKCS8PrivateKey,
			func(der []byte) (any, error) { return x509.ParsePKCS1PrivateKey(der) },
			func(der []byte) (any, error) { return x509.ParseECPrivateKey(der) },
		} {
			if key, err = parse(b.Bytes); err == nil {
				break
			}
		}
		switch key := key.(type) {
		case *rsa.PrivateKey, *ecdsa.PrivateKey, ed25519.PrivateKey:
			if err == nil {
				return key.(crypto.Signer), nil
			}
		}
		return nil, fmt.Errorf("line %d: the key that begins here is damaged, or of a kind that TLS does not know", b.line)
	}
	return nil, errors.New("it holds no private key in PEM")
}

// ParseAuthorities parses PEM certificates of authorities. Any other block or certificate is an error.
func ParseAuthorities(text []byte) (*x509.CertPool, error) {
	blocks, err := pemBlocks(text)
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		if !strings.HasSuffix(b.Type, "CERTIFICATE") {
			return nil, fmt.Errorf("line %d: it contains a %q in addition to certificates: a bundle of authorities is for every node to read", b.line, b.Type)
		}
	}
	list, err := ParseCertificates(text)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, c := range list {
		if !c.IsCA {
			return nil, fmt.Errorf("the certificate of %q is not an authority's", c.Subject.CommonName)
		}
		pool.AddCert(c)
	}
	return pool, nil
}
