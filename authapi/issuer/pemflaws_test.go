package issuer

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"math/big"
	"strings"
	"testing"

	"sluice/authapi/apitest/authtest/issuertest"
)

func TestReadBlock_GivesTheParsersReason(t *testing.T) {
	t.Parallel()
	key := issuertest.RSA(t, 2048)
	template := &x509.Certificate{SerialNumber: big.NewInt(0x7a7b7c7d)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	public, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	const pkcs1 = "\x2a\x86\x48\x86\xf7\x0d\x01\x01" // the OID before 1 (RSA) or 10 (RSA-PSS)
	for name, tt := range map[string]struct {
		der            []byte
		from, to, want string
	}{
		"a negative serial number": {certificate, "\x04\x7a\x7b\x7c\x7d", "\x04\xfa\x7b\x7c\x7d", "negative serial number"},
		"a certificate for PSS":    {certificate, pkcs1 + "\x01", pkcs1 + "\x0a", "RSA-PSS"},
		"a key for PSS":            {public, pkcs1 + "\x01", pkcs1 + "\x0a", "unknown public key algorithm"},
	} {
		entry, err := readBlock(base64.StdEncoding.EncodeToString(bytes.Replace(tt.der, []byte(tt.from), []byte(tt.to), 1)))
		if err != nil || !strings.Contains(entry.flaw, tt.want) || strings.Contains(entry.flaw, "damaged") {
			t.Errorf("%s: got the flaw %q and %v, want %q", name, entry.flaw, err, tt.want)
		}
	}
}
