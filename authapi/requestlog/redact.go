package requestlog

import (
	"bytes"
	"unicode"

	"sluice/authapi/web"
)

// This file removes what may be a secret from the texts that a client chooses. It also bounds them, so that one client's long requests
// push out no more records than short ones.

const (
	maxMethod = 20
	maxHost   = 260 // a name and a port
	maxPath   = 256

	// cut ends a path that is longer than maxPath.
	cut = "..."
	// hidden replaces a segment that may be a secret.
	hidden = "***"
	// shortestCode is the length from which a random text counts as a secret: 128 bits in hexadecimal. Sluice's keys, tokens and
	// one-time codes are longer. Its ids are shorter.
	shortestCode = 32
)

// plainMethod returns nil for a text that is too long to be a method.
func plainMethod(method []byte) []byte {
	if len(method) > maxMethod {
		return nil
	}
	return method
}

// plainHost returns nil for anything but a host and a port, such as a URL's "user:password@host", and for a name that holds a code.
func plainHost(host []byte) []byte {
	if len(host) > maxHost || !web.PlainHost(host) || holdsCode(host) {
		return nil
	}
	return host
}

// appendPath appends a path without its query, and without the segments that may be secrets. It appends nothing for another kind of
// target, such as a whole URL, which may have a password. It appends at most maxPath bytes and cut.
func appendPath(b, path []byte) []byte {
	if len(path) == 0 || path[0] != '/' {
		return b
	}
	for _, separator := range []byte("?#") {
		if i := bytes.IndexByte(path, separator); i >= 0 {
			path = path[:i]
		}
	}
	if len(path) <= shortestCode {
		return append(b, path...)
	}
	most := len(b) + maxPath
	for segment := range bytes.SplitSeq(path[1:], []byte("/")) {
		if holdsCode(segment) {
			segment = []byte(hidden)
		}
		if len(b)+1+len(segment) > most {
			return append(b, cut...)
		}
		b = append(append(b, '/'), segment...)
	}
	return b
}

// holdsCode reports whether a segment has a long text that looks random: only letters and digits, or base64 with both cases.
// Titles with hyphens and UUIDs do not count, because people look for requests by them.
func holdsCode(segment []byte) bool {
	if len(segment) < shortestCode {
		return false
	}
	var plain, base64 int // the lengths of the two kinds of text that end here
	var upper, lower bool // of the text in base64
	for _, c := range segment {
		switch {
		case web.IsBase62(c):
			plain++
			base64++
			upper = upper || unicode.IsUpper(rune(c))
			lower = lower || unicode.IsLower(rune(c))
		case c == '-', c == '_', c == '+':
			plain = 0
			base64++
		default:
			plain, base64, upper, lower = 0, 0, false, false
		}
		mixed := upper && lower && base64 >= shortestCode
		if mixed || plain >= shortestCode {
			return true
		}
	}
	return false
}
