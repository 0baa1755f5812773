package owner_test

import (
	"slices"
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

// raises are the changes that could give an owner more.
var raises = []object{
	{"plan": "pro"}, {"overrides": []object{{"policy": "month", "limit": 99}}}, {"anchor_day": 4}, {"time_zone": "Pacific/Kiritimati"},
}

// Nobody but the seller's admins and backends reads or changes an owner, and no attempt gives the customer another unit.
func TestMatrix_OnlyTheSeller(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	customer := s.key(object{"owner": "acme"})
	secret := apitest.SecretOf(customer)
	s.patch("rich", object{"plan": "pro"})
	s.wantPasses(secret, 3)
	member, viewer, rival := s.Register(), s.Register(), s.Register()
	s.Join(member, s.ada.Org, state.RoleMember)
	s.Join(viewer, s.ada.Org, state.RoleViewer)
	s.setSeller(rival.Org, true)
	all := ownersOf(s.ada.Org)
	for _, who := range []struct {
		name, credential string
		status           int
	}{
		{"nobody", "", 401}, {"the customer", secret, 403}, {"the customer's token", s.KeyToken(customer, ""), 403},
		{"another customer", s.keyOf("rich"), 403}, {"a test key", apitest.SecretOf(s.key(object{"environment": "test"})), 403},
		{"a key with other scopes", apitest.SecretOf(s.CreateKey(s.ada.Token, s.ada.Org, "organizations:read", "organizations:manage")), 403},
		{"a member", member.Token, 403}, {"a viewer", viewer.Token, 403},
		{"another seller", rival.Token, 404}, {"another seller's key", apitest.SecretOf(s.CreateKey(rival.Token, rival.Org, "*")), 404},
	} {
		try := func(method, path string, body any) {
			if a := s.Send(method, path, who.credential, body); a.Status != who.status {
				t.Errorf("%s: %s %s %v: %d, want %d", who.name, method, path, body, a.Status, who.status)
			}
		}
		try("GET", all, nil)
		for _, id := range []string{"/acme", "/rich", "/unknown"} {
			try("GET", all+id, nil)
			try("DELETE", all+id, nil)
			for _, fields := range raises {
				try("PATCH", all+id, fields)
			}
		}
		for _, fields := range []object{{"owner": "rich"}, {"owner": "fresh"}, {"owner": nil}, {"rate_limit": object{"limit": 99, "window_seconds": 60}}} {
			if a := s.Send("PATCH", apitest.PathOf(customer), who.credential, fields); !slices.Contains([]int{401, 403, 404}, a.Status) {
				t.Errorf("%s changes the customer's key with %v: %d", who.name, fields, a.Status)
			}
		}
		if a := s.Send("GET", "/api/v1/audit-logs?event=owner.updated&organization_id="+s.ada.Org, who.credential, nil); strings.Contains(a.Body, "rich") {
			t.Errorf("%s reads %s", who.name, a.Body)
		}
		s.wantPasses(secret, 0)
	}
	// A change would outlast a token.
	s.Want(s.Send("PATCH", all+"/acme", s.KeyToken(s.key(object{}), ""), raises[0]), 403, "forbidden")

	// Another seller's owner with the same id is another customer.
	s.Want(s.Send("PATCH", ownersOf(rival.Org)+"/acme", rival.Token, raises[0]), 200, "")
	s.wantPasses(secret, 0)
	s.Want(s.Send("DELETE", ownersOf(rival.Org)+"/acme", rival.Token, nil), 204, "")

	// The customer's new keys and secrets have the same quota.
	for _, id := range []string{"rich", "fresh"} {
		s.Want(s.PostKey(secret, s.ada.Org, object{"owner": id}), 403, "forbidden")
	}
	s.wantPasses(apitest.SecretOf(s.KeyWith(secret, s.ada.Org, object{"owner": nil})), 0)
	s.Want(s.PostKey(secret, s.ada.Org, object{"environment": "test"}), 403, "forbidden")
	s.wantPasses(apitest.SecretOf(s.key(object{"owner": "acme", "environment": "test"})), 0)
	s.wantPasses(apitest.SecretOf(s.Send("POST", apitest.PathOf(customer)+"/rotate", secret, object{}).Object(t)), 0)
}

func TestMatrix_NotASeller(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	s.setSeller(s.ada.Org, false)
	s.wantPasses(s.keyOf("acme"), 3)
	for _, fields := range raises {
		s.Want(s.call("PATCH", "acme", fields), 403, "not_a_seller")
		s.Want(s.Send("PATCH", ownersOf(s.ada.Org)+"/acme", s.ada.Token, fields), 403, "not_a_seller")
	}
	s.Want(s.Send("PATCH", apitest.OrganizationsPath+s.ada.Org, s.ada.Token, object{"seller": true}), 400, "invalid_json")
	s.Want(s.Send("POST", "/api/v1/organizations", s.ada.Token, object{"name": "n", "seller": true}), 400, "invalid_json")
	s.Want(s.call("DELETE", "acme", nil), 204, "")
	s.patch("acme", object{"name": "Acme", "enabled": true, "metadata": object{"a": "b"}})
	s.wantPasses(s.keyOf("acme"), 0)
}
