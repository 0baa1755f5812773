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
	// longCode is the length from which any random text counts as a secret: 128 bits in hexadecimal. Sluice's ids are shorter.
	longCode = 32
	// randomTextCode is the length of a code from crypto/rand.Text: a reset code after its prefix, or the id in a link to the console.
	randomTextCode = 26
	// People type one-time passwords and recovery codes, so these have four groups of five or six characters.
	codeGroups, leastGroup, mostGroup = 4, 5, 6
	shortestCode                      = codeGroups*(leastGroup+1) - 1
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
	if len(host) > maxHost || !web.PlainHost(host) {
		return nil
	}
	if hasLongPart(host, '.') && HoldsCode(host) {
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
	if len(path) <= maxPath && !hasLongPart(path[1:], '/') {
		return append(b, path...)
	}
	most := len(b) + maxPath
	for segment := range bytes.SplitSeq(path[1:], []byte("/")) {
		if HoldsCode(segment) {
			segment = []byte(hidden)
		}
		if len(b)+1+len(segment) > most {
			return append(b, cut...)
		}
		b = append(append(b, '/'), segment...)
	}
	return b
}

// hasLongPart reports whether a code would fit between the separators of a text. It spares most requests the search for one.
func hasLongPart(text []byte, separator byte) bool {
	for len(text) >= shortestCode {
		i := bytes.LastIndexByte(text[:shortestCode], separator)
		if i < 0 {
			return true
		}
		text = text[i+1:]
	}
	return false
}

// HoldsCode reports whether a segment may hold a secret. Titles and UUIDs do not count, because people look for requests by them.
func HoldsCode(segment []byte) bool {
	return len(segment) >= shortestCode && (holdsLongCode(segment) || holdsShortCode(segment))
}

// holdsLongCode reports whether a segment has a long text that looks random: only letters and digits, or base64 with both cases.
// A capital at the beginning of a word does not count.
func holdsLongCode(segment []byte) bool {
	if len(segment) < longCode {
		return false
	}
	var plain, base64 int // the lengths of the two kinds of text that end here
	var upper, lower bool // of the text in base64
	for _, c := range segment {
		switch {
		case web.IsBase62(c):
			plain++
			base64++
			inner := plain > 1 && unicode.IsUpper(rune(c))
			upper = upper || inner
			lower = lower || unicode.IsLower(rune(c))
		case c == '-', c == '_', c == '+':
			plain = 0
			base64++
		default:
			plain, base64, upper, lower = 0, 0, false, false
		}
		mixed := upper && lower && base64 >= longCode
		if mixed || plain >= longCode {
			return true
		}
	}
	return false
}

// holdsShortCode reports whether a segment has one of the codes in base32 (RFC 4648) that Sluice issues. Ids have a code's length,
// but begin with a 0, which base32 lacks.
func holdsShortCode(segment []byte) bool {
	groups, length := 0, 0 // of the equally long groups that end here, with a hyphen after each
	for len(segment) > 0 {
		n := 0
		for n < len(segment) && web.IsBase62(segment[n]) {
			n++
		}
		switch {
		case n == randomTextCode && isBase32(segment[:n]):
			return true
		case n < leastGroup, n > mostGroup, !isBase32(segment[:n]):
			groups = 0
		case n == length:
			groups++
		default:
			groups, length = 1, n
		}
		if groups == codeGroups {
			return true
		}
		if n == len(segment) {
			break
		}
		if segment[n] != '-' {
			groups = 0
		}
		if segment[n] == '%' { // the digits of an escape are not a part of the next word
			n += 2
		}
		segment = segment[min(n+1, len(segment)):]
	}
	return false
}

// isBase32 reports whether a word of letters and digits is base32 in one case.
func isBase32(word []byte) bool {
	var upper, lower bool
	for _, c := range word {
		switch {
		case c >= 'a':
			lower = true
		case c >= 'A':
			upper = true
		case c < '2', c > '7':
			return false
		}
	}
	return !upper || !lower
}
