// Package span adds spans to a trace that has begun elsewhere.
//
// It is not part of package tracing, so that its callers need not link the exporter and gRPC.
package span

import (
	"context"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
)

// Within starts a child of the span in ctx, if that span is being recorded. The returned function ends the child.
func Within(ctx context.Context, name string, options ...trace.SpanStartOption) (context.Context, func(error)) {
	parent := trace.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return ctx, func(error) {}
	}
	ctx, span := parent.TracerProvider().Tracer("sluice").Start(ctx, name, options...)
	return ctx, func(err error) {
		if err != nil {
			span.SetStatus(codes.Error, "") // the error may hold what a client sent
		}
		span.End()
	}
}
