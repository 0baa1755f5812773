package admin

import (
	"net/http"
	"strings"
	"unicode"

	"sluice/authapi/operator"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

// maxWarningBytes bounds the warnings of one response. By default, nginx refuses a response with over 4 KiB of headers.
const maxWarningBytes = 2 << 10

// warnEarly adds a warning to the response, and sends it at once if the client has asked for that.
func warnEarly(w http.ResponseWriter, r *http.Request, warning string) {
	w.Header().Add(adminapi.WarningHeader, warning)
	if r.Header.Get(adminapi.EarlyWarningsHeader) == "1" && r.ProtoAtLeast(1, 1) {
		w.WriteHeader(http.StatusEarlyHints)
	}
}

// withWarnings puts a call's warnings into the headers of its response.
func withWarnings(next adminhttp.Handler) adminhttp.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		size := 0
		add := func(warning string) {
			size += len(warning)
			if size <= maxWarningBytes {
				// A client would refuse the whole response because of one control character.
				w.Header().Add(adminapi.WarningHeader, strings.Join(strings.FieldsFunc(warning, unicode.IsControl), " "))
			}
		}
		return next(w, r.WithContext(operator.WithWarnings(r.Context(), add)))
	}
}
