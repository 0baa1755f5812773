// Package param reads one named value from a request's query or JSON body, for the limits that count or select by it.
//
// Start with [InQuery] and [Document.Find]. Servers differ in how they read a repeated name, a name in another case, or a list in
// place of a text. A request that two servers could read differently has no value here, but a problem. No problem quotes the request.
package param

import (
	"bytes"
	"net/http"
	"unicode"
	"unicode/utf8"

	"sluice/authapi/web"
)

// MaxValue is how many bytes of a value count. Longer values with the same beginning are one value.
const MaxValue = 4 << 10

// Value is what a request has under a name.
type Value struct {
	Text    []byte
	Given   bool
	Unclear *web.Problem // if it is set, the other fields mean nothing
}

func unclear(what, cure string) Value {
	return Value{Unclear: web.NewProblem(http.StatusBadRequest, "malformed_request", what+", and a limit depends on it: "+cure)}
}

// resembles reports whether some server takes name for wanted. Go and .NET ignore the case, protobuf's JSON takes modelName for
// model_name, PHP turns dots and spaces into underscores, and C ends a text at a zero. A leading underscore counts: _id is not id.
func resembles(name []byte, wanted string) bool {
	name, _, _ = bytes.Cut(name, []byte{0})
	other := []byte(wanted)
	for first := true; ; first = false {
		if !first {
			name, other = bytes.TrimLeft(name, "_-. "), bytes.TrimLeft(other, "_-. ")
		}
		if len(name) == 0 || len(other) == 0 {
			return len(name) == len(other)
		}
		a, sizeA := utf8.DecodeRune(name)
		b, sizeB := utf8.DecodeRune(other)
		if a != b && unicode.ToLower(unicode.ToUpper(a)) != unicode.ToLower(unicode.ToUpper(b)) {
			return false
		}
		name, other = name[sizeA:], other[sizeB:]
	}
}
