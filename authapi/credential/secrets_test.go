package credential

import (
	"crypto/rand"
	"strings"
	"testing"
)

func FuzzOAuthState(f *testing.F) {
	root := make([]byte, 32)
	rand.Read(root) // each process has its own, so that it knows every text that may open
	k := newSecrets(root)
	good, err := k.SealOAuth("state google", map[string]string{"n": "nonce", "v": "verifier"})
	if err != nil {
		f.Fatal(err)
	}
	f.Add("google", good)
	f.Add("github", good)
	f.Add("google", good[:len(good)-1]+"A")
	f.Add("", "")
	f.Add("google", strings.Repeat("A", 5000))
	f.Fuzz(func(t *testing.T, provider, text string) {
		if _, ok := k.OpenOAuth("state "+provider, text, new(any)); ok && (provider != "google" || text != good) {
			t.Fatalf("%q opened as a state of %q", text, provider)
		}
	})
}
