package prepaid_test

import (
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/billing/prepaid"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// tryAll makes every call about a new balance. Those whose action is in may must succeed, and the others get the status refusal.
func (s *shop) tryAll(who, may string, refusal int, field, subject string) {
	s.T.Helper()
	s.T.Logf("the balance of %s", subject)
	b, grant := s.funded(field, subject)
	hold := s.hold(b, 10)
	try := func(action, method, path string, body any, status int) {
		s.T.Helper()
		if !strings.Contains(may, action) {
			status = refusal
		}
		s.as(who, method, path, body, status)
	}
	try("read", "GET", b, nil, 200)
	try("read", "GET", b+"/entries", nil, 200)
	try("read", "GET", "/balances?organization_id="+s.ada.Org, nil, 200)
	try("spend", "POST", b+"/holds", object{"amount": 1}, 201)
	try("spend", "POST", hold+"/renew", nil, 200)
	try("spend", "POST", hold+"/settle", object{"cost": 0}, 200)
	try("manage", "POST", "/balances", object{"organization_id": s.ada.Org, "policy": "credits", field: subject}, 200)
	try("manage", "PATCH", b, object{"refill": object{"amount": 1, "window": "day"}}, 200)
	try("manage", "POST", b+"/grants", object{"amount": 1, "reference": "more"}, 201)
	try("manage", "DELETE", b, nil, 409)
	try("manage", "DELETE", grant, nil, 204)
	try("manage", "POST", b+"/clear", nil, 200)
}

func TestMatrix(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	const all = "read manage spend"
	for role, may := range map[string]string{state.RoleOwner: all, state.RoleAdmin: all, state.RoleMember: "", state.RoleViewer: ""} {
		p := s.Register()
		s.Join(p, s.ada.Org, role)
		s.tryAll(p.Token, may, 403, "owner", role)
	}
	for scope, may := range map[string]string{
		"*": all, "balances:read": "read", "balances:manage": "manage", "balances:spend": "spend", "api-keys:manage": "", "tokens:introspect": "",
	} {
		s.tryAll(s.key(object{"scopes": []string{scope}}), may, 403, "owner", scope)
	}
	stranger := s.Register()
	s.tryAll(stranger.Token, "", 404, "owner", "stranger")
	s.tryAll("", "", 401, "owner", "nobody")

	customer := s.key(object{"owner": "acme"})
	s.tryAll(customer, "", 403, "owner", "acme")
	verified := s.holdByVerify(s.backend, customer)
	s.as(customer, "POST", verified+"/settle", object{"cost": 0}, 403)
	for _, c := range []struct {
		name, key string
		status    int
	}{
		{"another customer", s.key(object{"owner": "bolt"}), 403},
		{"the customer's key's key", apitest.SecretOf(s.KeyWith(customer, s.ada.Org, object{})), 403},
		{"a test key", s.key(object{"environment": "test"}), 403},
		{"a stranger's key", apitest.SecretOf(s.KeyWith(stranger.Token, stranger.Org, object{})), 404},
	} {
		s.tryAll(c.key, "", c.status, "owner", c.name)
		s.as(c.key, "POST", verified+"/settle", object{"cost": 0}, c.status)
	}
	apitest.WantFields(t, s.as(stranger.Token, "POST", "/balances", object{"policy": "credits", "owner": "me"}, 403), object{"code": "not_a_seller"})
	s.as(stranger.Token, "POST", "/balances", object{"policy": "jobs", "key": "user-1"}, 201)
}

func TestMatrix_NoKeyChangesItsOwnBalance(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByKey)
	for generations := range 3 {
		payer := s.KeyWith(s.ada.Token, s.ada.Org, object{})
		caller := apitest.SecretOf(payer)
		for range generations {
			caller = apitest.SecretOf(s.KeyWith(caller, s.ada.Org, object{}))
		}
		s.tryAll(caller, "read", 403, "key_id", idOf(payer))
		s.as(caller, "POST", s.holdByVerify(s.backend, apitest.SecretOf(payer))+"/settle", object{"cost": 0}, 403)
	}
	stranger := s.Register()
	s.call("POST", "/balances", object{"policy": "credits", "key_id": idOf(s.KeyWith(stranger.Token, stranger.Org, object{}))}, 422)
}

func TestMatrix_NoOrganizationChangesItsOwnBalance(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOrganization)
	b, err := s.Server.Balances.Create(t.Context(), apitest.Operator, &prepaid.NewBalance{OrganizationID: s.ada.Org, Policy: "credits"}, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, who := range []string{s.ada.Token, s.backend} {
		s.as(who, "GET", "/balances/"+b.ID, nil, 200)
		s.as(who, "POST", "/balances/"+b.ID+"/grants", object{"amount": 1, "reference": "r"}, 403)
		s.as(who, "DELETE", "/balances/"+b.ID, nil, 403)
	}
}

func TestMatrix_TheApplicationsScopeGivesNoRight(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner, "balances")
	s.call("GET", "/balances", nil, 403)
	s.as(s.key(object{}), "GET", "/balances", nil, 200)
}
