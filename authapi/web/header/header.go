// Package header reads the headers of a request in one pass, and sorts them by meaning.
//
// Start with [Request.Read] and [Request.Get]. All other code uses that result, and does not ask fasthttp for a header: fasthttp
// searches for each name again, keeps only one line of some headers, and returns a trailer instead of a missing header.
//
// The work grows no faster than the headers do, and a reused Request allocates nothing.
package header

import (
	"bytes"
	"slices"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

// Line is one header line.
type Line struct {
	Name  []byte // in canonical form, such as X-Api-Key
	Value []byte // without spaces and tabs at its ends
	Kind  Kind
}

// Request holds the headers of a request. The zero value has none. Callers must not change the slices that its methods return,
// which are valid until the next Read. Any number of goroutines may call those methods.
type Request struct {
	text   []byte // holds the bytes of lines
	lines  []Line
	values [kinds][][]byte
	// irregular means that a line is folded, does not end with CR and LF, or has no proper name.
	irregular bool
}

// Read replaces the contents of r with a copy of the header lines as they were sent. Later changes to h do not count. Only if h was
// not parsed from HTTP/1, Read takes the headers that were set in it.
func (r *Request) Read(h *fasthttp.RequestHeader) {
	for i := range r.lines {
		kind := r.lines[i].Kind
		r.values[kind] = r.values[kind][:0]
	}
	r.text, r.lines, r.irregular = append(r.text[:0], h.RawHeaders()...), r.lines[:0], false
	if len(r.text) == 0 {
		for name, value := range h.All() {
			at := len(r.text)
			r.text = append(append(r.text, name...), value...)
			r.add(r.text[at:at+len(name)], r.text[at+len(name):])
		}
		return
	}
	for rest := r.text; len(rest) > 0; {
		var line []byte
		line, rest = r.cutLine(rest)
		if colon := bytes.IndexByte(line, ':'); colon > 0 {
			r.add(line[:colon], line[colon+1:])
		} else if len(line) > 0 {
			r.irregular = true
		}
	}
}

// cutLine returns the first line of text without its end. It unfolds the line in place, so that even the refusal of a folded
// X-Forwarded-For counts against the address that the proxy has appended.
func (r *Request) cutLine(text []byte) (line, rest []byte) {
	for from := 0; ; {
		end := bytes.IndexByte(text[from:], '\n')
		if end < 0 {
			r.irregular = true
			return text, nil
		}
		from += end + 1
		line, rest = text[:from-1], text[from:]
		if last := len(line) - 1; last >= 0 && line[last] == '\r' {
			line = line[:last]
		} else {
			r.irregular = true
		}
		if len(rest) == 0 || !isBlank(rest[0]) {
			return line, rest
		}
		r.irregular = true
		copy(text[len(line):from], "  ")
	}
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' }

// add appends a line whose bytes lie in r.text.
func (r *Request) add(name, value []byte) {
	// Most names that begin with a capital are known and in canonical form. To compare them is quicker than to rewrite them.
	kind := Other
	if len(name) > 0 && name[0] <= 'Z' {
		kind = KindOf(name)
	}
	if kind == Other || kind == MethodOverride {
		if !Canonicalize(name) {
			r.irregular = true
		}
		kind = KindOf(name)
	}
	value = slices.Clip(web.TrimSpace(value))
	r.lines = append(r.lines, Line{name, value, kind})
	if kind != Other {
		r.values[kind] = append(r.values[kind], value)
	}
}

// Lines returns all lines in the order of the request.
func (r *Request) Lines() []Line { return r.lines }

// Values returns the value of each line of a header. It returns nothing for Other.
func (r *Request) Values(kind Kind) [][]byte { return r.values[kind] }

// Get returns the value of a header's first line, or nil.
func (r *Request) Get(kind Kind) []byte {
	if len(r.values[kind]) == 0 {
		return nil
	}
	return r.values[kind][0]
}

// Has reports whether a header's first line has a value.
func (r *Request) Has(kind Kind) bool { return len(r.Get(kind)) > 0 }

// Find searches for a header that the configuration names. It returns the last line's value and the number of lines. name must be
// in lower case.
func (r *Request) Find(name string) (value []byte, lines int) {
	for i := range r.lines {
		if web.EqualFold(r.lines[i].Name, name) {
			value = r.lines[i].Value
			lines++
		}
	}
	return value, lines
}

// Preflight reports whether the request has the headers of a CORS preflight.
func (r *Request) Preflight() bool { return r.Has(Origin) && r.Has(AccessControlRequestMethod) }
