package web

import (
	"strings"
	"unicode"
)

// HeaderWarning in a response says what a change has done besides what it names, or names a likely mistake. It can come several times.
const HeaderWarning = "Sluice-Warning"

// maxWarningBytes bounds the warnings of one response. By default, nginx refuses a response with over 4 KiB of headers.
const maxWarningBytes = 2 << 10

// WarningWriter returns a function that adds warnings to one response's headers with add. It leaves out those that do not fit, and says so.
func WarningWriter(add func(name, value string)) func(warning string) {
	size, full := 0, false
	return func(warning string) {
		switch {
		case size+len(warning) <= maxWarningBytes:
			size += len(warning)
			// A client would refuse the whole response because of one control character.
			add(HeaderWarning, strings.Join(strings.FieldsFunc(warning, unicode.IsControl), " "))
		case !full:
			full = true
			add(HeaderWarning, "this change has further warnings, which do not fit into the response")
		}
	}
}
