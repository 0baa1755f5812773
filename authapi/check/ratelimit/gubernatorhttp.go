package ratelimit

import (
	"net/http"

	"github.com/valyala/fasthttp"

	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// maxGubernatorBody is room for as many requests as a call may have.
const maxGubernatorBody = 1 << 20

// NewGubernatorServer returns the server of Gubernator's API for callers without a key. It is separate so that the public
// listener needs no exception from authentication.
func (s *Service) NewGubernatorServer() *fasthttp.Server {
	return s.cfg.Edge.NewOpenServer(s.gubernatorCall, maxGubernatorBody, "the body is longer than 1 MiB")
}

func (s *Service) gubernatorCall(c *edge.Call) error {
	if misread := c.Header.Misreadable(&c.HTTP.Request); misread != "" {
		c.CloseAfter()
		return web.NewProblem(http.StatusBadRequest, "malformed_request", misread)
	}
	if c.Header.Has(header.Origin) {
		// Refuse browsers: a web page can post to loopback and to private networks.
		return web.NewProblem(http.StatusForbidden, "forbidden", "this listener is not for web pages")
	}
	var method string
	switch string(c.HTTP.Request.URI().PathOriginal()) {
	case gubernatorPath:
		method = http.MethodPost
	case gubernatorHealth:
		method = http.MethodGet
	default:
		return web.NotFound()
	}
	if string(c.HTTP.Method()) != method {
		return web.MethodNotAllowed(method)
	}
	if method == http.MethodGet {
		health, status := s.GubernatorHealth(), http.StatusOK
		if health.GetStatus() == gubernatorUnhealthy {
			status = http.StatusServiceUnavailable
		}
		return writeProto(c, status, health)
	}
	outside := c.CheckInside("call the public port with a key that has the scope limits:check")
	if outside != nil {
		return outside
	}
	codec := gubernatorCodecs.Get().(*gubernatorCodec)
	defer gubernatorCodecs.Put(codec)
	return s.answerGubernator(c, codec, c.HTTP.Request.Body(), policy.Tenant{})
}
