package peer

import (
	"context"
	"net/http"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"sluice/node/base/span"
)

var traceContext propagation.TraceContext

// traceCall begins the span of a call to a peer. The request carries the trace even if it is not recorded, so that one sampling
// decision holds on all nodes.
func traceCall(req *http.Request) (*http.Request, func(error)) {
	if !trace.SpanContextFromContext(req.Context()).IsValid() {
		return req, func(error) {}
	}
	ctx, ended := span.Within(req.Context(), "call "+req.URL.Path, trace.WithSpanKind(trace.SpanKindClient),
		trace.WithAttributes(attribute.String("sluice.peer", req.URL.Host)))
	traceContext.Inject(ctx, propagation.HeaderCarrier(req.Header))
	return req.WithContext(ctx), ended
}

// traceServed begins the span of a peer's call that belongs to a trace. The trace headers of peers are trusted.
func (s *Server) traceServed(ctx context.Context, r *http.Request) (context.Context, func()) {
	if s.tracer == nil || r.Header.Get("Traceparent") == "" {
		return ctx, func() {}
	}
	ctx = traceContext.Extract(ctx, propagation.HeaderCarrier(r.Header))
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx, func() {}
	}
	ctx, served := s.tracer.Start(ctx, "serve "+r.URL.Path, trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(attribute.String("sluice.peer", s.caller(r.WithContext(ctx)))))
	return ctx, func() { served.End() }
}
