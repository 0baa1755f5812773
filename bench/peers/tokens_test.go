package main

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"sluice/bench/local"
)

// started starts a server for the rest of the test, which is skipped if the server is not installed.
func started(t *testing.T, start starter, p *plan) *server {
	t.Helper()
	p.sluice, p.stderr = built, io.Discard
	s, err := start(t.Context(), p, t.TempDir())
	if _, missing := errors.AsType[*local.MissingError](err); missing {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.stop)
	return s
}

// Both gateways must do the same work, so they refuse the same tokens.
func TestTokens_BothGatewaysCheckAlike(t *testing.T) {
	t.Parallel()
	for _, algorithm := range []string{"RS256", "ES256"} {
		is, forger := &issuer{algorithm: algorithm}, &issuer{algorithm: algorithm}
		if err := errors.Join(is.signAll(t.Context(), 1), forger.signAll(t.Context(), 1)); err != nil {
			t.Fatal(err)
		}
		with := func(claim string, value any) string {
			claims := claimsOf(1)
			claims[claim] = value
			token, err := is.sign(claims)
			if err != nil {
				t.Fatal(err)
			}
			return token
		}
		steps := []struct{ name, token, failure string }{
			{"forged", forger.tokens[0], "status 401"},
			{"expired", with("exp", time.Now().Unix()-1), "status 401"},
			{"another issuer", with("iss", "https://other.example/"), "status 401"},
			{"another audience", with("aud", "other"), "status 401"},
			{"no scope", with("scope", "openid"), "status 403"},
			{"second use", is.tokens[0], ""}, // the start has sent it once
			{"third use", is.tokens[0], "status 429"},
			{"another user", with("sub", "other"), ""},
		}
		for name, start := range map[string]starter{haproxyName: is.haproxy, sluiceName: is.sluice(knownTokens)} {
			t.Run(algorithm+" "+name, func(t *testing.T) {
				s := started(t, start, &plan{limit: 2, window: 60, concurrency: 1})
				for _, step := range steps {
					loop := (&tokenGateway{server: s, tokens: []string{step.token}}).loop()
					r, err := loop.Once(t.Context(), 0, 1)
					if got, _, _ := strings.Cut(r.Failure, ":"); err != nil || got != step.failure {
						t.Errorf("%s: got %+v and %v, want the failure %q", step.name, r, err, step.failure)
					}
				}
			})
		}
	}
}

func TestTokens_AreNewOrKnownInEveryTurn(t *testing.T) {
	t.Parallel()
	const tokens = 20
	is := &issuer{algorithm: "ES256"}
	for name, tt := range map[string]struct {
		start  starter
		misses float64 // for each request
	}{
		"known": {is.sluice(knownTokens), 0}, "new": {is.sluice(newTokens), 1},
		"own known": {withOwnTokens(), 0}, "own new": {withOwnTokens(noCache), 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := started(t, tt.start, &plan{limit: manyLimit, concurrency: 3, tokens: tokens, duration: 300 * time.Millisecond})
			misses := func() float64 {
				n, err := s.cluster.Counter(t.Context(), "sluice_credential_cache_misses_total")
				if err != nil {
					t.Fatal(err)
				}
				return n
			}
			for turn := range 2 {
				before := misses()
				r, err := s.load(t.Context())
				got, want := misses()-before, tt.misses*float64(r.Admitted)
				if err != nil || r.Admitted == 0 || s.failed > 0 || got != want {
					t.Errorf("turn %d: got %+v, %v, %d failures and %v misses, want %v misses", turn, r, err, s.failed, got, want)
				}
			}
		})
	}
}

func TestSessions_IssueTokens(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]starter{"sign-ins": signingIn(1), "refreshes": refreshing(3)} {
		t.Run(name, func(t *testing.T) {
			s := started(t, start, &plan{concurrency: 1, duration: 500 * time.Millisecond})
			if r, err := s.load(t.Context()); err != nil || r.Admitted == 0 || s.failed > 0 {
				t.Errorf("got %+v, %v and %d failures", r, err, s.failed)
			}
		})
	}
}
