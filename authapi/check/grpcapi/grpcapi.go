// Package grpcapi serves proxies and services over gRPC. Start with [New] and [Server.Serve].
//
// It has Envoy's rate-limit service (envoy.service.ratelimit.v3.RateLimitService), Envoy's external authorization
// (envoy.service.auth.v3.Authorization), Gubernator's API (pb.gubernator.V1) and the health service (grpc.health.v1.Health).
//
// The package only translates: authapi.Server makes every decision, as it does for HTTP. It is a separate server because
// fasthttp has no HTTP/2. grpc-go brings its own, and adds five to eight megabytes to the binary.
//
// Authorized callers are trusted about the requests that they describe and the descriptors that they send. So restrict the
// listener to proxies and services, by a token, client certificates or the network.
//
// A stream of the health service never ends on its own, so [Server.Shutdown] ends it. Otherwise one stream would delay the
// shutdown until its deadline.
package grpcapi
