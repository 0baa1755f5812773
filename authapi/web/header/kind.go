package header

import "sluice/authapi/web"

// Kind is the meaning of a header's name.
type Kind uint8

// The headers that Sluice reads.
const (
	Other Kind = iota
	// MethodOverride stands for all names for which [OverridesMethod] is true.
	MethodOverride
	Accept
	AcceptEncoding
	AccessControlRequestHeaders
	AccessControlRequestMethod
	Authorization
	Connection
	ContentEncoding
	ContentLength
	ContentType
	Cookie
	Forwarded
	Host
	IdempotencyKey
	IfMatch
	IfNoneMatch
	Origin
	SecFetchSite
	SecWebSocketKey
	SecWebSocketProtocol
	Traceparent
	Tracestate
	TransferEncoding
	Upgrade
	UserAgent
	XAPIKey
	XCSRFToken
	XForwardedFor
	XForwardedHost
	XForwardedMethod
	XForwardedProto
	XForwardedRetry
	XForwardedSite
	XForwardedURI
	XOriginalMethod
	XOriginalURI
	XOriginalURL
	XRealIP
	XRequestID
	XSessionMode
	XSluiceCall
	kinds
)

var names = [kinds]string{
	Accept:                      "Accept",
	AcceptEncoding:              "Accept-Encoding",
	AccessControlRequestHeaders: "Access-Control-Request-Headers",
	AccessControlRequestMethod:  "Access-Control-Request-Method",
	Authorization:               "Authorization",
	Connection:                  "Connection",
	ContentEncoding:             "Content-Encoding",
	ContentLength:               "Content-Length",
	ContentType:                 "Content-Type",
	Cookie:                      "Cookie",
	Forwarded:                   "Forwarded",
	Host:                        "Host",
	IdempotencyKey:              "Idempotency-Key",
	IfMatch:                     "If-Match",
	IfNoneMatch:                 "If-None-Match",
	Origin:                      "Origin",
	SecFetchSite:                "Sec-Fetch-Site",
	SecWebSocketKey:             "Sec-Websocket-Key",
	SecWebSocketProtocol:        "Sec-Websocket-Protocol",
	Traceparent:                 "Traceparent",
	Tracestate:                  "Tracestate",
	TransferEncoding:            "Transfer-Encoding",
	Upgrade:                     "Upgrade",
	UserAgent:                   "User-Agent",
	XAPIKey:                     "X-Api-Key",
	XCSRFToken:                  "X-Csrf-Token",
	XForwardedFor:               "X-Forwarded-For",
	XForwardedHost:              "X-Forwarded-Host",
	XForwardedMethod:            "X-Forwarded-Method",
	XForwardedProto:             "X-Forwarded-Proto",
	XForwardedRetry:             "X-Forwarded-Retry",
	XForwardedSite:              "X-Forwarded-Site",
	XForwardedURI:               "X-Forwarded-Uri",
	XOriginalMethod:             "X-Original-Method",
	XOriginalURI:                "X-Original-Uri",
	XOriginalURL:                "X-Original-Url",
	XRealIP:                     "X-Real-Ip",
	XRequestID:                  "X-Request-Id",
	XSessionMode:                "X-Session-Mode",
	XSluiceCall:                 "X-Sluice-Call",
}

// String returns the header's name in canonical form, or "" for Other and MethodOverride.
func (k Kind) String() string { return names[k] }

// byLength lists the kinds by the length of their names.
var byLength = func() (lists [32][]Kind) {
	for kind, name := range names {
		if name != "" {
			lists[len(name)] = append(lists[len(name)], Kind(kind))
		}
	}
	return lists
}()

// KindOf returns the meaning of a name in canonical form.
func KindOf(name []byte) Kind {
	if len(name) >= len(byLength) {
		return Other
	}
	for _, kind := range byLength[len(name)] {
		if string(name) == names[kind] {
			return kind
		}
	}
	if OverridesMethod(name) {
		return MethodOverride
	}
	return Other
}

// OverridesMethod reports whether frameworks take the value of a header, in any spelling, for the request's method.
func OverridesMethod(name []byte) bool {
	return web.SameName(name, "x-http-method") || web.SameName(name, "x-method-override") || web.SameName(name, "x-http-method-override")
}

// upperCase and lowerCase map the bytes of a token to that case, and all other bytes to 0.
var upperCase, lowerCase = func() (upper, lower [256]byte) {
	for c := range byte(128) {
		if web.IsTokenChar(c) {
			upper[c], lower[c] = c, c
		}
	}
	for c := byte('a'); c <= 'z'; c++ {
		upper[c], lower[c-'a'+'A'] = c-'a'+'A', c
	}
	return upper, lower
}()

// Canonicalize rewrites a name in place, so that only the first letter of each word is a capital. It stops and returns false if the
// name is not a token.
func Canonicalize(name []byte) bool {
	table := &upperCase
	for i, c := range name {
		c = table[c]
		if c == 0 {
			return false
		}
		name[i], table = c, &lowerCase
		if c == '-' {
			table = &upperCase
		}
	}
	return len(name) > 0
}
