package chatusage

import (
	"mime"
	"strings"
)

// Obscures reports whether a request's header can make a server read the body as something else than JSON in UTF-8. The same bytes can
// be a form, or other JSON in another charset. name is in canonical form.
func Obscures(name, value []byte) bool {
	switch string(name) {
	case "Content-Encoding":
		return !strings.EqualFold(string(value), "identity")
	case "Content-Type":
		mediaType, parameters, err := mime.ParseMediaType(string(value))
		charset, named := parameters["charset"]
		otherCharset := named && !strings.EqualFold(charset, "utf-8")
		return err != nil || mediaType != "application/json" || otherCharset
	}
	return false
}
