package organization_test

import (
	"testing"

	"sluice/authapi/apitest"
)

func TestKeys_Search(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.KeyWith(p.Token, p.Org, object{"name": "Production", "owner": "cus_1000", "metadata": object{"company": "Acme-Ltd"}})
	e.KeyWith(p.Token, p.Org, object{"name": "Staging", "owner": "cus_1001"})
	for search, want := range map[string]int{"cus_100": 2, "CUS_1000": 1, "acme-": 1, "staging": 1, key["prefix"].(string): 1, "company": 0} {
		public := e.Send("GET", "/api/v1/api-keys?search="+search, p.Token, nil).Object(t)["data"].([]any)
		page, err := e.Server.Operator.ListKeys(func(name string) string { return map[string]string{"search": search}[name] })
		if len(public) != want || len(page.Data) != want || err != nil {
			t.Errorf("%s: a user finds %d keys, and an operator %d (%v); want %d", search, len(public), len(page.Data), err, want)
		}
	}
}
