package tracing

import (
	"context"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
)

// SpanWithin begins a span below that of ctx, if that one is recorded here. The function that it returns ends it. What is done for nobody's
// request has no span.
func SpanWithin(ctx context.Context, name string, options ...trace.SpanStartOption) (context.Context, func(error)) {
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
