package gateway_test

import (
	"strconv"
	"strings"
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

// The lines of tracestate are one list; a traceparent in two lines is none.
func TestTrace_StateInSeveralLines(t *testing.T) {
	t.Parallel()
	spans := tracetest.NewInMemoryExporter()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans))
	e := apitest.StartRealTime(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Tracer = provider.Tracer("test")
		c.Limit.Anonymous = apitest.Rule(1000)
	})
	const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	many := func(n int) (lines []string) {
		for i := range n {
			lines = append(lines, "v"+strconv.Itoa(i)+"=1")
		}
		return lines
	}
	for _, tt := range []struct {
		state []string
		want  string
	}{
		{[]string{"a=1,b=2", "c=3"}, "a=1,b=2,c=3"},
		{[]string{"a=1", "", " , ", "b=2", ",c=3,"}, "a=1,b=2,c=3"},
		{[]string{"a=1"}, "a=1"},
		{nil, ""},
		{many(32), strings.Join(many(32), ",")},
		{many(33), ""}, // more than a list may have
	} {
		spans.Reset()
		headers := []string{"Traceparent", parent}
		for _, line := range tt.state {
			headers = append(headers, "Tracestate", line)
		}
		e.Want(e.Visit(headers...), 200, "")
		got := spans.GetSpans()
		if len(got) != 1 || got[0].SpanContext.TraceID().String() != parent[3:35] || got[0].SpanContext.TraceState().String() != tt.want {
			t.Errorf("%q: spans %+v, want the parent's trace with state %q", tt.state, got, tt.want)
		}
	}
	spans.Reset()
	e.Want(e.Visit("Traceparent", parent, "Traceparent", parent), 200, "")
	if got := spans.GetSpans(); len(got) != 1 || got[0].SpanContext.TraceID().String() == parent[3:35] {
		t.Errorf("two parents: %+v, want a new trace", got)
	}
}

// A request that the node does not record must not tell the application to record nothing.
func TestTrace_UnsampledRequestPassesUnchanged(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, echoHeader, func(c *authapi.Config, _ *route.Route) {
		c.Tracer = sdktrace.NewTracerProvider(sdktrace.WithSampler(sdktrace.NeverSample())).Tracer("test")
	})
	if a := e.Do("GET", "/api/v1/events", ""); a.Status != 200 || strings.Contains(a.Body, "Traceparent") {
		t.Errorf("without a parent: %d %s", a.Status, a.Body)
	}
	const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	if a := e.Do("GET", "/api/v1/events", "", "Traceparent", parent); !strings.Contains(a.Body, parent) {
		t.Errorf("with a parent: %d %s", a.Status, a.Body)
	}
}
