package header

import (
	"bytes"
	"iter"

	"sluice/authapi/web"
)

// Cookies yields the names and values in all lines of Cookie. It removes the quotes around a value. It skips a cookie without a
// name, and one whose value has another quote or a backslash.
func (r *Request) Cookies() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for _, line := range r.values[Cookie] {
			for len(line) > 0 {
				var pair []byte
				pair, line, _ = bytes.Cut(line, []byte{';'})
				if name, value, ok := cutCookie(pair); ok && !yield(name, value) {
					return
				}
			}
		}
	}
}

func cutCookie(pair []byte) (name, value []byte, ok bool) {
	name, value, ok = bytes.Cut(pair, []byte{'='})
	name, value = web.TrimSpace(name), web.TrimSpace(value)
	if last := len(value) - 1; last > 0 && value[0] == '"' && value[last] == '"' {
		value = value[1:last]
	}
	return name, value, ok && len(name) > 0 && bytes.IndexByte(value, '"') < 0 && bytes.IndexByte(value, '\\') < 0
}

// Cookie returns the value of the first cookie with this name, or nil.
func (r *Request) Cookie(name string) []byte {
	for key, value := range r.Cookies() {
		if string(key) == name {
			return value
		}
	}
	return nil
}
