package issuer

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"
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

// readObject appends the members of a JSON object to o. It reports false for other texts, and if a name is repeated.
func readObject(o object, text string) (object, bool) {
	rest, ok := strings.CutPrefix(skipSpace(text), "{")
	rest = skipSpace(rest)
	for more := ok && !strings.HasPrefix(rest, "}"); more; rest, more = strings.CutPrefix(rest, ",") {
		var key, v value
		key, v, rest = cutMember(rest, 1)
		name, ok := key.text()
		if !ok || v == "" || len(o) == maxMembers || o.get(name) != "" {
			return nil, false
		}
		o = append(o, member{name, v})
	}
	return o, ok && strings.HasPrefix(rest, "}") && skipSpace(rest[1:]) == ""
}

func skipSpace(s string) string {
	for s != "" && s[0] <= ' ' && (s[0] == ' ' || s[0] == '\n' || s[0] == '\r' || s[0] == '\t') {
		s = s[1:]
	}
	return s
}

// cutMember splits off `"name": value`. v is "" if s does not begin with that.
func cutMember(s string, depth int) (name, v value, rest string) {
	name, rest = cutValue(s, depth)
	if name == "" || name[0] != '"' || rest == "" || rest[0] != ':' {
		return "", "", ""
	}
	v, rest = cutValue(rest[1:], depth)
	return name, v, rest
}

// cutValue splits off one value and the space around it. v is "" if there is none. The contents of strings and numbers are checked
// when they are decoded.
func cutValue(s string, depth int) (v value, rest string) {
	if s = skipSpace(s); s == "" || depth > maxDepth {
		return "", ""
	}
	n := 0
	switch s[0] {
	case '"':
		n = stringLen(s)
	case '{':
		n = containerLen(s, "}", depth)
	case '[':
		n = containerLen(s, "]", depth)
	case 't', 'f', 'n':
		for _, word := range [...]string{"true", "false", "null"} {
			if strings.HasPrefix(s, word) {
				n = len(word)
			}
		}
	default:
		for n < len(s) && (s[n] >= '0' && s[n] <= '9' || strings.IndexByte("+-.eE", s[n]) >= 0) {
			n++
		}
	}
	return value(s[:n]), skipSpace(s[n:])
}

// stringLen returns the length of the string that s begins with, including its quotes, or 0 if it does not end.
func stringLen(s string) int {
	for n := 1; ; {
		i := strings.IndexByte(s[n:], '"')
		if i < 0 {
			return 0
		}
		n += i + 1
		backslashes := 0
		for s[n-2-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 {
			return n
		}
	}
}

// containerLen returns the length of the object or array that s begins with, or 0 if it is malformed.
func containerLen(s, end string, depth int) int {
	rest := skipSpace(s[1:])
	for more := !strings.HasPrefix(rest, end); more; rest, more = strings.CutPrefix(rest, ",") {
		var v value
		if s[0] == '{' {
			_, v, rest = cutMember(rest, depth+1)
		} else {
			v, rest = cutValue(rest, depth+1)
		}
		if v == "" {
			return 0
		}
	}
	if !strings.HasPrefix(rest, end) {
		return 0
	}
	return len(s) - len(rest) + 1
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

// text decodes a string. It reports false for other values.
func (v value) text() (string, bool) {
	if len(v) < 2 || v[0] != '"' {
		return "", false
	}
	if s := string(v[1 : len(v)-1]); strings.IndexByte(s, '\\') < 0 {
		return s, utf8.ValidString(s)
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
	for rest := string(v); len(rest) > 1; { // begins with the bracket or a comma
		var item value
		if item, rest = cutValue(rest[1:], 0); item == "" || !yield(item) {
			return
		}
	}
}
