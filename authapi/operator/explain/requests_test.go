package explain_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/check/ratelimit"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

func TestWhy_ShowsOnlyWhatIsYours(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Limit.APIKey = apitest.Rule(0) })
	owner, viewer, stranger := e.Register(), e.Register(), e.Register()
	e.Join(viewer, owner.Org, "viewer")
	key := e.CreateKey(owner.Token, owner.Org, "*")
	id, secret := key["id"].(string), key["key"].(string)
	ask := func(p apitest.Person, org string, q object) apitest.Answer {
		return e.Send("POST", apitest.OrganizationsPath+org+"/why", p.Token, q)
	}
	limited := e.Send("GET", "/api/v1/auth/verify", secret, nil).Header.Get("X-Request-Id")
	hash := object{"key_sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(secret)))}
	for _, q := range []object{hash, {"subject": id}, {"subject": " " + limited + "\n"}, {"subject": owner.Org}, {"subject": "127.0.0.1"}} {
		if a := ask(owner, owner.Org, q); a.Status != 200 || !strings.Contains(a.Body, limited) || !strings.Contains(a.Body, id) {
			t.Errorf("%v: %d %s", q, a.Status, a.Body)
		}
		for _, a := range []apitest.Answer{ask(viewer, owner.Org, q), ask(stranger, stranger.Org, q)} {
			if strings.Contains(a.Body, limited) || a.Status != 404 && q["subject"] != "127.0.0.1" {
				t.Errorf("%v for somebody else: %d %s", q, a.Status, a.Body)
			}
		}
	}
	unknown := ask(stranger, stranger.Org, object{"subject": "nobody"}).Problem(t).Detail
	for _, subject := range []string{owner.Name, id, owner.Org, limited} {
		if got := ask(stranger, stranger.Org, object{"subject": subject}).Problem(t).Detail; got != unknown {
			t.Errorf("%s can be told from what does not exist: %q", subject, got)
		}
	}

	// The viewer's token speaks for the viewer's personal organization.
	denied := e.Send("GET", apitest.KeysPath+id, viewer.Token, nil).Header.Get("X-Request-Id")
	for p, want := range map[*apitest.Person]bool{&viewer: true, &owner: false} {
		if a := ask(*p, owner.Org, object{"subject": viewer.Name}); a.Status != 200 || strings.Contains(a.Body, denied) != want {
			t.Errorf("%s asks about the viewer: %d %s", p.Name, a.Status, a.Body)
		}
	}

	e.Want(e.Send("DELETE", apitest.KeysPath+id, owner.Token, nil), 204, "")
	revoked := e.Send("GET", "/api/v1/auth/me", secret, nil).Header.Get("X-Request-Id")
	if a := ask(owner, owner.Org, hash); !strings.Contains(a.Body, revoked) || !strings.Contains(a.Body, `"the key is revoked, so every request with it gets a 401","rejected":true`) {
		t.Errorf("a revoked key: %s", a.Body)
	}
	for _, q := range []object{{}, {"key_sha256": "abc"}, {"subject": "a", "kind": "b"}, {"subject": strings.Repeat("a", 255)}} {
		e.Want(ask(owner, owner.Org, q), 422, "invalid_input")
	}
}

func TestWhy_OwnersAndVerifiedKeys(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, stranger := e.Register(), e.Register()
	keyOf := func(p apitest.Person, owner string) string {
		a := e.Send("POST", "/api/v1/api-keys", p.Token, object{
			"name": "k", "organization_id": p.Org, "scopes": []string{"events:read"}, "owner": owner, "rate_limit": object{"limit": 1, "window_seconds": 60},
		})
		e.Want(a, 201, "")
		return a.Object(t)["key"].(string)
	}
	const owner = "org_of_another_system"
	key, service := keyOf(p, owner), e.CreateKey(p.Token, p.Org, "*")["key"].(string)
	keyOf(p, "quiet")
	keyOf(stranger, owner)
	for _, check := range []object{{"credential": key, "scope": "events:write"}, {"credential": key}, {"credential": key, "dry_run": true}} {
		e.Want(e.Send("POST", "/api/v1/keys/verify", service, check), 200, "")
	}
	for _, c := range []struct {
		who      apitest.Person
		owner    string
		refusals int
	}{{p, owner, 2}, {p, "quiet", 0}, {stranger, owner, 0}} {
		a := e.Send("POST", apitest.OrganizationsPath+c.who.Org+"/why", c.who.Token, object{"subject": c.owner})
		if !strings.Contains(a.Body, `"kind":"owner"`) || strings.Count(a.Body, `"status"`) != c.refusals {
			t.Errorf("%s: %s, want %d refusals", c.owner, a.Body, c.refusals)
		}
	}
	e.Want(e.Send("POST", apitest.OrganizationsPath+stranger.Org+"/why", stranger.Token, object{"subject": "quiet"}), 404, "not_found")
	id := e.Send("GET", "/api/v1/api-keys?organization_id="+p.Org+"&owner="+owner, p.Token, nil).Object(t)["data"].([]any)[0].(object)["id"].(string)
	e.Want(e.Send("DELETE", apitest.KeysPath+id, p.Token, nil), 204, "")
	e.Want(e.Send("GET", "/api/v1/auth/me", key, nil), 401, "invalid_credential")
	for name, refusals := range map[string]int{owner: 3, "quiet": 0} {
		if a, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: name}, ""); err != nil || a.Subject.OrganizationID != p.Org || len(a.Refusals) != refusals {
			t.Errorf("an operator asks about %s: %+v, %v", name, a, err)
		}
	}
}

func TestWhy_FindsRefusedChecks(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.Policies = []policy.Policy{{Name: "envoy", By: []policy.Dimension{policy.ByDescriptor}, Rule: apitest.Rule(0)}}
		c.Limit.Descriptors = []policy.DescriptorRule{{Domain: "shop", Entries: []policy.DescriptorEntry{{Key: "client"}}, Policy: "envoy"}}
	})
	p, viewer, stranger := e.Register(), e.Register(), e.Register()
	e.Join(viewer, p.Org, "viewer")
	key := e.CreateKey(p.Token, p.Org, "*")
	found := func(who apitest.Person, org, subject string) int {
		return strings.Count(e.Send("POST", apitest.OrganizationsPath+org+"/why", who.Token, object{"subject": subject}).Body, `"rate_limit_exceeded"`)
	}
	for _, subject := range []string{"customer 7", "192.0.2.7", stranger.Name} {
		check := e.Send("POST", "/api/v1/limits/check-many", key["key"].(string), object{"checks": []object{
			{"key": "passes", "limit": 9, "window_seconds": 60}, {"key": subject, "limit": 0, "window_seconds": 60},
		}})
		e.Want(e.Send("POST", "/v1/GetRateLimits", key["key"].(string), object{"requests": []object{
			{"name": "n", "unique_key": subject, "hits": "2", "limit": "1", "duration": "60000"},
		}}), 200, "")
		if _, over, err := e.Server.Checks.LimitDescriptors(t.Context(), "shop", []ratelimit.Descriptor{{Entries: []policy.DescriptorEntry{{Key: "client", Value: subject}}, Cost: 1}}); !over {
			t.Fatalf("the descriptor has passed: %v", err)
		}
		for text, want := range map[string]int{subject: 2, check.Header.Get("X-Request-Id"): 1, "passes": 0, key["id"].(string): 0} {
			if own, others := found(p, p.Org, text), found(viewer, p.Org, text)+found(stranger, stranger.Org, text); own != want || others != 0 {
				t.Errorf("%s: the owner finds %d refusals, want %d; others find %d", text, own, want, others)
			}
		}
		a, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: subject}, "")
		// An operator also sees the 404s that the stranger has got above.
		a.Refusals = slices.DeleteFunc(a.Refusals, func(r refusal.Refusal) bool { return r.Status == 404 })
		if len(a.Refusals) != 3 {
			t.Errorf("an operator asks about %s: %+v, %v", subject, a, err)
		}
	}
}

func TestWhy_ForABackendsKey(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, stranger := e.Register(), e.Register()
	keyWith := func(fields object) string { return apitest.SecretOf(e.KeyWith(p.Token, p.Org, fields)) }
	ask := func(key, subject string) apitest.Answer {
		return e.Send("POST", apitest.OrganizationsPath+p.Org+"/why", key, object{"subject": subject})
	}
	backend, customer := keyWith(object{"scopes": []string{"api-keys:manage"}}), keyWith(object{"owner": "acme"})
	e.Want(ask(keyWith(object{"environment": "test"}), "acme"), 403, "")
	refused := ask(customer, "acme")
	e.Want(refused, 403, "")
	if a := ask(backend, "acme"); a.Status != 200 || !strings.Contains(a.Body, refused.Header.Get("X-Request-Id")) {
		t.Errorf("got %d %s, want the owner's refusal", a.Status, a.Body)
	}
	for _, subject := range []string{p.Name, stranger.Name, stranger.Org, e.CreateKey(stranger.Token, stranger.Org, "*")["id"].(string)} {
		e.Want(ask(backend, subject), 404, "not_found")
	}
}

func TestWhy_NamesABlockAndNothingOfItsClients(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, apitest.TrustLoopback)
	p, viewer := e.Register(), e.Register()
	e.Join(viewer, p.Org, "viewer")
	key := e.CreateKey(viewer.Token, viewer.Org, "*")
	ask := func(who apitest.Person, subject string) apitest.Answer {
		return e.Send("POST", apitest.OrganizationsPath+p.Org+"/why", who.Token, object{"subject": subject})
	}
	check := func(subject, want string, hidden ...string) {
		t.Helper()
		got := ask(p, subject).Body
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q in it", subject, got, want)
		}
		for _, text := range append(hidden, "scraper", viewer.Org, key["id"].(string), "/verify") {
			if strings.Contains(got, text) {
				t.Errorf("%s: got %s, want no %q in it", subject, got, text)
			}
		}
	}
	for from, network := range map[string]string{"192.0.2.7": "192.0.2.0/24", "2001:db8::7": "2001:db8::7/128"} {
		check(from, `"rejected":false`)
		if _, err := e.Cluster.Propose(t.Context(), [16]byte{}, state.SetBlock{Block: state.Block{Network: network, Note: "scraper"}}); err != nil {
			t.Fatal(err)
		}
		id := e.Verify("X-API-Key", apitest.SecretOf(key), apitest.ForwardedFor, from).Header.Get("X-Request-Id")
		check(from, "has blocked "+from, network, id)
		check(id, "address_blocked", network, from)
		e.Want(ask(viewer, id), 404, "not_found")
		for _, subject := range []string{from, id} {
			if a, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: subject}, ""); !a.Subject.Rejected {
				t.Errorf("an operator asks about %s: got %+v and %v, want a blocked address", subject, a.Subject, err)
			}
		}
	}
	e.Want(ask(p, e.Verify("X-API-Key", "wrong").Header.Get("X-Request-Id")), 404, "not_found")
}
