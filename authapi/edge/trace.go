package edge

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/limiter"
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

// This part begins the trace span of a request and records what was decided. Start with [startSpan].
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

// requestID is the id of a request. It lies in a fixed buffer, so that a check does not allocate for it.
type requestID struct {
	buffer [web.RequestIDMax]byte
	length int
}

// bytes returns the id. The slice is valid until the id changes.
func (id *requestID) bytes() []byte { return id.buffer[:id.length] }

// CopyID returns the request's id, also if RequestID is empty. It allocates.
func (c *Call) CopyID() string { return string(c.id.bytes()) }

// generate makes an id of 120 random bits, which need not be secret.
func (id *requestID) generate() {
	id.length = 24
	for i := 0; i < id.length; i += 12 {
		bits := rand.Uint64()
		for j := range 12 {
			id.buffer[i+j] = web.Crockford[bits&31]
			bits >>= 5
		}
	}
}

// takeFromProxy takes a trusted proxy's X-Request-Id if it is valid, so that one id follows a request through all logs.
func (id *requestID) takeFromProxy(sent []byte) {
	if len(sent) > 0 && len(sent) <= web.RequestIDMax && web.IsToken(sent) {
		id.length = copy(id.buffer[:], sent)
	}
}
