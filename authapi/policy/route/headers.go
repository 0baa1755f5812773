package route

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// takenHeaders frame or route a request, or are logged, traced or sent back. A name that ends with a dash is a prefix.
var takenHeaders = []string{
	"accept-encoding", "access-control-", "connection", "content-", "cookie", "expect", "forwarded", "host", "http2-settings", "keep-alive",
	"origin", "proxy-", "range", "sec-", "te", "traceparent", "tracestate", "trailer", "transfer-encoding", "upgrade", "user-agent", "via",
	"x-csrf-token", "x-forwarded-", "x-original-", "x-real-ip", "x-request-id",
}

// checkSecretHeader returns an error unless a header of this name can carry a secret.
func checkSecretHeader(name string) error {
	if !httpguts.ValidHeaderFieldName(name) {
		return fmt.Errorf("want a header's name, not %.80q", name)
	}
	is := func(taken string) bool {
		return web.HasNamePrefix([]byte(name), taken) && (len(name) == len(taken) || strings.HasSuffix(taken, "-"))
	}
	if slices.ContainsFunc(takenHeaders, is) || header.OverridesMethod([]byte(name)) {
		return fmt.Errorf("the header %.80s means something else already", name)
	}
	return nil
}

// CheckUpstreamHeaders returns what is wrong with [Route.UpstreamHeaders]. The error quotes no value.
func CheckUpstreamHeaders(headers map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		if err := checkSecretHeader(name); err != nil {
			return err
		}
		if !httpguts.ValidHeaderFieldValue(headers[name]) {
			return fmt.Errorf("the header %.80s has a control character", name)
		}
	}
	return nil
}
