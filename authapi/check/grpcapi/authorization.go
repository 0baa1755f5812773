package grpcapi

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	rpcstatus "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"sluice/authapi/edge"
	"sluice/authapi/web"
)

// authorization is envoy.service.auth.v3.Authorization.
type authorization struct {
	authv3.UnimplementedAuthorizationServer
	server *Server
}

// What an operator may set in Envoy's context_extensions of a route, as the query of the check over HTTP.
const (
	extensionScope     = "scope"     // several, separated by spaces
	extensionAnonymous = "anonymous" // "deny"
	extensionCost      = "cost"
	extensionSite      = "sluice_site" // as the header X-Forwarded-Site
)

const forwardedHost = "X-Forwarded-Host"

// Check implements the service.
func (a *authorization) Check(ctx context.Context, req *authv3.CheckRequest) (*authv3.CheckResponse, error) {
	d, err := a.descriptionOf(req.GetAttributes())
	if err != nil {
		return nil, err
	}
	d.Done = ctx.Done()
	answer := a.server.cfg.Edge.CheckDescribed(d)
	switch {
	case answer.Status == http.StatusOK:
		// An application that trusts its proxy must get no other host than the one that was checked.
		answer.Headers = append(answer.Headers, web.HeaderPair{Name: forwardedHost, Value: d.Host})
		names := append(a.server.cfg.Edge.IdentityHeaderNames(), edge.RealIPHeader, forwardedHost)
		if slices.ContainsFunc(answer.Headers, isAuthorization) { // the route forwards tokens
			names = append(names, "Authorization")
		}
		resp := allowed(answer, names, a.withheld(&answer, req.GetAttributes().GetRequest().GetHttp()))
		hideCredentials(resp.GetOkResponse(), d, "sec-websocket-protocol", ", ", edge.WithoutCredential)
		hideCredentials(resp.GetOkResponse(), d, "cookie", "; ", func(cookies string) string {
			return string(a.server.cfg.Browsers.WithoutCookies([]byte(cookies)))
		})
		resp.GetOkResponse().QueryParametersToRemove = answer.WithheldParameters(d.Path)
		return resp, nil
	case answer.Status >= http.StatusInternalServerError:
		// No decision: an error, for which Envoy has status_on_error and failure_mode_allow, and not a denial.
		return nil, status.Error(codes.Unavailable, "this node cannot decide now; nothing was spent")
	}
	return denied(answer), nil
}

func isAuthorization(h web.HeaderPair) bool { return h.Name == "Authorization" }

// descriptionOf returns the request that Envoy asks about.
func (a *authorization) descriptionOf(from *authv3.AttributeContext) (*edge.Description, error) {
	r := from.GetRequest().GetHttp()
	if r == nil {
		return nil, status.Error(codes.InvalidArgument, "attributes.request.http is missing: only HTTP requests can be checked")
	}
	d := &edge.Description{Method: r.GetMethod(), Host: r.GetHost(), Path: r.GetPath(), Scheme: r.GetScheme(), HasBody: r.GetSize() > 0}
	if addr, err := netip.ParseAddr(from.GetSource().GetAddress().GetSocketAddress().GetAddress()); err == nil {
		d.Source = addr.Unmap().WithZone("")
	}
	header := func(name, value string) {
		name = strings.ToLower(name)
		if name == "transfer-encoding" || (name == "content-length" && value != "0") {
			d.HasBody = true
		}
		switch {
		case a.server.cfg.Edge.ReadsHeader(name):
			d.Headers = append(d.Headers, web.HeaderPair{Name: name, Value: value})
		case name == "x-request-id":
			d.RequestID = value
		}
	}
	for name, value := range r.GetHeaders() {
		header(name, value)
	}
	for _, h := range r.GetHeaderMap().GetHeaders() {
		if value := h.GetRawValue(); len(value) > 0 {
			header(h.GetKey(), string(value))
		} else {
			header(h.GetKey(), h.GetValue())
		}
	}
	extensions := from.GetContextExtensions()
	d.Scopes, d.Site = strings.Fields(extensions[extensionScope]), extensions[extensionSite]
	_, hasScope := extensions[extensionScope]
	if hasScope && len(d.Scopes) == 0 {
		return nil, status.Error(codes.InvalidArgument, "context_extensions.scope must not be empty: name a scope, or leave it out")
	}
	switch text, given := extensions[extensionAnonymous]; {
	case !given, text == "allow":
	case text == "deny":
		d.DenyAnonymous = true
	default:
		return nil, status.Errorf(codes.InvalidArgument, "context_extensions.anonymous must be deny or allow")
	}
	if text := extensions[extensionCost]; text != "" {
		cost, err := strconv.ParseInt(text, 10, 64)
		if err != nil || cost < 1 {
			return nil, status.Errorf(codes.InvalidArgument, "context_extensions.cost must be a number of at least 1")
		}
		d.Cost = cost
	}
	return d, nil
}

// withheld lists the headers of an admitted request that must not reach the application as the client sent them.
func (a *authorization) withheld(answer *edge.Answer, r *authv3.AttributeContext_HttpRequest) (names []string) {
	for name := range r.GetHeaders() {
		if a.server.cfg.Edge.Withheld(answer, name) {
			names = append(names, name)
		}
	}
	for _, h := range r.GetHeaderMap().GetHeaders() {
		if a.server.cfg.Edge.Withheld(answer, h.GetKey()) {
			names = append(names, h.GetKey())
		}
	}
	return names
}

// hideCredentials makes Envoy remove credentials from a header that is a list. without returns the list without them.
func hideCredentials(ok *authv3.OkHttpResponse, d *edge.Description, name, separator string, without func(string) string) {
	var lines []string
	for _, h := range d.Headers {
		if h.Name == name {
			lines = append(lines, h.Value)
		}
	}
	all := strings.Join(lines, separator)
	switch kept := without(all); kept {
	case all:
	case "":
		ok.HeadersToRemove = append(ok.HeadersToRemove, name)
	default:
		ok.Headers = append(ok.Headers, overwrite(web.HeaderPair{Name: name, Value: kept}))
	}
}

// allowed builds the answer that lets a request pass. It sets the identity headers in names, and removes the client's copies
// and the withheld headers.
func allowed(answer edge.Answer, names, withheld []string) *authv3.CheckResponse {
	// Envoy removes headers after it has set them, so the identity headers are left to the loop below.
	ok := &authv3.OkHttpResponse{HeadersToRemove: slices.DeleteFunc(withheld, func(sent string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, sent) })
	})}
	identity := map[string]string{}
	for _, name := range names {
		identity[name] = ""
	}
	for _, h := range answer.Headers {
		switch _, own := identity[h.Name]; {
		case own:
			identity[h.Name] = h.Value
		case limitHeader(h.Name):
			ok.ResponseHeadersToAdd = append(ok.ResponseHeadersToAdd, overwrite(h))
		}
	}
	for _, name := range names {
		if value := identity[name]; value != "" {
			ok.Headers = append(ok.Headers, overwrite(web.HeaderPair{Name: name, Value: value}))
		} else {
			ok.HeadersToRemove = append(ok.HeadersToRemove, name) // Envoy sets no empty header
		}
	}
	return &authv3.CheckResponse{
		Status:       &rpcstatus.Status{Code: int32(codes.OK)},
		HttpResponse: &authv3.CheckResponse_OkResponse{OkResponse: ok},
	}
}

// limitHeader reports whether a header of a check that passes is for the client.
func limitHeader(name string) bool {
	return strings.HasPrefix(strings.ToLower(name), "x-ratelimit-") || name == "RateLimit" || name == "RateLimit-Policy" || name == "X-Balance-Remaining"
}

// denied gives the client what it would get from the check over HTTP.
func denied(answer edge.Answer) *authv3.CheckResponse {
	no := &authv3.DeniedHttpResponse{Status: &typev3.HttpStatus{Code: typev3.StatusCode(answer.Status)}, Body: string(answer.Body)}
	for _, h := range answer.Headers {
		no.Headers = append(no.Headers, overwrite(h))
	}
	return &authv3.CheckResponse{
		Status:       &rpcstatus.Status{Code: int32(codeOf(answer.Status))},
		HttpResponse: &authv3.CheckResponse_DeniedResponse{DeniedResponse: no},
	}
}

// codeOf returns the gRPC code for the HTTP status of a denial.
func codeOf(httpStatus int) codes.Code {
	switch httpStatus {
	case http.StatusUnauthorized:
		return codes.Unauthenticated
	case http.StatusTooManyRequests:
		return codes.ResourceExhausted
	case http.StatusBadRequest:
		return codes.InvalidArgument
	}
	return codes.PermissionDenied
}

func overwrite(h web.HeaderPair) *corev3.HeaderValueOption {
	return &corev3.HeaderValueOption{
		Header:       &corev3.HeaderValue{Key: h.Name, Value: h.Value},
		AppendAction: corev3.HeaderValueOption_OVERWRITE_IF_EXISTS_OR_ADD,
	}
}
