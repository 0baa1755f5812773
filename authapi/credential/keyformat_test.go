package credential

import (
	"bytes"
	"strings"
	"testing"
)

func TestAPIKey_Format(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, env := range []string{"live", "test"} {
		for range 200 {
			secret, _, prefix := NewKey(env)
			if len(secret) != 46 || !strings.HasPrefix(secret, "sk_"+env+"_") || !strings.HasPrefix(secret, prefix) || len(prefix) != 12 {
				t.Fatalf("key %q, prefix %q", secret, prefix)
			}
			if seen[secret] || !validAPIKey([]byte(secret)) {
				t.Fatalf("key %q is a repetition or not valid", secret)
			}
			seen[secret] = true
			for i := range secret {
				b := []byte(secret)
				if b[i]++; validAPIKey(b) {
					t.Fatalf("%q is taken for a key", b)
				}
			}
		}
	}
	// Fixed, so that keys in use stay valid: CRC-32 (IEEE) of the first 40 characters is 0x88205678.
	if !validAPIKey([]byte("sk_live_00000000000000000000000000000000" + "2UYg5A")) {
		t.Error("the checksum has changed")
	}
}

func FuzzAPIKey(f *testing.F) {
	secret, _, _ := NewKey("test")
	f.Add([]byte(secret))
	f.Add([]byte("sk_live_"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if validAPIKey(b) && (len(b) != 46 || !bytes.HasPrefix(b, []byte("sk_"))) {
			t.Fatalf("%q is taken for a key", b)
		}
	})
}
