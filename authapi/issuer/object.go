package issuer

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"sluice/authapi/web"
)

const (
	maxMembers = 256 // of an object that is read
	maxDepth   = 32
)

// value is the text of one JSON value. It is "" for a member that is missing.
type value string

type member struct {
	name  string
	value value
}

// object is the members of a JSON object. Values are decoded only on demand.
type object []member

// readObject appends the members of a JSON object to o. It reports false if text is not a JSON object in UTF-8 (RFC 8259), and
// if the object repeats a name.
func readObject(o object, text string) (object, bool) {
	r := newReader(text)
	ok := utf8.ValidString(text) && r.List('{', '}', func() bool {
		name, ok := r.name()
		if !ok || len(o) == maxMembers || o.get(name) != "" {
			return false
		}
		v := r.value(1)
		o = append(o, member{name, v})
		return v != ""
	})
	if !ok || r.At != len(text) {
		return nil, false
	}
	return o, true
}

// reader splits a JSON text into values. The values are substrings of the text.
type reader struct {
	web.Scanner
	text string // the same bytes as Body
}

// newReader allows half of a surrogate pair. An issuer writes one if it cuts a display name in the middle of an emoji, and that
// must not lock the user out.
func newReader(text string) reader {
	return reader{web.Scanner{Body: []byte(text), AllowHalfPairs: true}, text}
}

// name reads a member's name and the colon after it.
func (r *reader) name() (string, bool) {
	start := r.At
	if _, ok := r.Quoted(); !ok {
		return "", false
	}
	name, ok := value(r.text[start:r.At]).text()
	return name, ok && r.Token(':')
}

// value reads one value that lies inside depth objects or arrays. It returns "" if the value is malformed or nested too deeply.
func (r *reader) value(depth int) value {
	if r.At == len(r.Body) || depth > maxDepth {
		return ""
	}
	start := r.At
	var ok bool
	switch r.Body[start] {
	case '"':
		_, ok = r.Quoted()
	case '{':
		ok = r.List('{', '}', func() bool {
			_, named := r.Quoted()
			return named && r.Token(':') && r.value(depth+1) != ""
		})
	case '[':
		ok = r.List('[', ']', func() bool { return r.value(depth+1) != "" })
	case 't', 'f', 'n':
		ok = r.Word("true") || r.Word("false") || r.Word("null")
	default:
		r.At, ok = web.ScanNumber(r.Body, start)
	}
	if !ok {
		return ""
	}
	return value(strings.TrimRight(r.text[start:r.At], " \t\r\n")) // List also reads the space after a bracket
}

func (o object) get(name string) value {
	for i := range o {
		if o[i].name == name {
			return o[i].value
		}
	}
	return ""
}

// with returns the object with a member set to v. It may change o.
func (o object) with(name string, v value) object {
	return append(slices.DeleteFunc(o, func(m member) bool { return m.name == name }), member{name, v})
}

// find returns the member with exactly this name, or otherwise follows the dots. Names on the way may contain dots themselves.
func (o object) find(path string) value {
	if path == "" {
		return ""
	}
	if v := o.get(path); v != "" {
		return v
	}
	for i := strings.LastIndexByte(path, '.'); i > 0; i = strings.LastIndexByte(path[:i], '.') {
		if inner, ok := readObject(nil, string(o.get(path[:i]))); ok {
			if v := inner.find(path[i+1:]); v != "" {
				return v
			}
		}
	}
	return ""
}

func (v value) absent() bool { return v == "" || v == "null" }

// blank reports whether a claim that names a caller is absent or empty. Cloudflare Access gives a service an empty sub.
func (v value) blank() bool { return v.absent() || v == `""` }

// text decodes a string. It reports false for other values.
func (v value) text() (string, bool) {
	if len(v) < 2 || v[0] != '"' {
		return "", false
	}
	if s := string(v[1 : len(v)-1]); strings.IndexByte(s, '\\') < 0 {
		return s, true
	}
	var s string
	err := json.Unmarshal([]byte(v), &s)
	return s, err == nil
}

// scalar is text, but also returns numbers and truth values as they are written.
func (v value) scalar() (string, bool) {
	if v.absent() || v[0] == '"' || v[0] == '{' || v[0] == '[' {
		return v.text()
	}
	return string(v), true
}

// items yields the elements of an array, or any other value itself.
func (v value) items(yield func(value) bool) {
	if v == "" {
		return
	}
	if v[0] != '[' {
		yield(v)
		return
	}
	r := newReader(string(v))
	r.List('[', ']', func() bool {
		item := r.value(1)
		return item != "" && yield(item)
	})
}
