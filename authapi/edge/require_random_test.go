package edge_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/issuer"
)

var accessSeeds = flag.Uint64("access-seeds", 2, "how many seeds TestRequire_EveryWayAgreesWithAModel runs")

var statusOfCode = map[string]int{"valid": 200, "invalid_credential": 401, "forbidden": 403, "insufficient_scope": 403}

// The same credentials are sent under all versions of the settings, so most of them come from a cache.
func TestRequire_EveryWayAgreesWithAModel(t *testing.T) {
	t.Parallel()
	for seed := range *accessSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newAccessWorld(t, seed)
			for round := 0; round < 12 && !t.Failed(); round++ {
				w.change(randomModel(w.rand, w.issuers, modelClaims[:min(1+round/2, len(modelClaims))]))
				for _, c := range w.callers {
					w.compareRequest(c)
					w.compareVerify(c)
					w.compareReports(c)
					w.connect(c)
				}
			}
			for _, outcome := range []string{"valid", "invalid_credential", "forbidden", "closed", "open"} {
				if w.seen[outcome] == 0 {
					t.Errorf("got the outcomes %v, want some of %s", w.seen, outcome)
				}
			}
			t.Log(w.seen)
		})
	}
}

// accessWorld is a server, and the model of its settings.
type accessWorld struct {
	*accessServer
	rand        *rand.Rand
	issuers     []issuer.Settings
	callers     []*modelCaller
	model       *accessModel
	connections []modelConnection
	seen        map[string]int
}

type modelConnection struct {
	connection
	caller *modelCaller
	routes []string
}

func newAccessWorld(t *testing.T, seed uint64) *accessWorld {
	w := &accessWorld{rand: rand.New(rand.NewPCG(seed, 0)), seen: map[string]int{}}
	w.accessServer = startAccess(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		for n, audience := range []string{"aud", "aud", "resource"} {
			i := issuertest.Start(t, issuertest.Okta)
			apitest.TrustIssuer(c, i)
			c.Issuers[n].Claims.Audience, c.Issuers[n].Introspection.CacheTime = audience, time.Hour
			for range 6 {
				w.callers = append(w.callers, randomCaller(w.rand, i, c.Issuers[n]))
			}
		}
		w.issuers = c.Issuers
	})
	for n, secret := range []string{w.PutKey(nil), w.PutKey(nil, "events:read"), apitest.SignedIn(t, w.Server, w.Cluster)} {
		w.callers = append(w.callers, &modelCaller{secret: secret, issuer: "sluice", scoped: n > 0, claims: claimTable{"iss": {"sluice"}}})
	}
	return w
}

// describe returns what a failure needs, without the credential's long text.
func (w *accessWorld) describe(c *modelCaller, request any, routes []string) string {
	s := w.model.issuerOf(c)
	text := fmt.Sprintf("%v with %q (opaque: %v), audience %q, routes %q", request, c.claims, c.opaque, s.Audience, s.Routes)
	for _, route := range routes {
		text += fmt.Sprintf(", rules of %q %v", route, w.model.rules[route])
	}
	return text
}

// change puts other settings into force, and compares what becomes of the open connections.
func (w *accessWorld) change(next *accessModel) {
	last := w.model
	w.model, w.live.Issuers = next, next.issuers
	w.apply(next.rules)
	w.awaitStreamCheck()
	for _, open := range w.connections {
		what := w.describe(open.caller, open.kind, open.routes)
		switch {
		case next.decide(open.caller, open.routes, "GET") != "valid":
			w.seen["closed"]++
			w.wantClosed(what, open.connection)
		case !next.mayClose(last, open.caller):
			w.seen["open"]++
			w.wantOpen(what, open.connection)
		}
		open.close()
	}
	w.connections = nil
}

// compareRequest asks the gateway, each dialect of forward auth, and Envoy's authorization.
func (w *accessWorld) compareRequest(c *modelCaller) {
	to, methods := anyOf(w.rand, modelPaths), someOf(w.rand, modelMethods)
	headers := []string{"Authorization", "Bearer " + c.secret}
	switch {
	case len(methods) == 1:
	case methods[0] == "POST" && w.rand.IntN(2) == 0:
		to.path += "?_method=" + methods[1]
	default:
		headers = append(headers, "X-HTTP-Method-Override", methods[1])
	}
	responses := w.EveryWay(methods[0], to.path, headers...)
	if to.routes[0] == "" {
		delete(responses, "gateway") // it has no upstream for such a path
	}
	want := w.model.decide(c, to.routes, methods...)
	w.seen[want]++
	w.WantEveryWay(w.describe(c, append(methods, to.path), to.routes), responses, statusOfCode[want], strings.TrimPrefix(want, "valid"))
}

// compareVerify asks keys/verify, also for a hold and without a route.
func (w *accessWorld) compareVerify(c *modelCaller) {
	routes, method := anyOf(w.rand, modelPaths).routes[:1], anyOf(w.rand, modelMethods)
	want := w.model.decide(c, routes, method)
	for _, check := range []apitest.Object{{}, {"hold": 1}, {"dry_run": true}} {
		check["method"] = method
		what := w.describe(c, check, routes)
		check["credential"] = c.secret
		if routes[0] != "" {
			check["route"] = routes[0]
		}
		verdict := w.VerifyKey(w.service, check)
		if got := verdict["code"]; got != want {
			w.T.Errorf("%s: got %v, want %s", what, got, want)
		}
		if got, want := verdict["hold_id"] != nil, want == "valid" && check["hold"] != nil; got != want {
			w.T.Errorf("%s has a hold: got %v, want %v", what, got, want)
		}
	}
}

// compareReports asks introspection and `token check`.
func (w *accessWorld) compareReports(c *modelCaller) {
	if c.issuer != "sluice" {
		if got, want := w.Introspect(w.service, c.secret).Object(w.T)["active"], w.model.valid(c, "", nil); got != want {
			w.T.Errorf("%s: got %v, want %v", w.describe(c, "introspection", nil), got, want)
		}
	}
	report, err := w.Server.Edge.CheckCredential(c.secret)
	if err != nil {
		w.T.Fatal(err)
	}
	allowed := map[string]bool{}
	for _, rule := range report.Rules {
		allowed[rule.Route+strings.Replace(rule.Methods[0], "*", "DELETE", 1)] = rule.Allowed
	}
	for routes := range slices.Chunk(modelRoutes, 1) {
		for _, method := range modelMethods {
			if got, want := allowed[routes[0]+method], w.model.decide(c, routes, method); got != (want == "valid") {
				w.T.Errorf("%s: got %v, want %s", w.describe(c, "token check of "+method, routes), got, want)
			}
		}
	}
}

// connect tries to open a WebSocket or an event stream.
func (w *accessWorld) connect(c *modelCaller) {
	to, kind := anyOf(w.rand, modelPaths), anyOf(w.rand, []string{webSocket, eventStream})
	if to.routes[0] == "" {
		return
	}
	open, got := w.dial(kind, to.path, c.secret)
	if want := statusOfCode[w.model.decide(c, to.routes, "GET")]; got != want {
		w.T.Errorf("%s: got %d, want %d", w.describe(c, kind+" "+to.path, to.routes), got, want)
	}
	if got == http.StatusOK {
		w.connections = append(w.connections, modelConnection{open, c, to.routes})
	}
}
