package proxies

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// startGRPCApp serves every method as a stream that repeats each message. It answers with the metadata that it got, after the prefix "got-".
// The method /app/Missing fails at once.
func startGRPCApp(t *testing.T) (address string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(stream); method == "/app/Missing" {
			return status.Error(codes.NotFound, "the application's own")
		}
		got, _ := metadata.FromIncomingContext(stream.Context())
		for name, values := range got {
			stream.SetHeader(metadata.MD{"got-" + strings.TrimPrefix(name, ":"): values})
		}
		for {
			var message wrapperspb.StringValue
			if stream.RecvMsg(&message) != nil || stream.SendMsg(&message) != nil {
				return nil
			}
		}
	}))
	go server.Serve(listener) // ends with Stop
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

// withDiff applies a block of the manual to text. Each line with a minus is replaced by the lines with a plus that follow it.
func withDiff(t *testing.T, text string, diff harness.Fence) string {
	t.Helper()
	for _, change := range regexp.MustCompile(`(?m)^- *(.*)\n((?:\+.*\n)+)`).FindAllStringSubmatch(diff.Text, -1) {
		if n := strings.Count(text, change[1]+"\n"); n != 1 {
			t.Fatalf("%s: the file has %q %d times, want once", diff.Place, change[1], n)
		}
		added := regexp.MustCompile(`(?m)^\+`).ReplaceAllString(change[2], "")
		text = strings.Replace(text, change[1]+"\n", strings.TrimLeft(added, " "), 1)
	}
	return text
}

// TestForwardAuth_GRPC_Long follows "gRPC" in docs/protect/proxies.md, with the lines for nginx and for Caddy.
func TestForwardAuth_GRPC_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	harness.NeedProgram(t, "nginx")
	caddy := harness.CaddyCommand(harness.NeedProgram(t, "caddy"))
	p, token := startTokenNode(t)
	p.App.Address = startGRPCApp(t)
	forNginx, forCaddy := harness.ReadPage(t, "docs/protect/nginx.md").Blocks("diff")[1], harness.ReadPage(t, "docs/protect/other-proxies.md").Blocks("diff")[1]
	node := p.Cluster.URLs[0]
	caddyfile := p.AuthConfig("Caddyfile")
	caddyfile.Text, caddyfile.Nodes = withDiff(t, harness.RepositoryFile(t, "deploy/forward-auth/Caddyfile"), forCaddy), []string{node, node, node}
	fronts := map[string]grpcFront{
		"nginx": dialGRPC(t, p, harness.StartSite(t, p, withDiff(t, harness.OneNodeSite(t), forNginx))),
		"Caddy": dialGRPC(t, p, harness.RunProxy(t, caddyfile, caddy)),
	}
	for name, f := range fronts {
		t.Run(name, func(t *testing.T) {
			t.Run("identity", f.identity)
			t.Run("refusals", f.refusals)
			t.Run("stream", f.stream)
			got, err := f.call(t, "/tokens/Get", "authorization", "Bearer "+token)
			if text := strings.Join(got.Get("got-authorization"), ","); text != "Bearer "+token {
				t.Errorf("with forward_token, the application got %q (%v), want the verified token", text, err)
			}
		})
	}
	p.Cluster.Stop()
	for name, f := range fronts {
		if _, err := f.call(t, "/app/Get", "x-api-key", p.Writer.Secret); status.Code(err) != codes.Unavailable {
			t.Errorf("%s without a node: got %v, want %v", name, err, codes.Unavailable)
		}
	}
}

// grpcFront is a client of a proxy.
type grpcFront struct {
	*harness.Protected
	conn *grpc.ClientConn
}

func dialGRPC(t *testing.T, p *harness.Protected, url string) grpcFront {
	t.Helper()
	conn, err := grpc.NewClient(harness.WaitListening(t, url), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return grpcFront{p, conn}
}

// outgoing returns the context of a call. pairs are the names and values of its metadata.
func outgoing(t *testing.T, pairs ...string) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 3*harness.ReadyWithin)
	t.Cleanup(cancel)
	return metadata.AppendToOutgoingContext(ctx, pairs...)
}

// call makes a unary call, and returns all metadata of the answer.
func (f grpcFront) call(t *testing.T, method string, pairs ...string) (metadata.MD, error) {
	var header, trailer metadata.MD
	err := f.conn.Invoke(outgoing(t, pairs...), method, wrapperspb.String("hello"), new(wrapperspb.StringValue), grpc.Header(&header), grpc.Trailer(&trailer))
	return metadata.Join(header, trailer), err
}

// identity: the application gets Sluice's identity, and neither the client's nor its key.
func (f grpcFront) identity(t *testing.T) {
	var forged []string
	for _, name := range forgeable {
		forged = append(forged, name, "spoofed", name, "spoofed", strings.ReplaceAll(name, "-", "_"), "spoofed", strings.ReplaceAll(name, "-", "."), "spoofed")
	}
	for _, tt := range []struct{ method, name, value, keyID string }{
		{"/open/Get", "x-other", "1", ""},
		{"/tokens/Get", "authorization", "Bearer " + f.Writer.Secret, f.Writer.ID},
		{"/app/Get", "x-api-key", f.Writer.Secret, f.Writer.ID},
		{"/app/Get", "authorization", "Bearer " + f.Writer.Secret, f.Writer.ID},
	} {
		got, err := f.call(t, tt.method, append([]string{tt.name, tt.value, "x-kept", "kept"}, forged...)...)
		if err != nil {
			t.Fatalf("%s with %s: %v", tt.method, tt.name, err)
		}
		for name, values := range got {
			if text := fmt.Sprint(values); strings.Contains(text, "spoofed") || strings.Contains(text, f.Writer.Secret) {
				t.Errorf("with %s: the application %s from the client", tt.name, name)
			}
		}
		for name, want := range map[string]string{"x-auth-key": tt.keyID, "x-real-ip": "127.0.0.1", "x-kept": "kept"} {
			if text := strings.Join(got.Get("got-"+name), ","); text != want {
				t.Errorf("with %s: %s is %q, want %q", tt.name, name, text, want)
			}
		}
	}
}

// refusals: each has the status that a gRPC server would give.
func (f grpcFront) refusals(t *testing.T) {
	once := limitedKey(t, f.Protected, 1).Secret
	for _, tt := range []struct {
		method  string
		pairs   []string
		code    codes.Code
		message string
	}{
		{"/app/Get", nil, codes.Unauthenticated, "authentication_required"},
		{"/app/Get", []string{"x-api-key", f.Writer.Secret + "x"}, codes.Unauthenticated, "invalid_credential"},
		{"/app/Get", []string{"x-api-key", f.Reader.Secret}, codes.PermissionDenied, "insufficient_scope"},
		{"/app/Get", []string{"x-api-key", once, "authorization", "Bearer " + f.Owner.Token}, codes.InvalidArgument, "invalid_request"},
		{"/app/Get", []string{"x-api-key", once}, codes.OK, ""},
		{"/app/Get", []string{"x-api-key", once}, codes.ResourceExhausted, "rate_limit_exceeded"},
		{"/app/Missing", []string{"x-api-key", f.Writer.Secret}, codes.NotFound, "the application's own"},
	} {
		got, err := f.call(t, tt.method, tt.pairs...)
		if s := status.Convert(err); s.Code() != tt.code || s.Message() != tt.message {
			t.Errorf("got %v, want %v with the message %q", err, tt.code, tt.message)
		}
		if tt.code == codes.ResourceExhausted && len(got.Get("retry-after")) != 1 {
			t.Errorf("the metadata is %v, want retry-after in it", got)
		}
	}
}

// stream: each message is answered before the next one is sent, and together they exceed nginx's usual bound. A stream costs one unit.
func (f grpcFront) stream(t *testing.T) {
	once := limitedKey(t, f.Protected, 1).Secret
	open := func() grpc.ClientStream {
		stream, err := f.conn.NewStream(outgoing(t, "x-api-key", once), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/app/Chat")
		if err != nil {
			t.Fatal(err)
		}
		return stream
	}
	stream := open()
	var got wrapperspb.StringValue
	for n := range 21 {
		sent := wrapperspb.String(strings.Repeat("a", 1<<n))
		if err := errors.Join(stream.SendMsg(sent), stream.RecvMsg(&got)); err != nil || got.GetValue() != sent.GetValue() {
			t.Fatalf("message %d came back with %d bytes and %v, want %d", n, len(got.GetValue()), err, 1<<n)
		}
	}
	stream.CloseSend()
	if err := stream.RecvMsg(&got); !errors.Is(err, io.EOF) {
		t.Errorf("the stream ended with %v, want %v", err, io.EOF)
	}
	if err := open().RecvMsg(&got); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a second stream got %v, want %v", err, codes.ResourceExhausted)
	}
}
