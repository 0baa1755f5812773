package trust

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"sluice/node/base/tomlfile"
	"sluice/node/secret"
)

// decorated is a secret as it comes out of editors, shells and copied settings, with something around it that is no part of it.
func decorated(hidden string) map[string]string {
	wide := make([]byte, 0, 2*len(hidden))
	for _, c := range []byte(hidden) {
		wide = append(wide, c, 0)
	}
	return map[string]string{
		"quotes": `"` + hidden + `"`, "single quotes": "'" + hidden + "'\n", "half a quote": hidden + `"`, "typographic quotes": "“" + hidden + "”",
		"a comment": "# cluster secret\n" + hidden + "\n", "a comment behind": hidden + " # ours", "a name": "SLUICE_SECRETS__CLUSTER=" + hidden,
		"YAML": "secret: " + hidden, "JSON": `{"secret":"` + hidden + `"}`, "two": hidden + "\n" + secret.New(), "two in a line": hidden + secret.New(),
		"a capital": "S" + hidden[1:], "a zero-width space": "\u200b" + hidden, "another alphabet": "M\xfcller " + hidden,
		"UTF-16": "\xff\xfe" + string(wide), "UTF-16 without a mark": string(wide), "a NUL": hidden + "\x00",
	}
}

// Each kind of secret is the same with a byte-order mark and line ends of any kind, and refused with anything else around it.
func TestSecrets_StandAlone(t *testing.T) {
	t.Parallel()
	hidden := secret.New()
	dir := t.TempDir()
	file := func(text string) string {
		t.Helper()
		f, err := os.CreateTemp(dir, "")
		if err == nil {
			_, err = f.WriteString(text)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		return f.Name()
	}
	read := map[string]func(value tomlfile.Secret, file string) error{
		"secret": func(value tomlfile.Secret, file string) error {
			got, err := secret.Read("s", value, file)
			if want, _ := secret.Material("s", hidden); err == nil && !bytes.Equal(got, want) {
				return errors.New("another secret")
			}
			return err
		},
		"token": func(value tomlfile.Secret, file string) error {
			got, err := GRPCConfig{Token: value, TokenFile: file}.BearerToken()
			if err == nil && got != hidden {
				return errors.New("another token")
			}
			return err
		},
		"tokens": func(value tomlfile.Secret, file string) error {
			got, err := AdminConfig{Token: value, TokenFile: file}.BearerToken()
			if err == nil && got != hidden {
				return errors.New("another token")
			}
			return err
		},
		"previous keys": func(value tomlfile.Secret, file string) error {
			_, err := readPrevious("secrets.previous_key", value, file)
			return err
		},
	}
	for kind, read := range read {
		for _, text := range []string{hidden, hidden + "\r\n", "\ufeff" + hidden + "\r\n", " " + hidden + "\u00a0\n\n"} {
			if err := errors.Join(read(tomlfile.Secret(text), ""), read("", file(text))); err != nil {
				t.Errorf("%s: %q: %v", kind, text, err)
			}
		}
		for name, text := range decorated(hidden) {
			if name == "two" && (kind == "tokens" || kind == "previous keys") {
				continue // a line each
			}
			for _, err := range []error{read(tomlfile.Secret(text), ""), read("", file(text))} {
				if err == nil || strings.Contains(err.Error(), hidden[6:]) {
					t.Errorf("%s: %s: %v", kind, name, err)
				}
			}
		}
	}
	converted, err := secret.TextSecret([]byte(`"` + hidden + `"`))
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{`"correct horse battery staple and some more of it"`, "“correct horse battery staple and some more of it”", `"` + converted + `"`, "# a comment\n" + converted,
		"# a comment\ncorrect horse battery staple and some more of it", "correct horse battery staple and some more of it\n# a comment", "#comment\ncorrect horse battery staple and some more of it",
		"CLUSTER_SECRET=correct horse battery staple and some more of it", "export TOKEN=correct horse battery staple and some more of it"} {
		if _, err := secret.Read("s", tomlfile.Secret(text), ""); err == nil {
			t.Errorf("%.12s… is taken", text)
		}
	}
	// What programs write: two lines of base64, and text with signs of all kinds.
	for _, text := range []string{strings.Repeat("abcdefgh01234567", 4) + "\nABCDEFGH01234567+/==", "#correct horse battery staple, and some more = it"} {
		if _, err := secret.Read("s", tomlfile.Secret(text), ""); err != nil {
			t.Errorf("%.12s…: %v", text, err)
		}
	}
	if _, err := (GRPCConfig{Token: "correct horse battery staple\nand some more of it"}).BearerToken(); err == nil {
		t.Error("a token of two lines is taken")
	}
}
