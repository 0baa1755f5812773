package chatusage

import (
	"strings"
)

// Obscures reports whether a request's header can make a server read the body as something other than JSON in UTF-8. The same bytes can
// be a form, or other JSON in another charset.
func Obscures(name, value []byte) bool {
	switch fold(string(name)) {
	case "contentencoding":
		return len(value) > 0 && !strings.EqualFold(string(value), "identity")
	case "contenttype":
		// Servers differ in how they parse a malformed value, so a word counts wherever it stands.
		text := strings.ToLower(string(value))
		return strings.Contains(text, "urlencoded") || strings.Contains(text, "multipart/") || namesOtherCharset(text)
	}
	return false
}

// namesOtherCharset reports whether a Content-Type in lower case names a charset other than UTF-8.
func namesOtherCharset(contentType string) bool {
	for _, rest := range strings.Split(contentType, "charset")[1:] {
		charset, _, _ := strings.Cut(rest, ";")
		charset = strings.Trim(charset, "=\" \t")
		if charset != "utf-8" && charset != "utf8" {
			return true
		}
	}
	return false
}
