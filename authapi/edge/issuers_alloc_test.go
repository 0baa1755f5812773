//go:build !race

package edge_test

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
)

// newBearer returns a check of a token at the server of beside. It has not been sent yet.
func newBearer(tb testing.TB, beside *apitest.Hot, token string) *apitest.Hot {
	return apitest.NewHot(tb, beside.Handler, "GET /api/v1/auth/verify?anonymous=deny HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer "+token+"\r\n\r\n")
}

// hotBearer is like newBearer, but the check has passed once.
func hotBearer(tb testing.TB, beside *apitest.Hot, token string) *apitest.Hot {
	h := newBearer(tb, beside, token)
	if h.Run() != 200 {
		tb.Fatal(h.Ctx.Response.String())
	}
	return h
}

func TestIssuers_AllocateNothing(t *testing.T) {
	i := issuertest.Start(t, issuertest.Okta)
	own := hotRequests(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		severalPolicies(c)
		c.Issuers[0].Headers = map[string]string{"X-Auth-Email": "email"}
	})["jwt"]
	wantNoAllocations(t, "own", own)
	wantNoAllocations(t, "JWT", hotBearer(t, own, i.Token(nil)))
	wantNoAllocations(t, "opaque", hotBearer(t, own, i.Opaque(nil)))
}

func TestRequire_AllocatesNothing(t *testing.T) {
	i := issuertest.Start(t, issuertest.Okta)
	groups := make([]string, 200)
	for n := range groups {
		groups[n] = fmt.Sprintf("%08d-0000-4000-8000-000000000000", n)
	}
	own := hotRequests(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.Issuers[0].Routes = claimTable{issuertest.Audience: {"private", "events"}}
		c.Routes[0].Rules = requiring(
			claimTable{"iss": {i.Name}, "groups": {"other"}},
			claimTable{"iss": {i.Name}, "aud": {issuertest.Audience}, "sub": {"ali*"}, "groups": {"0", groups[199]}},
			claimTable{"iss": {"sluice"}},
		)
	})["described"]
	wantNoAllocations(t, "key", own)
	for name, token := range map[string]string{"JWT": i.Token(issuertest.M{"groups": groups}), "opaque": i.Opaque(issuertest.M{"groups": groups})} {
		h := apitest.NewHot(t, own.Handler, "GET /api/v1/auth/verify/envoy/api/v1/events HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer "+token+"\r\n\r\n")
		wantNoAllocations(t, name, h)
		if got := string(h.Ctx.Response.Header.Peek("X-Auth-Issuer")); got != i.Name {
			t.Errorf("%s: got the issuer %q, want %q", name, got, i.Name)
		}
	}
}

// BenchmarkForeignToken times its cases in turns and reports medians, so that their ratios hold on a busy machine. own, seen and new are whole
// requests without the network. signature is the bare RS256 check, and library is golang-jwt's usual Parse.
func BenchmarkForeignToken(b *testing.B) {
	i := issuertest.Start(b, issuertest.Okta)
	own := hotRequests(b, func(c *authapi.Config) { apitest.TrustIssuer(c, i) })["jwt"]
	token := i.Token(nil)
	seen := hotBearer(b, own, token)
	dot := strings.LastIndexByte(token, '.')
	signature, _ := base64.RawURLEncoding.DecodeString(token[dot+1:])
	parser := jwt.NewParser(jwt.WithTimeFunc(i.Now))
	var fresh [32]*apitest.Hot
	cases := map[string]func(n int) bool{
		"own":       func(int) bool { return own.Run() == 200 },
		"seen":      func(int) bool { return seen.Run() == 200 },
		"new":       func(n int) bool { return fresh[n].Run() == 200 },
		"signature": func(int) bool { return jwt.SigningMethodRS256.Verify(token[:dot], signature, &i.Key.PublicKey) == nil },
		"library": func(int) bool {
			_, err := parser.Parse(token, func(*jwt.Token) (any, error) { return &i.Key.PublicKey, nil })
			return err == nil
		},
	}
	took := map[string][]float64{}
	for b.Loop() {
		for n := range fresh {
			fresh[n] = newBearer(b, own, i.Token(nil))
		}
		for name, run := range cases {
			for n := range fresh {
				began := time.Now()
				if !run(n) {
					b.Fatal(name, "failed")
				}
				took[name] = append(took[name], float64(time.Since(began)))
			}
		}
	}
	median := map[string]float64{}
	for name, list := range took {
		slices.Sort(list)
		median[name] = list[len(list)/2]
		b.ReportMetric(median[name], name+"-ns")
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric((median["new"]-median["seen"])/median["signature"], "(new-seen)/signature")
	b.ReportMetric(median["seen"]/median["own"], "seen/own")
}
