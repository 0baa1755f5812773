package web

import (
	"bytes"
	"net/http"
	"net/url"
	"strings"
	"unicode/utf8"
)

// maxFormFields bounds the parameters of a form, known or not.
const maxFormFields = 32

// InvalidForm returns the 400 for a malformed form.
func InvalidForm(detail string) *Problem {
	return NewProblem(http.StatusBadRequest, "invalid_request", detail)
}

// ParseForm parses an application/x-www-form-urlencoded body. As in RFC 6749, section 3.2, a parameter may occur only once, and
// one without a value is left out. resource (RFC 8707) and audience (RFC 8693) may be repeated. Sluice reads neither, so they
// are left out too.
func ParseForm(b []byte) (map[string]string, error) {
	if bytes.Count(b, []byte{'&'}) >= maxFormFields {
		return nil, InvalidForm("the form has too many parameters")
	}
	form := map[string]string{}
	seen := map[string]bool{}
	for part := range strings.SplitSeq(string(b), "&") {
		if part == "" {
			continue
		}
		rawName, rawValue, _ := strings.Cut(part, "=")
		name, errName := url.QueryUnescape(rawName)
		value, errValue := url.QueryUnescape(rawValue)
		switch {
		case errName != nil || errValue != nil:
			return nil, InvalidForm("the form is not encoded correctly")
		case !utf8.ValidString(name) || !utf8.ValidString(value):
			return nil, InvalidForm("the form is not valid UTF-8")
		case name == "resource" || name == "audience":
			continue
		case seen[name]:
			return nil, InvalidForm("the form has a parameter twice")
		}
		seen[name] = true
		if value != "" {
			form[name] = value
		}
	}
	return form, nil
}

// OAuthText returns text with only the characters that an error_description may have (RFC 6749, section 5.2).
func OAuthText(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '"':
			return '\''
		case r < ' ' || r > '~' || r == '\\':
			return '?'
		}
		return r
	}, text)
}
