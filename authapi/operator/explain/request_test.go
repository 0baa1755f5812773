package explain_test

import (
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy/route"
)

func TestWhy_ShowsRecordsToOperatorsOnly(t *testing.T) {
	t.Parallel()
	upstream := apitest.RawUpstream(t, "HTTP/1.1 500 Internal Server Error\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Routes = []route.Route{{
			Name: "events", PathPrefix: "/events", Upstream: upstream, MaxBodyBytes: 4,
			Rules: []route.RouteRule{{Methods: []string{"GET", "PUT"}, Scopes: []string{"events:read"}, Cost: 1}},
		}}
	})
	p, stranger := e.Register(), e.Register()
	key := e.CreateKey(p.Token, p.Org, "events:read")
	keyID, secret := key["id"].(string), key["key"].(string)
	askAsCustomer := func(subject string) apitest.Answer {
		return e.Send("POST", apitest.OrganizationsPath+p.Org+"/why", p.Token, object{"subject": subject})
	}
	for _, c := range []struct {
		method, path, body string
		status             int
		detail             string // of Sluice's own error
	}{
		{"GET", "/api/v1/auth/me", "", http.StatusOK, ""},
		{"GET", "/events", "", http.StatusInternalServerError, ""},
		{"POST", "/events", "", http.StatusMethodNotAllowed, "does not accept the method"},
		{"PUT", "/events", "too long", http.StatusRequestEntityTooLarge, "longer than this route allows"},
		{"GET", "/nothing", "", http.StatusNotFound, " "},
	} {
		id := e.Do(c.method, c.path, c.body, "X-API-Key", secret).Header.Get("X-Request-Id")
		a, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: id}, "")
		if err != nil || a.Subject.ID != keyID || len(a.Requests) != 1 || a.Requests[0].Status != c.status {
			t.Errorf("%+v: got %+v, %v; want the key and one record", c, a, err)
		}
		if found, err := e.Server.Explain.Find(t.Context(), id); err != nil || len(found) != 1 || found[0].Subject.ID != keyID {
			t.Errorf("%+v: the commands about limits find %+v, %v; want the key", c, found, err)
		}
		a, err = e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: keyID}, "")
		listed := hasRefusal(a, id, c.detail)
		if err != nil || listed != (c.detail != "") {
			t.Errorf("%+v: the key's refusals are %+v, %v; want only Sluice's own errors", c, a.Refusals, err)
		}
		if a, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: id}, stranger.Org); err == nil {
			t.Errorf("%+v is found in another organization: %+v", c, a)
		}
		if byID, byKey := askAsCustomer(id), askAsCustomer(keyID); byID.Status != http.StatusNotFound || strings.Contains(byKey.Body, id) {
			t.Errorf("%+v is shown to a customer: %s, %s", c, byID.Body, byKey.Body)
		}
	}
	refused := e.Send("GET", apitest.KeysPath+keyID, secret, nil).Header.Get("X-Request-Id")
	if a := askAsCustomer(refused); a.Status != http.StatusOK || strings.Contains(a.Body, `"requests"`) {
		t.Errorf("a customer asks about a 403: got %d %s, want the refusal without a record", a.Status, a.Body)
	}
}

func TestWhy_TellsASellersAdminTheOutcomeOfARequest(t *testing.T) {
	t.Parallel()
	upstream := apitest.RawUpstream(t, "HTTP/1.1 500 Internal Server Error\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Routes = []route.Route{{
			Name: "events", PathPrefix: "/events", Upstream: upstream, Rules: []route.RouteRule{{Methods: []string{"GET"}, Cost: 1}},
		}}
	})
	seller, rival, customer := e.Register(), e.Register(), e.Register()
	for _, p := range []apitest.Person{seller, rival} {
		if _, err := e.Server.Operator.SetSeller(t.Context(), operator.Operator{}, p.Org, true, ""); err != nil {
			t.Fatal(err)
		}
	}
	send := func(p apitest.Person, method, path string) string {
		return e.Do(method, path, "", "X-API-Key", e.CreateKey(p.Token, p.Org, "events:read")["key"].(string)).Header.Get("X-Request-Id")
	}
	ask := func(p apitest.Person, id string) apitest.Answer {
		return e.Send("POST", apitest.OrganizationsPath+p.Org+"/why", p.Token, object{"subject": id})
	}
	for _, c := range []struct{ method, path, want string }{
		{"GET", "/events", "the request was admitted, and the upstream returned 500"},
		{"POST", "/events", "the request ended with 405 (method_not_allowed)"},
		{"GET", "/api/v1/auth/me", "the request got a 200 from Sluice"},
	} {
		id := send(seller, c.method, c.path)
		a := ask(seller, id)
		if a.Status != http.StatusOK || !strings.Contains(a.Body, c.want) {
			t.Errorf("%+v: got %d %s", c, a.Status, a.Body)
		}
		if strings.Contains(a.Body, `"requests"`) || strings.Contains(a.Body, strings.TrimPrefix(upstream, "http://")) {
			t.Errorf("%+v: got %s, want neither the record nor the upstream", c, a.Body)
		}
		if a := ask(rival, id); a.Status != http.StatusNotFound {
			t.Errorf("%+v: another seller got %d %s, want a 404", c, a.Status, a.Body)
		}
	}
	if a := ask(customer, send(customer, "GET", "/events")); a.Status != http.StatusNotFound || !strings.Contains(a.Body, "ask an operator") {
		t.Errorf("a customer got %d %s, want a 404 that refers to an operator", a.Status, a.Body)
	}
}

func hasRefusal(a explain.Answer, id, detail string) bool {
	for _, r := range a.Refusals {
		if r.RequestID == id && strings.Contains(r.Detail, detail) {
			return true
		}
	}
	return false
}
