package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"sluice/bench/compare"
	"sluice/bench/local"
)

const (
	tokenPath  = "/events"
	tokenScope = "events:read"
	// noCache makes every token new. No change of the live settings makes a node forget the signatures of its own tokens.
	noCache = "SLUICE_AUTH__CREDENTIAL_CACHE=false"
	// upstreamBody is the response of the application behind both gateways.
	upstreamBody = `{"id":"evt_01m8a2mscxd7wxswqskrn2ct45","status":"delivered"}`
)

// tokenRows compare one node with HAProxy as the gateway for users with access tokens. HAProxy checks every signature, so it makes no
// difference between known and new tokens.
func tokenRows() (rows []row) {
	for _, algorithm := range []string{"RS256", "ES256"} {
		group, from := "tokens, "+algorithm, &issuer{algorithm: algorithm}
		starters := map[string]starter{
			"HAProxy": from.haproxy, "known": from.sluice(knownTokens), "new": from.sluice(newTokens),
			"own known": withOwnTokens(), "own new": withOwnTokens(noCache),
		}
		add := func(subject, reference string, least, mostCPU float64) {
			rows = append(rows, row{
				Name: group + ", " + subject + " to " + reference, Least: least, MostCPU: mostCPU, group: group, limit: manyLimit, window: 60,
				subjectName: subject, subject: starters[subject], referenceName: reference, reference: starters[reference],
			})
		}
		add("known", "HAProxy", 0, 0)
		if algorithm == "RS256" {
			add("new", "HAProxy", 0, 0)
			add("new", "known", 0, 2.1)
			continue
		}
		add("new", "HAProxy", 0.95, 0)
		add("own known", "HAProxy", 0, 0) // Sluice signs with ES256 too
		add("own new", "HAProxy", 0, 0)
	}
	return rows
}

// tokenGateway is a server that forwards requests with one of these tokens to an application.
type tokenGateway struct {
	*server
	tokens []string
	// settings returns the live settings of Sluice. Each version differs from the others in what a cached token depends on.
	settings func(version int) string
}

// tokenLoad gives a gateway its load. After an error the gateway is stopped.
type tokenLoad func(context.Context, *plan, *tokenGateway) (*server, error)

func (g *tokenGateway) loop() local.Loop {
	return local.Loop{Targets: g.targets, Want: upstreamBody, Request: local.Get(tokenPath, "Authorization", func(dst []byte, i int) []byte {
		return append(append(dst, "Bearer "...), g.tokens[i]...)
	})}
}

// knownTokens sends random tokens, all of which the gateway has seen before.
func knownTokens(ctx context.Context, p *plan, g *tokenGateway) (*server, error) {
	return g.withLoop(ctx, p, g.loop(), len(g.tokens))
}

// newTokens sends each token of another issuer once in a turn. Signing others for each turn would take minutes, so new settings make
// the node forget its results instead. Unlike a node without a cache, it also pays for remembering each token.
func newTokens(ctx context.Context, p *plan, g *tokenGateway) (*server, error) {
	if _, err := knownTokens(ctx, p, g); err != nil {
		return nil, err
	}
	loop, version := g.loop(), 0
	loop.Connections = p.concurrency
	g.load = func(ctx context.Context) (compare.PeerRound, error) {
		version++
		if err := g.cluster.ApplyLimits(ctx, g.settings(version)); err != nil {
			return compare.PeerRound{}, err
		}
		return g.measured(p, func() (local.Result, error) { return loop.Once(ctx, 0, len(g.tokens)) })
	}
	return g.server, nil
}

// startTokenGateway starts one node with a route to an application. Its tokens are still missing.
func startTokenGateway(ctx context.Context, p *plan, dir string, issuers func(version int) string, variables ...string) (*tokenGateway, error) {
	s, err := startForSessions(ctx, p, dir, 1, append(variables, fmt.Sprintf("SLUICE_LIMITS__USER__LIMIT=%d", p.limit))...)
	if err != nil {
		return nil, err
	}
	upstream, stopUpstream, err := local.StartUpstream(upstreamBody)
	if err != nil {
		s.stop()
		return nil, err
	}
	s.cleanUp = append(s.cleanUp, stopUpstream)
	g := &tokenGateway{server: s, settings: func(version int) string {
		return fmt.Sprintf("[[routes]]\npath = %q\nupstream = %q\nrules = [{ methods = [\"GET\"], scopes = [%q] }]\n%s",
			tokenPath, "http://"+upstream, tokenScope, issuers(version))
	}}
	if err := s.cluster.ApplyLimits(ctx, g.settings(0)); err != nil {
		s.stop()
		return nil, err
	}
	return g, nil
}

// sluice starts one node that accepts the issuer's tokens.
func (is *issuer) sluice(load tokenLoad) starter {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		if err := is.signAll(ctx, p.tokens); err != nil {
			return nil, err
		}
		keysAt, stopKeys, err := local.StartUpstream(is.keySet)
		if err != nil {
			return nil, err
		}
		g, err := startTokenGateway(ctx, p, dir, func(version int) string {
			return fmt.Sprintf("[[auth.issuers]]\nissuer = %q\njwks_url = %q\naudience = [%q, \"unused-%d\"]\nroutes = [\"*\"]\n",
				issuerName, "http://"+keysAt, audience, version)
		})
		if err != nil {
			stopKeys()
			return nil, err
		}
		g.cleanUp, g.tokens = append(g.cleanUp, stopKeys), is.tokens
		return load(ctx, p, g)
	}
}

// withOwnTokens starts one node that has issued the tokens itself.
func withOwnTokens(variables ...string) starter {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		g, err := startTokenGateway(ctx, p, dir, func(int) string { return "" }, variables...)
		if err != nil {
			return nil, err
		}
		if g.tokens, err = collectTokens(ctx, g.server, p.concurrency, p.tokens); err != nil {
			g.stop()
			return nil, err
		}
		return knownTokens(ctx, p, g)
	}
}

// haproxyTokens checks what Sluice checks, counts by user, and gives the application the user in place of the token.
const haproxyTokens = `  stick-table type string len 64 size 1m expire 120s store http_req_rate({window}s)
  http-request set-var(txn.token) http_auth_bearer
  http-request deny deny_status 401 unless { var(txn.token),jwt_header_query('$.alg') -m str {algorithm} }
  http-request deny deny_status 401 unless { var(txn.token),jwt_verify({algorithm},{key}) -m int 1 }
  http-request deny deny_status 401 unless { var(txn.token),jwt_payload_query('$.iss') -m str ` + issuerName + ` }
  http-request deny deny_status 401 unless { var(txn.token),jwt_payload_query('$.aud') -m str ` + audience + ` }
  http-request set-var(txn.now) date
  http-request deny deny_status 401 unless { var(txn.token),jwt_payload_query('$.exp','int'),sub(txn.now) -m int gt 0 }
  http-request deny deny_status 403 unless { var(txn.token),jwt_payload_query('$.scope') -m sub ` + tokenScope + ` }
  http-request set-var(txn.user) var(txn.token),jwt_payload_query('$.sub')
  http-request track-sc0 var(txn.user)
  http-request deny deny_status 429 if { sc_http_req_rate(0) gt {limit} }
  http-request del-header Authorization
  http-request set-header X-Auth-User %[var(txn.user)]
  default_backend application
backend application
  http-reuse always
  server one {upstream}
`

// haproxy starts HAProxy with the issuer's public key.
func (is *issuer) haproxy(ctx context.Context, p *plan, dir string) (*server, error) {
	if err := is.signAll(ctx, p.tokens); err != nil {
		return nil, err
	}
	key := filepath.Join(dir, "issuer.pem")
	if err := os.WriteFile(key, is.publicPEM, 0o644); err != nil {
		return nil, fmt.Errorf("write the issuer's key: %w", err)
	}
	upstream, stopUpstream, err := local.StartUpstream(upstreamBody)
	if err != nil {
		return nil, err
	}
	rules := strings.NewReplacer("{algorithm}", is.algorithm, "{key}", strconv.Quote(key), "{upstream}", upstream).Replace(haproxyTokens)
	s, err := startHAProxyWith(ctx, p, dir, rules)
	if err != nil {
		stopUpstream()
		return nil, err
	}
	s.cleanUp = append(s.cleanUp, stopUpstream)
	return knownTokens(ctx, p, &tokenGateway{server: s, tokens: is.tokens})
}
