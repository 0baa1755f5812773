package web

import (
	"bytes"
	"unicode/utf8"
)

// CanonicalPath reports whether a raw path means the same to every server. Such a path begins with a slash. It has no "." or
// ".." segment, and only its last segment may be empty. It has no backslash, semicolon, hash sign, control or non-ASCII byte.
// Its escapes (%XX) hide no separator or control character, are all necessary, and form valid UTF-8. Some decoders turn invalid
// UTF-8 into dots and slashes.
func CanonicalPath(p []byte) bool {
	if len(p) == 0 || p[0] != '/' {
		return false
	}
	for i := 0; i < len(p); i++ {
		switch ch := p[i]; {
		case IsBase62(ch):
		case ch <= ' ' || ch >= 0x7f || ch == '\\' || ch == ';' || ch == '#':
			return false
		case ch == '/':
			rest := p[i+1:]
			switch {
			case len(rest) == 0:
			case rest[0] == '/':
				return false
			case rest[0] == '.' && (len(rest) == 1 || rest[1] == '/' || rest[1] == '.' && (len(rest) == 2 || rest[2] == '/')):
				return false
			}
		case ch == '%':
			if i+2 >= len(p) {
				return false
			}
			high, ok1 := Unhex(p[i+1])
			low, ok2 := Unhex(p[i+2])
			if !ok1 || !ok2 {
				return false
			}
			switch d := high<<4 | low; {
			case d < ' ' || d == 0x7f || d == '/' || d == '\\' || d == '%' || d == ';' || d == '.':
				return false
			case IsBase62(d) || d == '-' || d == '_' || d == '~':
				return false
			case d >= utf8.RuneSelf:
				n, ok := EscapedRune(p[i:])
				if !ok {
					return false
				}
				i += 3 * (n - 1)
			}
			i += 2
		}
	}
	return true
}

// EscapedRune returns how many escapes at the start of p form one UTF-8 character. ok is false if they form no valid character.
func EscapedRune(p []byte) (n int, ok bool) {
	var b [utf8.UTFMax]byte
	for n < len(b) && len(p) >= 3 && p[0] == '%' && !utf8.FullRune(b[:n]) {
		high, ok1 := Unhex(p[1])
		low, ok2 := Unhex(p[2])
		if !ok1 || !ok2 {
			return 0, false
		}
		b[n] = high<<4 | low
		n++
		p = p[3:]
	}
	r, size := utf8.DecodeRune(b[:n])
	return n, size == n && (r != utf8.RuneError || n > 1)
}

// Unhex returns the value of a hexadecimal digit, and whether c is one.
func Unhex(c byte) (byte, bool) {
	switch {
	case c >= '0' && c <= '9':
		return c - '0', true
	case c|0x20 >= 'a' && c|0x20 <= 'f':
		return c | 0x20 - 'a' + 10, true
	}
	return 0, false
}

// IsHex reports whether c is a hexadecimal digit.
func IsHex(c byte) bool {
	_, ok := Unhex(c)
	return ok
}

// Unreserved reports whether ch means the same in a URL with and without an escape (RFC 3986, section 2.3).
func Unreserved(ch byte) bool {
	return IsBase62(ch) || ch == '-' || ch == '.' || ch == '_' || ch == '~'
}

// PlainEscapes returns p without the escapes of characters that need none (RFC 3986, section 6.2.2.2). It is p itself if there
// are none.
func PlainEscapes(p []byte) []byte {
	at := bytes.IndexByte(p, '%')
	if at < 0 {
		return p
	}
	var out []byte
	for i := at; i < len(p); i++ {
		ch := p[i]
		if ch == '%' && i+2 < len(p) && IsHex(p[i+1]) && IsHex(p[i+2]) {
			high, _ := Unhex(p[i+1])
			low, _ := Unhex(p[i+2])
			if plain := high<<4 | low; Unreserved(plain) {
				if out == nil {
					out = append(make([]byte, 0, len(p)), p[:i]...)
				}
				out = append(out, plain)
			} else if out != nil {
				out = append(out, p[i:i+3]...)
			}
			i += 2
			continue
		}
		if out != nil {
			out = append(out, ch)
		}
	}
	if out == nil {
		return p
	}
	return out
}

// CutPath takes a prefix off a target, in which any of its characters may be escaped.
func CutPath(target []byte, prefix string) (rest []byte, ok bool) {
	for i := range len(prefix) {
		if len(target) == 0 {
			return nil, false
		}
		ch, n := target[0], 1
		if ch == '%' && len(target) >= 3 {
			high, ok1 := Unhex(target[1])
			low, ok2 := Unhex(target[2])
			if ok1 && ok2 {
				ch, n = high<<4|low, 3
			}
		}
		if ch != prefix[i] {
			return nil, false
		}
		target = target[n:]
	}
	return target, true
}
