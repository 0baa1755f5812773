package tomlfile

import (
	"fmt"
	"log/slog"
	"strings"
	"unicode/utf8"
)

// Secret is a text that prints as "(set)" or "".
type Secret string

// secretMask stands for a secret wherever one is printed.
const secretMask = "(set)"

// String masks the secret.
func (s Secret) String() string {
	if s == "" {
		return ""
	}
	return secretMask
}

// GoString masks the secret in %#v.
func (s Secret) GoString() string { return fmt.Sprintf("node.Secret(%q)", s.String()) }

// Format masks the secret under every verb, %x and %d included.
func (s Secret) Format(f fmt.State, verb rune) {
	switch {
	case verb == 'v' && f.Flag('#'):
		fmt.Fprint(f, s.GoString())
	case verb == 'q':
		fmt.Fprintf(f, "%q", s.String())
	default:
		fmt.Fprint(f, s.String())
	}
}

// MarshalText masks the secret in JSON, TOML and other text encodings.
func (s Secret) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// LogValue masks the secret in logs.
func (s Secret) LogValue() slog.Value { return slog.StringValue(s.String()) }

// Quoted reports whether text begins and ends with a quotation mark.
func Quoted(text string) bool {
	first, size := utf8.DecodeRuneInString(text)
	last, _ := utf8.DecodeLastRuneInString(text)
	return len(text) > size && strings.ContainsRune(Quotes, first) && strings.ContainsRune(Quotes, last)
}

// Quotes are all characters that people and programs put around a text.
const Quotes = "\"'`“”„‟‘’‚‛«»"
