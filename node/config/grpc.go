package config

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"sluice/authapi"
	"sluice/authapi/grpcapi"
	"sluice/node/logging"
	"sluice/node/netname"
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
	TokenFile       string        `toml:"token_file"`
	Token           secret.Secret `toml:"token"`
	MaxConns        int           `toml:"max_connections"`
	MaxStreams      int           `toml:"max_streams"`      // calls at once of one connection
	ResponseHeaders bool          `toml:"response_headers"` // the rate-limit service tells Envoy the limit headers
}

var defaultGRPC = GRPCConfig{MaxConns: grpcapi.DefaultMaxConns, MaxStreams: grpcapi.DefaultMaxStreams, ResponseHeaders: true}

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

// GubernatorConfig is the listener for Gubernator's clients that speak HTTP and have no key.
type GubernatorConfig struct {
	Listen string `toml:"listen"` // "": off
}

// DescriptorConfig is one [[limits.descriptors]] entry: which policy counts descriptors of Envoy's rate-limit service.
type DescriptorConfig struct {
	Domain    string                  `toml:"domain"`
	Entries   []DescriptorEntryConfig `toml:"entries"`
	Policy    string                  `toml:"policy"`
	Unlimited bool                    `toml:"unlimited"` // in place of a policy
}

// DescriptorEntryConfig is a part of a descriptor. An empty Value matches anything, and a trailing * matches a prefix.
type DescriptorEntryConfig struct {
	Key   string `toml:"key"`
	Value string `toml:"value"`
}

// maxDescriptorRules bounds limits.descriptors; a tree of them is looked up, so that many cost no more than few.
const maxDescriptorRules = 10_000

// openNotes warns about listeners that trust every caller on the network.
func (c Config) openNotes() []string {
	var notes []string
	open := func(address string) bool {
		host, _, err := net.SplitHostPort(address)
		return err == nil && !netname.Loopback(host)
	}
	if g := c.GRPC; open(g.Listen) && g.Token == "" && g.TokenFile == "" && g.ClientCA == "" {
		notes = append(notes, fmt.Sprintf("grpc.listen is %s, and whoever reaches it is believed: set grpc.token_file or grpc.client_ca, or keep it in a private network", g.Listen))
	}
	if address := c.Gubernator.Listen; open(address) {
		notes = append(notes, fmt.Sprintf("gubernator.listen is %s, and whoever reaches it may spend from any of its limits: keep it in a private network", address))
	}
	return notes
}

// grpc checks the listeners for gRPC and for Gubernator's clients, except for their addresses.
func (v *validator) grpc() {
	g := v.c.GRPC
	v.certificate("grpc", g.TLSCert, g.TLSKey)
	if g.ClientCA != "" {
		if g.TLSCert == "" {
			v.fail("grpc.client_ca", "is of TLS, and %s is missing", v.also("grpc.tls_cert"))
		}
		if _, err := secret.LoadPool(g.ClientCA); err != nil {
			v.fail("grpc.client_ca", "%v", err)
		}
	}
	v.count("grpc.max_connections", int64(g.MaxConns), 1, 1<<20)
	v.count("grpc.max_streams", int64(g.MaxStreams), 1, 1<<20)
}

// descriptors checks limits.descriptors.
func (v *validator) descriptors() {
	all := v.c.Limits.Descriptors
	if len(all) > maxDescriptorRules {
		v.fail("limits.descriptors", "has %d entries and may have %d", len(all), maxDescriptorRules)
		return
	}
	policies := map[string]PolicyConfig{}
	for _, p := range v.c.Limits.Policies {
		policies[p.Name] = p
	}
	seen := map[string]int{}
	for i, d := range all {
		key := fmt.Sprintf("limits.descriptors[%d]", i)
		if n := len(d.Domain); n < 1 || n > authapi.MaxEntryText {
			v.fail(key+".domain", "want 1 to %d bytes", authapi.MaxEntryText)
		}
		if n := len(d.Entries); n < 1 || n > authapi.MaxEntries {
			v.fail(key+".entries", "want 1 to %d of them, not %d", authapi.MaxEntries, n)
		}
		for j, e := range d.Entries {
			if n := len(e.Key); n < 1 || n > authapi.MaxEntryText {
				v.fail(fmt.Sprintf("%s.entries[%d].key", key, j), "want 1 to %d bytes", authapi.MaxEntryText)
			}
			if len(e.Value) > authapi.MaxEntryText {
				v.fail(fmt.Sprintf("%s.entries[%d].value", key, j), "want up to %d bytes", authapi.MaxEntryText)
			}
		}
		p, known := policies[d.Policy]
		switch {
		case d.Unlimited && d.Policy != "":
			v.fail(key+".unlimited", "is set together with %s", v.also(key+".policy"))
		case d.Unlimited:
		case d.Policy == "":
			v.fail(key+".policy", "is missing, and unlimited is not set")
		case !known:
			v.fail(key+".policy", "there is no policy %s in limits.policies", logging.Quote(d.Policy))
		case !slices.Contains(p.By, "descriptor"):
			v.fail(key+".policy", "%s is not a policy for descriptors: it would need by = [\"descriptor\"]", logging.Quote(d.Policy))
		}
		id := fmt.Sprintf("%q %q", d.Domain, d.Entries)
		if first, again := seen[id]; again {
			v.fail(key+".entries", "has the domain and entries of %s as well", v.also(fmt.Sprintf("limits.descriptors[%d]", first)))
		} else {
			seen[id] = i
		}
	}
}
