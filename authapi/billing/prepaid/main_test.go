package prepaid_test

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
)

func TestMain(m *testing.M) { apitest.Main(m) }

type object = apitest.Object

// shop is a seller whose policy credits has balances.
type shop struct {
	*apitest.API
	ada     apitest.Person
	backend string
}

func openShop(t *testing.T, by policy.Dimension, resources ...string) *shop {
	return openShopWith(t, func(c *authapi.Config) {
		c.ScopeResources = resources
		c.Limit.Policies = []policy.Policy{apitest.Balance("credits", by), apitest.Balance("jobs", policy.ByCheck)}
	})
}

func openShopWith(t *testing.T, configure func(*authapi.Config)) *shop {
	s := &shop{API: apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		configure(c)
	})}
	s.ada = s.Register()
	s.backend = s.key(object{"scopes": []string{"balances:*", "tokens:introspect"}})
	if _, err := s.Server.Operator.SetSeller(t.Context(), apitest.Operator, s.ada.Org, true, ""); err != nil {
		t.Fatal(err)
	}
	return s
}

// key returns the secret of a new key, by default with every scope.
func (s *shop) key(fields object) string {
	return apitest.SecretOf(s.KeyWith(s.ada.Token, s.ada.Org, fields))
}

// as sends a request below /api/v1, checks its status and returns its body.
func (s *shop) as(who, method, path string, body any, status int, headers ...string) object {
	s.T.Helper()
	a := s.Send(method, "/api/v1"+path, who, body, headers...)
	if a.Status != status {
		s.T.Fatalf("%s %s %v: status %d, want %d: %s", method, path, body, a.Status, status, a.Body)
	}
	if status == 204 {
		return nil
	}
	return a.Object(s.T)
}

func (s *shop) call(method, path string, body any, status int, headers ...string) object {
	s.T.Helper()
	return s.as(s.backend, method, path, body, status, headers...)
}

func idOf(o object) string { return o["id"].(string) }

// funded returns the paths of a new balance and of its grant of 100.
func (s *shop) funded(field, subject string) (balance, grant string) {
	s.T.Helper()
	balance = "/balances/" + idOf(s.call("POST", "/balances", object{"policy": "credits", field: subject}, 201))
	return balance, balance + "/grants/" + idOf(s.call("POST", balance+"/grants", object{"amount": 100, "reference": "first"}, 201))
}

func (s *shop) hold(balance string, amount int) string {
	s.T.Helper()
	return "/holds/" + idOf(s.call("POST", balance+"/holds", object{"amount": amount}, 201))
}

func (s *shop) holdByVerify(service, key string) string {
	s.T.Helper()
	return "/holds/" + s.as(service, "POST", "/keys/verify", object{"credential": key, "hold": 10}, 200)["hold_id"].(string)
}

func (s *shop) wantFigures(balance string, want object) {
	s.T.Helper()
	apitest.WantFields(s.T, s.call("GET", balance, nil, 200), want)
}

// column reads a list in pages of one row, and returns a field of each.
func (s *shop) column(list, field string) (values []any) {
	s.T.Helper()
	for cursor, more := "", true; more && len(values) < 100; {
		page := s.as(s.ada.Token, "GET", list+"limit=1&cursor="+cursor, nil, 200)
		for _, row := range page["data"].([]any) {
			values = append(values, row.(object)[field])
		}
		cursor, more = page["next_cursor"].(string)
	}
	return values
}
