package probecli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"strings"
	"time"

	"sluice/authapi/traffic/requestlog"
)

const (
	requestTimeout = 10 * time.Second
	bodyTimeout    = time.Second // a body may be an endless stream
)

// sender sends the probe's requests to the site.
type sender struct {
	key string // "" without --key
	// transport is used without a client, so no redirect is followed. It uses no proxy, so only the site gets the key.
	transport http.RoundTripper
}

// newSender returns a sender that trusts roots, or the system's authorities if roots is nil.
func newSender(key string, roots *x509.CertPool) *sender {
	return &sender{key: key, transport: &http.Transport{
		TLSClientConfig:   &tls.Config{RootCAs: roots},
		ForceAttemptHTTP2: true,
		DisableKeepAlives: true, // Go repeats a GET if a reused connection breaks, and the nodes would count it twice
	}}
}

// send sends a request, and notes in it what came back. marker is added to the query, and may be "".
func (s *sender) send(ctx context.Context, r *request, marker string) {
	ctx, cancel := context.WithTimeoutCause(ctx, requestTimeout, errors.New("timeout after "+requestTimeout.String()))
	defer cancel()
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		local, _ := netip.ParseAddrPort(info.Conn.LocalAddr().String()) // it is a TCP address
		r.from = local.Addr().WithZone("")
	}}
	response, err := s.transport.RoundTrip(s.build(r, marker).WithContext(httptrace.WithClientTrace(ctx, trace)))
	if err != nil {
		r.Error = s.withoutKey(cmp.Or(context.Cause(ctx), err).Error())
		return
	}
	defer response.Body.Close()
	r.Status, r.id = response.StatusCode, response.Header.Get("X-Request-Id")
	if to, err := response.Location(); err == nil {
		r.location = to.Path
	}
	compared := r.Key == givenKey || r.Variant != ""
	if compared && r.Status != http.StatusSwitchingProtocols { // no context ends a read after that status
		defer time.AfterFunc(bodyTimeout, cancel).Stop()
		r.body = readBody(response.Body)
	}
}

func (s *sender) build(r *request, marker string) *http.Request {
	out := &http.Request{Method: http.MethodGet, URL: new(*r.url), Host: r.Host, Header: http.Header{"User-Agent": {requestlog.ProbeParameter}}}
	if marker != "" {
		out.URL.RawQuery = strings.TrimPrefix(r.url.RawQuery+"&"+marker, "&")
	}
	switch r.Key {
	case wrongKey:
		setKey(out, r.credentials, madeUpKey)
	case givenKey:
		setKey(out, r.credentials, s.key)
	}
	switch r.Variant {
	case asPreflight:
		out.Method = http.MethodOptions
		out.Header.Set("Origin", inventedOrigin)
		out.Header.Set("Access-Control-Request-Method", http.MethodGet)
	case withForgedHost:
		out.Header.Set("X-Forwarded-Host", r.url.Host)
	case withInventedAddress: // a node reads one of the two
		out.Header.Set("X-Forwarded-For", inventedAddress)
		out.Header.Set("Forwarded", "for="+inventedAddress)
	}
	return out
}

// withoutKey removes the key from an error's text. An error about a malformed response quotes it, and a server may echo the request.
func (s *sender) withoutKey(text string) string {
	if s.key == "" {
		return text
	}
	return strings.ReplaceAll(text, s.key, "***")
}

// setKey puts a key into the first header that a route's credentials name. It never uses the query, which proxies write to their logs.
func setKey(r *http.Request, credentials []string, key string) {
	for _, place := range credentials {
		switch kind, name, _ := strings.Cut(place, ":"); strings.ToLower(kind) {
		case "x-api-key":
			r.Header.Set("X-API-Key", key)
		case "authorization":
			r.Header.Set("Authorization", "Bearer "+key)
		case "scheme":
			r.Header.Set("Authorization", name+" "+key)
		case "basic":
			r.SetBasicAuth(requestlog.ProbeParameter, key)
		case "header":
			r.Header.Set(name, key)
		default:
			continue
		}
		return
	}
	r.Header.Set("X-API-Key", key)
}
