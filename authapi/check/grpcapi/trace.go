package grpcapi

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	otelcodes "go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"sluice/authapi/edge"
)

// metadataCarrier reads a call's metadata.
type metadataCarrier metadata.MD

func (m metadataCarrier) Get(key string) string {
	return edge.TraceHeader(key, metadata.MD(m).Get(key))
}
func (m metadataCarrier) Set(string, string) {}
func (m metadataCarrier) Keys() []string     { return nil }

// traced starts a call's span as a child of the caller's, because callers are trusted. The returned function ends the span.
func (s *Server) traced(ctx context.Context, method string) (context.Context, func(error)) {
	if s.cfg.Tracer == nil || s.counts.cells[method] == nil {
		return ctx, func(error) {}
	}
	if md, ok := metadata.FromIncomingContext(ctx); ok {
		ctx = propagation.TraceContext{}.Extract(ctx, metadataCarrier(md))
	}
	ctx, span := s.cfg.Tracer.Start(ctx, method[1:], trace.WithSpanKind(trace.SpanKindServer))
	return ctx, func(err error) {
		code := status.Code(err)
		span.SetAttributes(attribute.String("rpc.system", "grpc"), attribute.Int("rpc.grpc.status_code", int(code)))
		switch code {
		case codes.Unknown, codes.DeadlineExceeded, codes.Unimplemented, codes.Internal, codes.Unavailable, codes.DataLoss:
			span.SetStatus(otelcodes.Error, code.String())
		}
		span.End()
	}
}
