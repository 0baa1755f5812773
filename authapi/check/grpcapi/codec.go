package grpcapi

import (
	"fmt"
	"unicode/utf8"

	ratelimitv3 "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// codec is gRPC's codec for protocol buffers, but it also reads descriptors whose values are not UTF-8. Envoy copies a client's
// headers into these values as they are. If the call failed, Envoy would by default let that client pass every limit.
type codec struct{ encoding.CodecV2 }

// descriptorValues are the field numbers that lead to RateLimitRequest.descriptors[].entries[].value.
var descriptorValues = []protowire.Number{2, 1, 2}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	err := c.CodecV2.Unmarshal(data, v)
	if req, ok := v.(*ratelimitv3.RateLimitRequest); ok && err != nil {
		return proto.Unmarshal(escapeAt(data.Materialize(), descriptorValues), req)
	}
	return err
}

// escapeAt returns a message in which the texts at path are valid UTF-8. It copies what it cannot parse, so that the decoder
// reports it.
func escapeAt(message []byte, path []protowire.Number) (out []byte) {
	if len(path) == 0 {
		return escape(message)
	}
	for len(message) > 0 {
		number, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			break
		}
		if number == path[0] && kind == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(message)
			value, _ := protowire.ConsumeBytes(message[tagSize:])
			out = protowire.AppendBytes(append(out, message[:tagSize]...), escapeAt(value, path[1:]))
		} else {
			out = append(out, message[:size]...)
		}
		message = message[size:]
	}
	return append(out, message...)
}

// escape percent-encodes the bytes of text that are not UTF-8.
func escape(text []byte) (out []byte) {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if r == utf8.RuneError && size == 1 {
			out = fmt.Appendf(out, "%%%02X", text[0])
		} else {
			out = append(out, text[:size]...)
		}
		text = text[size:]
	}
	return out
}
