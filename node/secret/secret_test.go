package secret

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"sluice/node/base/tomlfile"
)

func TestSecretMaterial(t *testing.T) {
	t.Parallel()
	good := New()
	for _, tt := range []struct {
		name, text string
		ok         bool
	}{
		{"generated", good, true},
		{"generated, with a newline", good + "\n", true},
		{"generated, cut", good[:len(good)-4], false},
		{"generated, mistyped", good[:len(good)-1] + "!", false},
		{"empty", "", false},
		{"short", "correct horse battery staple", false},
		{"long", "correct horse battery staple and some more of it", true},
		{"long, with quotes in it", "the \"correct\" horse's battery staple and some more", true},
		{"repetitive", strings.Repeat("abc", 20), false},
	} {
		got, err := Material("secrets.cluster", tt.text)
		if (err == nil) != tt.ok || (err != nil && !errors.Is(err, ErrWeakSecret)) {
			t.Errorf("%s: %v, want ok=%t", tt.name, err, tt.ok)
		}
		if err == nil && len(got) < 32 {
			t.Errorf("%s: %d bytes of material", tt.name, len(got))
		}
		if err != nil && len(tt.text) > 5 && strings.Contains(err.Error(), tt.text[:6]) && !strings.HasPrefix(tt.text, secretPrefix) {
			t.Errorf("%s: the error quotes the secret: %v", tt.name, err)
		}
	}
	if New() == good {
		t.Error("two secrets are the same")
	}
}

// A converted secret has the bytes that were the secret when a file was taken as it stood.
func TestTextSecret(t *testing.T) {
	t.Parallel()
	secret := New()
	texts := decorated(secret)
	texts["a mark"] = "\ufeff" + secret + "\r\n"
	texts["any bytes"] = strings.Repeat("\x00\xff\x80abcdefghijk", 4)
	for name, text := range texts {
		converted, err := TextSecret([]byte(text))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		got, err := Read("s", tomlfile.Secret(converted), "")
		if err != nil || string(got) != strings.TrimSpace(text) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if got, err := TextSecret([]byte(secret + "\n")); err != nil || got != secret {
		t.Errorf("a plain secret: %s, %v", got, err)
	}
	if _, err := TextSecret([]byte(`"short"`)); !errors.Is(err, ErrWeakSecret) {
		t.Errorf("a short text: %v", err)
	}
	if _, err := Material("s", textPrefix+"abc%"); !errors.Is(err, ErrWeakSecret) {
		t.Errorf("a damaged text: %v", err)
	}
}

func TestReadSecret(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte(New()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name  string
		value tomlfile.Secret
		file  string
		ok    bool
	}{
		{"value", tomlfile.Secret(New()), "", true},
		{"file", "", file, true},
		{"both", tomlfile.Secret(New()), file, false},
		{"neither", "", "", false},
		{"no such file", "", file + ".none", false},
	} {
		if _, err := Read("secrets.key", tt.value, tt.file); (err == nil) != tt.ok {
			t.Errorf("%s: %v, want ok=%t", tt.name, err, tt.ok)
		}
	}
}

func TestDeriveClusterKeys_SameSecretSameKeys(t *testing.T) {
	t.Parallel()
	one, err1 := DeriveClusterKeys([]byte("one"))
	again, err2 := DeriveClusterKeys([]byte("one"))
	two, err3 := DeriveClusterKeys([]byte("two"))
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(one, again) {
		t.Error("the same secret gives different keys")
	}
	if one.CASeed == two.CASeed || one.Gossip == two.Gossip || one.CASeed == one.Gossip {
		t.Error("different uses or secrets share a key")
	}
}

func TestSealer(t *testing.T) {
	t.Parallel()
	one, err := NewSealer([]byte("one"))
	if err != nil {
		t.Fatal(err)
	}
	two, err := NewSealer([]byte("two"))
	if err != nil {
		t.Fatal(err)
	}
	plain := []byte("a signing key")
	sealed, err := one.Seal("signing-key:1", plain)
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(sealed, plain) {
		t.Error("sealed value shows the plaintext")
	}
	if got, err := one.Open("signing-key:1", sealed); err != nil || !bytes.Equal(got, plain) {
		t.Errorf("open: %q, %v", got, err)
	}
	if again, _ := one.Seal("signing-key:1", plain); bytes.Equal(again, sealed) {
		t.Error("two seals of one value are the same")
	}
	for name, open := range map[string]func() ([]byte, error){
		"other purpose": func() ([]byte, error) { return one.Open("signing-key:2", sealed) },
		"other key":     func() ([]byte, error) { return two.Open("signing-key:1", sealed) },
		"cut":           func() ([]byte, error) { return one.Open("signing-key:1", sealed[:len(sealed)-1]) },
		"empty":         func() ([]byte, error) { return one.Open("signing-key:1", nil) },
		"other version": func() ([]byte, error) { return one.Open("signing-key:1", append([]byte{2}, sealed[1:]...)) },
	} {
		if got, err := open(); !errors.Is(err, errSealed) {
			t.Errorf("%s: %q, %v, want the one error of opening", name, got, err)
		}
	}
}

// A sealer with several keys opens what any of them sealed, and seals under the one that it is told to.
func TestSealer_SeveralKeys(t *testing.T) {
	t.Parallel()
	sealer := func(secrets ...string) *Sealer {
		t.Helper()
		var keys [][]byte
		for _, secret := range secrets {
			keys = append(keys, []byte(secret))
		}
		s, err := NewSealer(keys...)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	seal := func(s *Sealer, text string) []byte {
		t.Helper()
		sealed, err := s.Seal("p", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return sealed
	}
	opens := func(s *Sealer, sealed []byte) bool {
		_, err := s.Open("p", sealed)
		return err == nil
	}
	old, fresh, both := sealer("old"), sealer("new"), sealer("new", "old", "old")
	byOld := seal(old, "text")
	if both.Keys() != 2 || !opens(both, byOld) || opens(fresh, byOld) {
		t.Errorf("%d keys", both.Keys())
	}
	// What is in use is the cluster's to say.
	if err := both.Use("p", byOld); err != nil {
		t.Fatal(err)
	}
	if sealed := seal(both, "x"); !opens(old, sealed) || opens(fresh, sealed) {
		t.Error("it seals under another key than the one in use")
	}
	if again, err := both.Reseal("p", byOld); again != nil || err != nil {
		t.Errorf("what the key in use sealed was sealed anew: %v", err)
	}
	if err := both.Use("p", seal(fresh, "check")); err != nil {
		t.Fatal(err)
	}
	anew, err := both.Reseal("p", byOld)
	if err != nil || !opens(fresh, anew) || opens(old, anew) {
		t.Errorf("sealed anew: %v", err)
	}
	if _, err := both.Reseal("q", byOld); !errors.Is(err, errSealed) {
		t.Errorf("another purpose: %v", err)
	}
	if err := both.Use("p", seal(sealer("third"), "x")); !errors.Is(err, errSealed) {
		t.Errorf("a key that is not held: %v", err)
	}
	if _, err := both.Replace([][]byte{[]byte("old"), []byte("third")}); err == nil || both.Keys() != 2 {
		t.Errorf("the key in use was taken away: %v", err)
	}
	if _, err := both.Replace([][]byte{[]byte("third"), []byte("new")}); err != nil {
		t.Fatal(err)
	}
	if sealed := seal(both, "x"); !opens(fresh, sealed) || opens(both, byOld) {
		t.Error("after the exchange it seals under another key, or opens what it should not")
	}
}
