package web

import (
	"bytes"
	"fmt"
	"strings"
)

// TrimSpace removes spaces and tabs from both ends of b.
func TrimSpace(b []byte) []byte {
	for len(b) > 0 && (b[0] == ' ' || b[0] == '\t') {
		b = b[1:]
	}
	for len(b) > 0 && (b[len(b)-1] == ' ' || b[len(b)-1] == '\t') {
		b = b[:len(b)-1]
	}
	return b
}

// IsTokenChar reports whether c may occur in a token (RFC 9110, section 5.6.2).
func IsTokenChar(c byte) bool {
	switch c {
	case '!', '#', '$', '%', '&', '\'', '*', '+', '-', '.', '^', '_', '`', '|', '~':
		return true
	}
	return IsBase62(c)
}

// IsToken reports whether b has only ASCII letters, digits, '-', '_' and '.'.
func IsToken(b []byte) bool {
	for _, ch := range b {
		if !IsBase62(ch) && ch != '-' && ch != '_' && ch != '.' {
			return false
		}
	}
	return true
}

// NameSome returns a text such as "a, b and 2 more", with at most so many names.
func NameSome(names []string, most int) string {
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

// IsHeaderName reports whether b is a token of HTTP, as methods and the names of headers must be.
func IsHeaderName(b []byte) bool {
	for _, ch := range b {
		if !IsTokenChar(ch) {
			return false
		}
	}
	return len(b) > 0
}

// PlainHost reports whether b has only the characters of a host name or address and a port. b may be empty, as in HTTP/1.0.
func PlainHost(b []byte) bool {
	for _, ch := range b {
		if !IsBase62(ch) && ch != '-' && ch != '.' && ch != '_' && ch != '~' && ch != ':' && ch != '[' && ch != ']' {
			return false
		}
	}
	return true
}

// IsBase62 reports whether c is an ASCII letter or digit.
func IsBase62(c byte) bool { return folded[c] != '-' }

// EqualFold reports whether b equals lower, ignoring ASCII case. lower must be in lower case.
func EqualFold(b []byte, lower string) bool {
	if len(b) != len(lower) {
		return false
	}
	for i, c := range b {
		if c >= 'A' && c <= 'Z' {
			c |= 0x20
		}
		if c != lower[i] {
			return false
		}
	}
	return true
}

// Strings copies header lines into strings.
func Strings(lines [][]byte) []string {
	out := make([]string, len(lines))
	for i, line := range lines {
		out[i] = string(line)
	}
	return out
}

// NextEntry takes the first entry off a list with commas.
func NextEntry(list []byte) (entry, rest []byte) {
	if i := bytes.IndexByte(list, ','); i >= 0 {
		return TrimSpace(list[:i]), list[i+1:]
	}
	return TrimSpace(list), nil
}

// Listed reports whether a list with commas has the entry name, in any case of ASCII letters.
func Listed(list, name []byte) bool {
	for len(list) > 0 {
		var entry []byte
		entry, list = NextEntry(list)
		if len(entry) == len(name) && bytes.EqualFold(entry, name) {
			return true
		}
	}
	return false
}

// AppendEntry appends an entry to a list with commas, unless the entry is empty.
func AppendEntry(list, entry []byte) []byte {
	if len(list) > 0 && len(entry) > 0 {
		list = append(list, ", "...)
	}
	return append(list, entry...)
}

// MaxUserAgent is how much of a User-Agent is kept, in bytes.
const MaxUserAgent = 256

// Printable cuts text to MaxUserAgent bytes and replaces each byte that is not printable ASCII with '?'.
func Printable(text string) string {
	b := []byte(text[:min(len(text), MaxUserAgent)])
	for i, ch := range b {
		if ch < ' ' || ch > '~' {
			b[i] = '?'
		}
	}
	return string(b)
}

// ScopeToken reports whether s can be a scope of any issuer (RFC 6749, section 3.3). Such a text needs no quoting in a header.
func ScopeToken(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] >= 0x7f || s[i] == '"' || s[i] == '\\' {
			return false
		}
	}
	return s != ""
}
