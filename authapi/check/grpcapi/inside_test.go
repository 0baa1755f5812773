package grpcapi_test

import (
	"crypto/tls"
	"crypto/x509"
	"net/netip"
	"testing"

	commonv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	ratelimitv3 "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/check/grpcapi"
	"sluice/authapi/check/gubernatorpb"
)

// serveFor makes the service's server listen for a peer too, and returns that listener's address.
func (s *service) serveFor(peer string) string {
	ln := apitest.ListenFor(s.t, peer)
	go s.server.Serve(ln) // Shutdown ends it
	return ln.Addr().String()
}

func TestServer_WithoutACredentialServesOnlyInternalAddresses(t *testing.T) {
	t.Parallel()
	s := newService(t, func(c *authapi.Config) {
		edgeDomain(c)
		c.TrustedProxies = []netip.Prefix{apitest.TrustedPeer}
	})
	for peer, served := range apitest.Peers {
		conn := dial(t, s.serveFor(peer))
		_, limitErr := ratelimitv3.NewRateLimitServiceClient(conn).ShouldRateLimit(within(t), &ratelimitv3.RateLimitRequest{
			Domain: "edge", Descriptors: []*commonv3.RateLimitDescriptor{descriptor("path", "/search")},
		})
		_, checkErr := authv3.NewAuthorizationClient(conn).Check(within(t), asked{}.request())
		_, gubernatorErr := gubernatorpb.NewV1Client(conn).GetRateLimits(within(t), &gubernatorpb.GetRateLimitsReq{})
		for _, err := range []error{limitErr, checkErr, gubernatorErr} {
			if !served {
				wantCode(t, err, codes.PermissionDenied, "grpc.token_file")
			} else if err != nil {
				t.Errorf("from %s: %v", peer, err)
			}
		}
		_, err := healthpb.NewHealthClient(conn).Check(within(t), &healthpb.HealthCheckRequest{})
		if err != nil {
			t.Errorf("a health check from %s: %v", peer, err)
		}
		conn.Close()
	}
}

func TestServer_ACredentialAdmitsAPublicAddress(t *testing.T) {
	t.Parallel()
	const token = "the-token-of-this-listener-0123456789"
	var ours authority
	ours.issue(t, "ours", true)
	pool := x509.NewCertPool()
	pool.AddCert(ours.cert)
	server, client := ours.issue(t, "sluice.example", false), ours.issue(t, "envoy", false)
	for name, tt := range map[string]struct {
		token   string
		clients tls.ClientAuthType
		want    codes.Code
	}{
		"a token":              {token, tls.NoClientCert, codes.OK},
		"a client certificate": {"", tls.RequireAndVerifyClientCert, codes.OK},
		"only TLS":             {"", tls.NoClientCert, codes.PermissionDenied},
	} {
		s := newService(t, nil, func(c *grpcapi.Config) {
			c.Token = tt.token
			c.TLS = &tls.Config{Certificates: []tls.Certificate{server}, ClientCAs: pool, ClientAuth: tt.clients}
		})
		secure := credentials.NewTLS(&tls.Config{RootCAs: pool, ServerName: "sluice.example", Certificates: []tls.Certificate{client}})
		conn := dial(t, s.serveFor("203.0.113.8"), grpc.WithTransportCredentials(secure))
		ctx := metadata.AppendToOutgoingContext(within(t), "authorization", "Bearer "+token)
		_, err := gubernatorpb.NewV1Client(conn).GetRateLimits(ctx, &gubernatorpb.GetRateLimitsReq{})
		if status.Code(err) != tt.want {
			t.Errorf("with %s: got %v, want %v", name, err, tt.want)
		}
		conn.Close()
	}
}
