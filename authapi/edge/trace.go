package edge

import (
	"context"
	"log/slog"
	"net/http"
	"strings"

	"github.com/valyala/fasthttp"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"sluice/authapi/web"
	"sluice/limiter"
)

// Traces go to a separate system with its own access rights. So a span says what was asked and decided, using names from the
// configuration, and never who asked. It has no address, user, organization, session, key, path, query or header. The request
// id links it to the audit log, which names the caller.

// traceContext reads and writes W3C's headers, traceparent and tracestate.
var traceContext propagation.TraceContext

// requestCarrier reads them from a request.
type requestCarrier struct{ h *fasthttp.RequestHeader }

func (r requestCarrier) Get(key string) string {
	return TraceHeader(key, web.Strings(r.h.PeekAll(key)))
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

// beginSpan begins the request's span if tracing is on. It continues the trace of a trusted proxy. Any other client's trace is
// only linked, because the client could otherwise decide what is recorded.
func (e *Edge) beginSpan(c *Call) {
	if e.cfg.Tracer == nil {
		return
	}
	ctx := context.Background()
	options := []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindServer)}
	theirs := trace.SpanContextFromContext(traceContext.Extract(ctx, requestCarrier{&c.HTTP.Request.Header}))
	switch {
	case !theirs.IsValid():
	case c.Client.Trusted:
		ctx = trace.ContextWithRemoteSpanContext(ctx, theirs)
	default:
		options = append(options, trace.WithLinks(trace.Link{SpanContext: theirs}))
	}
	c.traced, _ = e.cfg.Tracer.Start(ctx, "request", options...)
}

// endSpan names the span, by the route and not by what the client wrote, and ends it with the answer's header: a body that follows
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
	if c.route != nil {
		route = c.route.Pattern
	}
	if c.target != nil && c.route != nil && c.route.verify == 0 {
		route = c.target.Name
	}
	status := c.HTTP.Response.StatusCode()
	span.SetName(method + " " + route)
	span.SetAttributes(
		attribute.String("http.request.method", method), attribute.String("http.route", route), attribute.Int("http.response.status_code", status),
		attribute.String("sluice.auth.method", string(c.Principal.Method)), attribute.String("sluice.request_id", string(c.id.bytes())),
	)
	if c.target != nil {
		span.SetAttributes(attribute.String("sluice.route", c.target.Name))
	}
	if d := c.decision; d.Charged() {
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
	if status >= http.StatusInternalServerError {
		span.SetStatus(codes.Error, "")
	}
	span.End()
}

// traceProblem says in the span what the answer's problem is. traced is nil if the request is not traced.
func traceProblem(traced context.Context, p *web.Problem) {
	if traced != nil {
		trace.SpanFromContext(traced).SetAttributes(attribute.String("error.type", p.Code))
	}
}

// LogIDs returns the request id and the trace id as attributes for a log line.
func (c *Call) LogIDs() slog.Attr {
	ids := []any{slog.String("request_id", string(c.id.bytes()))}
	if c.traced != nil {
		ids = append(ids, slog.String("trace_id", trace.SpanContextFromContext(c.traced).TraceID().String()))
	}
	return slog.Group("", ids...) // a group without a name is inlined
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
