package peer_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/node/cluster/peer"
	"sluice/node/secret"
)

// Each authority of a file counts, however the file was saved; one that cannot be read is an error and never left out.
func TestParseCertificates(t *testing.T) {
	t.Parallel()
	pair := func() (certificate, key string) {
		t.Helper()
		p, err := peer.NewAuthority("test", time.Hour, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return string(p.Certificate), string(p.Key)
	}
	a, key := pair()
	b, _ := pair()
	lines := func(text string) int { return strings.Count(text, "\n") }
	damaged := strings.Replace(a, a[40:44], "!!!!", 1)
	for name, test := range map[string]struct {
		text string
		want int    // certificates
		err  string // what the error says
	}{
		"two":                          {a + b, 2, ""},
		"a byte-order mark":            {"\ufeff" + a + b, 2, ""},
		"CRLF":                         {strings.ReplaceAll(a+b, "\n", "\r\n"), 2, ""},
		"spaces at the ends":           {strings.ReplaceAll(a+b, "\n", "  \n"), 2, ""},
		"no newline at the end":        {a + strings.TrimSpace(b), 2, ""},
		"comments":                     {"# first\n" + a + "subject=Jürgen\n\n" + b + "end", 2, ""},
		"comments in Latin-1":          {"# J\xfcrgen\n" + a + b, 2, ""},
		"a key beside them":            {a + key + b, 2, ""},
		"joined without a newline":     {strings.TrimSpace(a) + b, 0, "line " + strconv.Itoa(lines(a))},
		"joined after a comment":       {"first: " + a + b, 0, "line 1: "},
		"indented":                     {"  " + strings.ReplaceAll(a, "\n", "\n  "), 0, "line 1: "},
		"a damaged line":               {damaged + b, 0, "line 1: the block that begins here is damaged"},
		"the second damaged":           {b + damaged, 0, "line " + strconv.Itoa(lines(b)+1) + ": the block that begins here is damaged"},
		"cut off":                      {a + b[:len(b)/2], 0, "line " + strconv.Itoa(lines(a)+1) + ": the block that begins here has no end"},
		"an end missing in between":    {strings.Replace(a, "-----END CERTIFICATE-----\n", "", 1) + b, 0, "line 1: the block that begins here has no end"},
		"another end":                  {strings.Replace(a, "-----END CERTIFICATE", "-----END KEY", 1) + b, 0, "line 1: "},
		"typographic dashes":           {strings.ReplaceAll(a, "-----", "—") + b, 0, "line 1: it is damaged"},
		"a dash missing":               {strings.Replace(a, "-----BEGIN", "----BEGIN", 1) + b, 0, "line 1: it is damaged"},
		"another case":                 {b + strings.Replace(a, "-----BEGIN", "-----Begin", 1), 0, "line " + strconv.Itoa(lines(b)+1) + ": it is damaged"},
		"the first line missing":       {strings.Replace(a, "-----BEGIN CERTIFICATE-----\n", "", 1) + b, 0, ": it is damaged"},
		"not a certificate inside":     {b + strings.ReplaceAll(key, "PRIVATE KEY", "CERTIFICATE"), 0, "line " + strconv.Itoa(lines(b)+1) + ": the certificate"},
		"another kind, which Go skips": {a + strings.ReplaceAll(b, "CERTIFICATE", "TRUSTED CERTIFICATE"), 0, "openssl x509"},
		"UTF-16":                       {"\xff\xfe-\x00-\x00", 0, "UTF-16"},
		"DER":                          {"\x30\x82\x01\x02", 0, "DER"},
		"a NUL":                        {a + "\x00" + b, 0, "line " + strconv.Itoa(lines(a)+1) + ": it has a NUL"},
		"nothing":                      {"", 0, "no certificate"},
		"a key alone":                  {key, 0, "no certificate"},
	} {
		list, err := secret.ParseCertificates([]byte(test.text))
		if len(list) != test.want || (err == nil) != (test.err == "") || err != nil && !strings.Contains(err.Error(), test.err) {
			t.Errorf("%s: %d certificates, %v; want %d, %q", name, len(list), err, test.want, test.err)
		}
	}
	if _, err := secret.ParseKeyPair([]byte("\ufeff"+a), []byte("\ufeff"+key)); err != nil {
		t.Errorf("a pair with byte-order marks: %v", err)
	}
	if _, err := secret.ParseKeyPair([]byte(a+damaged), []byte(key)); err == nil || !strings.HasPrefix(err.Error(), "certificate: line ") {
		t.Errorf("a chain with a damaged authority: %v", err)
	}
}

// A pair that cannot be used is told with its cause and the way out.
func TestParseKeyPair_Causes(t *testing.T) {
	t.Parallel()
	now := time.Now()
	authority, err := peer.NewAuthority("test", time.Hour, now)
	if err != nil {
		t.Fatal(err)
	}
	node, err := peer.NewCertificate(authority, secret.PeerIdentity{Cluster: "test", NodeID: "nod_01m8ag5eyf8461aa7me63pwnrg"}, time.Hour, now)
	if err != nil {
		t.Fatal(err)
	}
	ca, cert, key := string(authority.Certificate), string(node.Certificate), string(node.Key)
	kind := func(name string) string { return strings.ReplaceAll(key, "PRIVATE KEY", name) }
	for _, test := range []struct{ name, certificate, key, want string }{
		{"a chain", cert + ca, key, ""},
		{"both in one file", cert + key + ca, cert + key + ca, ""},
		{"the authority first", ca + cert, key, "put it first"},
		{"another key", cert, string(authority.Key), "the key belongs to another certificate"},
		{"an encrypted key", cert, kind("ENCRYPTED PRIVATE KEY"), "line 1: it is encrypted: `openssl pkey"},
		{"a key that is encrypted the old way", cert, strings.Replace(kind("RSA PRIVATE KEY"), "-----\n", "-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\n", 1), "it is encrypted"},
		{"a key of SSH", cert, kind("OPENSSH PRIVATE KEY"), "ssh-keygen"},
		{"no key", cert, cert, "it holds no private key"},
		{"a damaged key", cert, strings.ReplaceAll(cert, "CERTIFICATE", "PRIVATE KEY"), "line 1: the key that begins here is damaged"},
	} {
		t.Run(test.name, func(t *testing.T) {
			pair, err := secret.ParseKeyPair([]byte(test.certificate), []byte(test.key))
			switch {
			case test.want != "":
				if err == nil || !strings.Contains(err.Error(), test.want) {
					t.Errorf("got error %v, want one with %q", err, test.want)
				}
			case err != nil:
				t.Errorf("got error %v, want none", err)
			case len(pair.Certificate) != 2:
				t.Errorf("got %d certificates, want 2", len(pair.Certificate))
			case pair.Leaf == nil:
				t.Error("Leaf is nil, want a certificate")
			}
		})
	}
}
