package authapi

import (
	"bytes"
	"net/http"
	"net/url"
	"strings"
	"unicode/utf8"
)

// maxFormFields bounds the parameters of a form, known or not.
const maxFormFields = 32

func invalidForm(detail string) *Problem {
	return problem(http.StatusBadRequest, "invalid_request", detail)
}

// parseForm is decodeForm without the request.
func parseForm(b []byte) (map[string]string, error) {
	if bytes.Count(b, []byte{'&'}) >= maxFormFields {
		return nil, invalidForm("the form has too many parameters")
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
			return nil, invalidForm("the form is not encoded correctly")
		case !utf8.ValidString(name) || !utf8.ValidString(value):
			return nil, invalidForm("the form is not valid UTF-8")
		case seen[name]:
			return nil, invalidForm("the form has a parameter twice")
		}
		seen[name] = true
		if value != "" {
			form[name] = value
		}
	}
	return form, nil
}
