package trust

import (
	"errors"
	"strings"

	"sluice/authapi/check/grpcapi"
	"sluice/node/base/tomlfile"
	"sluice/node/secret"
)

// GRPCConfig is the listener for proxies and services that ask over gRPC: Envoy's rate limits and authorization, and Gubernator's
// API. Authorized callers are trusted.
type GRPCConfig struct {
	Listen   string `toml:"listen"`    // "": off
	TLSCert  string `toml:"tls_cert"`  // PEM, with the chain; "" with TLSKey: plain HTTP/2
	TLSKey   string `toml:"tls_key"`   // PEM
	ClientCA string `toml:"client_ca"` // PEM; authorities of the required client certificates; "": not required
	// TokenFile or Token holds the callers' token. If neither is set, no token is required.
	TokenFile       string          `toml:"token_file"`
	Token           tomlfile.Secret `toml:"token"`
	MaxConns        int             `toml:"max_connections"`
	MaxStreams      int             `toml:"max_streams"`      // calls at once of one connection
	ResponseHeaders bool            `toml:"response_headers"` // the rate-limit service tells Envoy the limit headers
}

// DefaultGRPC returns the section of an empty file.
func DefaultGRPC() GRPCConfig {
	return GRPCConfig{MaxConns: grpcapi.DefaultMaxConns, MaxStreams: grpcapi.DefaultMaxStreams, ResponseHeaders: true}
}

// BearerToken returns the token that callers must present, or "" if none is configured. It reads the token file.
func (c GRPCConfig) BearerToken() (string, error) {
	if c.Token == "" && c.TokenFile == "" {
		return "", nil
	}
	token, err := secret.ReadText("grpc.token", c.Token, c.TokenFile)
	if err == nil && strings.ContainsAny(token, "\r\n") {
		return "", errors.New("grpc.token: it has several lines, and no caller can present such a token: keep the token alone")
	}
	return token, err
}

// Load translates the section for package grpcapi. It reads the token file. The caller adds TLS and the parts of the running node.
func (c GRPCConfig) Load() (grpcapi.Config, error) {
	token, err := c.BearerToken()
	return grpcapi.Config{Token: token, MaxStreams: c.MaxStreams, MaxConns: c.MaxConns, NoHeaders: !c.ResponseHeaders}, err
}

// grpc checks the listener for gRPC, except for its address.
func (v *Checker) grpc() {
	g := v.GRPC
	v.Certificate("grpc", g.TLSCert, g.TLSKey)
	if g.ClientCA != "" {
		if g.TLSCert == "" {
			v.Fail("grpc.client_ca", "requires TLS, and %s is missing", v.Also("grpc.tls_cert"))
		}
		if _, err := secret.LoadPool(g.ClientCA); err != nil {
			v.Fail("grpc.client_ca", "%v", err)
		}
	}
	v.Count("grpc.max_connections", int64(g.MaxConns), 1, 1<<20)
	v.Count("grpc.max_streams", int64(g.MaxStreams), 1, 1<<20)
}
