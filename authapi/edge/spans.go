package edge

import (
	"context"
	"net/http"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/limiter"
)

// This file begins the trace span of a request and records what was decided. Start with [startSpan].
//
// Traces go to a separate system with its own access rights. So a span says what was asked and decided, using names from the
// configuration, and never who asked. It has no address, user, organization, session, key, path, query or header. The request
// id links it to the audit log, which names the caller.

// traceContext reads and writes W3C's headers, traceparent and tracestate.
var traceContext propagation.TraceContext

// requestCarrier reads them from a request.
type requestCarrier struct{ h *header.Request }

func (r requestCarrier) Get(key string) string {
	kind := header.Traceparent
	if key == "tracestate" {
		kind = header.Tracestate
	}
	return TraceHeader(key, web.Strings(r.h.Values(kind)))
}

func (r requestCarrier) Set(string, string) {}

func (r requestCarrier) Keys() []string { return nil }

// TraceHeader returns the value of a W3C trace context header, given its lines. A repeated traceparent is ignored. The lines of
// tracestate are joined into one list without empty entries (section 3.3.1 of the recommendation).
func TraceHeader(key string, lines []string) string {
	if !strings.EqualFold(key, "tracestate") {
		if len(lines) == 1 {
			return lines[0]
		}
		return ""
	}
	var entries []string
	for _, line := range lines {
		for entry := range strings.SplitSeq(line, ",") {
			if entry = strings.Trim(entry, " \t"); entry != "" {
				entries = append(entries, entry)
			}
		}
	}
	return strings.Join(entries, ",")
}

// startSpan begins the request's span. It continues the trace of a trusted proxy. Any other client's trace is
// only linked, because the client could otherwise decide what is recorded.
func startSpan(tracer trace.Tracer, h *header.Request, trusted bool) context.Context {
	ctx := context.Background()
	options := []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindServer)}
	theirs := trace.SpanContextFromContext(traceContext.Extract(ctx, requestCarrier{h}))
	switch {
	case !theirs.IsValid():
	case trusted:
		ctx = trace.ContextWithRemoteSpanContext(ctx, theirs)
	default:
		options = append(options, trace.WithLinks(trace.Link{SpanContext: theirs}))
	}
	ctx, _ = tracer.Start(ctx, "request", options...)
	return ctx
}

// traceDecision records the policies of a request and their outcome.
func traceDecision(span trace.Span, d *policy.Decision) {
	outcome, all, refused := "admitted", []string{}, []string{}
	for i := range d.Len() {
		name, _, said := d.At(i)
		all = append(all, name)
		switch said {
		case limiter.Refused:
			outcome, refused = "refused", append(refused, name)
		case limiter.Undecided:
			if outcome == "admitted" {
				outcome = "undecided"
			}
		}
	}
	span.SetAttributes(attribute.String("sluice.limit.outcome", outcome), attribute.StringSlice("sluice.limit.policies", all))
	if len(refused) > 0 {
		span.SetAttributes(attribute.StringSlice("sluice.limit.refused_by", refused))
	}
}

// traceProblem says in the span what the response's problem is. traced is nil if the request is not traced.
func traceProblem(traced context.Context, p *web.Problem) {
	if traced != nil {
		trace.SpanFromContext(traced).SetAttributes(attribute.String("error.type", p.Code))
	}
}

// MethodName returns the name of a standard method, and "_OTHER" for any other.
func MethodName(method []byte) string {
	switch name := string(method); name {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions,
		http.MethodConnect, http.MethodTrace:
		return name
	}
	return "_OTHER"
}
