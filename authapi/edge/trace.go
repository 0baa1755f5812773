package edge

import (
	"log/slog"
	"net/http"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
)

// beginSpan begins the request's span if tracing is on.
func (e *Edge) beginSpan(c *Call) {
	if e.cfg.Tracer != nil {
		c.traced = startSpan(e.cfg.Tracer, c.Header, c.Client.Trusted)
	}
}

// endSpan names the span, by the route and not by what the client wrote, and ends it with the response's header: a body that follows
// belongs to the upstream.
func (c *Call) endSpan() {
	if c.traced == nil {
		return
	}
	span := trace.SpanFromContext(c.traced)
	if !span.IsRecording() {
		return
	}
	route, method := "none", MethodName(c.HTTP.Method())
	if c.to.route != nil {
		route = c.to.route.Pattern
	}
	if c.to.target != nil && c.to.route != nil && c.to.route.verify == 0 {
		route = c.to.target.Name
	}
	status := c.HTTP.Response.StatusCode()
	span.SetName(method + " " + route)
	span.SetAttributes(
		attribute.String("http.request.method", method), attribute.String("http.route", route), attribute.Int("http.response.status_code", status),
		attribute.String("sluice.auth.method", string(c.Principal.Method)), attribute.String("sluice.request_id", string(c.id.bytes())),
	)
	if c.to.target != nil {
		span.SetAttributes(attribute.String("sluice.route", c.to.target.Name))
	}
	if d := c.decision; d.Charged() {
		traceDecision(span, d)
	}
	if status >= http.StatusInternalServerError {
		span.SetStatus(codes.Error, "")
	}
	span.End()
}

// LogIDs returns the request id and the trace id as attributes for a log line.
func (c *Call) LogIDs() slog.Attr {
	ids := []any{slog.String("request_id", string(c.id.bytes()))}
	if c.traced != nil {
		ids = append(ids, slog.String("trace_id", trace.SpanContextFromContext(c.traced).TraceID().String()))
	}
	return slog.Group("", ids...) // a group without a name is inlined
}
