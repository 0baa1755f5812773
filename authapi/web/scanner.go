package web

import (
	"unicode/utf16"
	"unicode/utf8"
)

// Scanner reads the tokens of a JSON text without allocating. The caller checks that the text is UTF-8. A method that reads
// reports whether it found what it was asked for.
type Scanner struct {
	Body []byte
	At   int    // of the next byte
	Text []byte // room for strings with escapes
	// AllowHalfPairs reads half of a surrogate pair as U+FFFD, as encoding/json does. Otherwise such a string is refused.
	AllowHalfPairs bool
}

// Space skips white space.
func (r *Scanner) Space() {
	for r.At < len(r.Body) {
		switch r.Body[r.At] {
		case ' ', '\t', '\r', '\n':
			r.At++
		default:
			return
		}
	}
}

// Take reads the byte c.
func (r *Scanner) Take(c byte) bool {
	if r.At < len(r.Body) && r.Body[r.At] == c {
		r.At++
		return true
	}
	return false
}

// Word reads the text w.
func (r *Scanner) Word(w string) bool {
	if len(r.Body)-r.At >= len(w) && string(r.Body[r.At:r.At+len(w)]) == w {
		r.At += len(w)
		return true
	}
	return false
}

// Whole reads a number. whole reports whether its value is an int64; see [WholeNumber]. ok is false if the text is not a
// JSON number.
func (r *Scanner) Whole() (n int64, whole, ok bool) {
	const safeDigits = 18
	end := r.At
	for ; end < len(r.Body) && end-r.At < safeDigits && IsDigit(r.Body[end]); end++ {
		n = n*10 + int64(r.Body[end]-'0')
	}
	if end > r.At && r.Body[r.At] != '0' && end < len(r.Body) && (r.Body[end] == ',' || r.Body[end] == '}') {
		r.At = end // the usual form, read in one pass
		return n, true, true
	}
	if end, ok = ScanNumber(r.Body, r.At); !ok {
		return 0, false, false
	}
	n, whole = WholeNumber(r.Body[r.At:end])
	r.At = end
	return n, whole, true
}

// Quoted reads a string. One without escapes is the body's own bytes.
func (r *Scanner) Quoted() (s []byte, ok bool) {
	if !r.Take('"') {
		return nil, false
	}
	start, from := r.At, -1 // from is where the string begins in r.Text, once it has to be there
	for r.At < len(r.Body) {
		ch := r.Body[r.At]
		switch {
		case ch == '"':
			r.At++
			if from < 0 {
				return r.Body[start : r.At-1], true
			}
			return r.Text[from:], true
		case ch < ' ':
			return nil, false
		case ch == '\\':
			if from < 0 {
				from = len(r.Text)
				r.Text = append(r.Text, r.Body[start:r.At]...)
			}
			if !r.escape() {
				return nil, false
			}
		default:
			if from >= 0 {
				r.Text = append(r.Text, ch)
			}
			r.At++
		}
	}
	return nil, false
}

// skipQuoted is Quoted without the text, which may be an image of many megabytes.
func (r *Scanner) skipQuoted() bool {
	if !r.Take('"') {
		return false
	}
	for kept := len(r.Text); ; r.Text = r.Text[:kept] {
		at, body := r.At, r.Body
		for at < len(body) && body[at] != '"' && body[at] != '\\' && body[at] >= ' ' {
			at++
		}
		if r.At = at; at == len(body) || body[at] != '\\' || !r.escape() {
			return r.Take('"')
		}
	}
}

// escape reads an escape into r.Text.
func (r *Scanner) escape() bool {
	if r.At+1 >= len(r.Body) {
		return false
	}
	ch := r.Body[r.At+1]
	switch ch {
	case '"', '\\', '/':
	case 'b':
		ch = '\b'
	case 'f':
		ch = '\f'
	case 'n':
		ch = '\n'
	case 'r':
		ch = '\r'
	case 't':
		ch = '\t'
	case 'u':
		char, ok := Hex4(r.Body, r.At+2)
		if !ok {
			return false
		}
		r.At += 6
		if utf16.IsSurrogate(char) {
			low, ok := Hex4(r.Body, r.At+2)
			switch char = utf16.DecodeRune(char, low); {
			case ok && r.Body[r.At] == '\\' && r.Body[r.At+1] == 'u' && char != utf8.RuneError:
				r.At += 6
			case r.AllowHalfPairs:
				char = utf8.RuneError
			default:
				return false
			}
		}
		r.Text = utf8.AppendRune(r.Text, char)
		return true
	default:
		return false
	}
	r.At += 2
	r.Text = append(r.Text, ch)
	return true
}

// Token reads c and the space around it.
func (r *Scanner) Token(c byte) bool {
	r.Space()
	ok := r.Take(c)
	r.Space()
	return ok
}

// List reads an array or an object, and calls item for each element or member.
func (r *Scanner) List(begin, end byte, item func() bool) bool {
	if !r.Token(begin) {
		return false
	}
	if r.Token(end) {
		return true
	}
	for item() {
		if !r.Token(',') {
			return r.Token(end)
		}
	}
	return false
}

// Skip passes over any value that is nested less than 32 deep.
func (r *Scanner) Skip() bool { return r.SkipWithin(32) }

// SkipWithin passes over any value that is nested less than so deep.
func (r *Scanner) SkipWithin(depth int) (ok bool) {
	r.Space()
	if r.At == len(r.Body) || depth == 0 {
		return false
	}
	switch r.Body[r.At] {
	case '{':
		return r.List('{', '}', func() bool {
			return r.skipQuoted() && r.Token(':') && r.SkipWithin(depth-1)
		})
	case '[':
		return r.List('[', ']', func() bool { return r.SkipWithin(depth - 1) })
	case '"':
		ok = r.skipQuoted()
	case 't', 'f', 'n':
		ok = r.Word("true") || r.Word("false") || r.Word("null")
	default:
		_, _, ok = r.Whole()
	}
	return ok
}
