package owner_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/billing/owner"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

func TestOwner_PlanAndOverrideKeepWhatWasSpent(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	key := s.keyOf("acme")
	s.wantPasses(key, 3)
	quotas := s.patch("acme", object{"plan": "pro"})["quotas"].([]any)
	apitest.WantFields(t, quotas[0], object{"policy": "month", "limit": 10.0, "remaining": 7.0})
	if plan := s.VerifyBearer(key).Header.Get("X-Auth-Plan"); plan != "pro" {
		t.Errorf("X-Auth-Plan is %q", plan)
	}
	s.setSeller(s.ada.Org, false)
	s.wantPasses(key, 0)
	s.setSeller(s.ada.Org, true)
	s.wantPasses(key, 6)
	s.patch("acme", object{"plan": nil, "overrides": []object{{"policy": "month", "limit": 50, "expires_at": s.Clock.Now().Add(time.Minute)}}})
	s.Want(s.VerifyBearer(key), 200, "")
	s.Clock.Advance(time.Minute)
	s.wantPasses(key, 0)
	apitest.WantFields(t, s.call("GET", "acme", nil).Object(t), object{"plan": nil, "overrides": []any{}})
	s.wantPasses(s.keyOf("other"), 3)
}

func TestOrganization_Overrides(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	s.Want(s.VerifyBearer(s.backend), 200, "")
	s.Want(s.VerifyBearer(s.ada.Token), 200, "")
	if _, err := s.Server.Operator.SetOverrides(t.Context(), apitest.Operator, s.ada.Org, []owner.Override{{Policy: "all", Limit: new(int64(5))}}, ""); err != nil {
		t.Fatal(err)
	}
	s.wantPasses(s.backend, 3)
	s.wantPasses(s.ada.Token, 0)
}

func TestOwner_Disabled(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	key, off := s.key(object{"owner": "acme"}), s.key(object{"owner": "acme", "enabled": false})
	secret, token := apitest.SecretOf(key), s.KeyToken(key, "")
	s.Want(s.VerifyBearer(token), 200, "")
	s.patch("acme", object{"enabled": false})
	for _, sent := range []string{secret, token, s.keyOf("acme")} {
		for range 2 {
			s.Want(s.VerifyBearer(sent), 403, "owner_disabled")
		}
		s.Want(s.PostKey(sent, s.ada.Org, object{}), 403, "owner_disabled")
		apitest.WantFields(t, s.VerifyKey(s.backend, object{"credential": sent}), object{"valid": false, "code": "owner_disabled"})
		apitest.WantFields(t, s.Introspect(s.backend, sent).Object(t), object{"active": false})
	}
	if a := s.Form("/oauth2/token", "", "grant_type=client_credentials&client_id="+key["id"].(string)+"&client_secret="+secret); !strings.Contains(a.Body, "owner_disabled") {
		t.Errorf("a new token: %d %s", a.Status, a.Body)
	}
	s.patch("acme", object{"enabled": true})
	s.wantPasses(token, 2)
	s.WantKeys("disabled itself", 401, off)
}

func TestOwner_Delete(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	key := s.keyOf("acme")
	for range 2 { // a repeated webhook is one event
		s.patch("acme", object{"name": "Grace", "metadata": object{"who": "Grace"}, "plan": "pro", "anchor_day": 15, "time_zone": "Asia/Tokyo"})
	}
	s.wantPasses(key, 10)
	s.Want(s.call("DELETE", "acme", nil), 204, "")
	s.Want(s.VerifyBearer(key), 401, "invalid_credential")
	s.Want(s.call("GET", "acme", nil), 404, "not_found")
	s.Want(s.call("DELETE", "acme", nil), 404, "not_found")
	s.wantList("")
	s.wantPasses(s.keyOf("acme"), 0)
	apitest.WantFields(t, s.call("GET", "acme", nil).Object(t),
		object{"name": nil, "metadata": object{}, "plan": nil, "anchor_day": 15.0, "time_zone": "Asia/Tokyo"})
	events := s.Events(s.ada.Token, "?subject=acme")
	if !slices.Equal(apitest.EventNames(events), []string{"owner.deleted", "owner.updated"}) || strings.Contains(apitest.Encode(events), "Grace") {
		t.Errorf("events: %v", events)
	}
}

func TestOwner_ListAndAnyCharacters(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	ids := []string{"%2F", "..", "50%", "a b+c", "a/../b", `a;b\c?d#e`, "ada@example.com", strings.Repeat("😀", 200), "😁"}
	for i, id := range ids {
		if i%2 == 0 {
			s.keyOf(id)
		} else {
			s.patch(id, object{})
		}
		apitest.WantFields(t, s.call("GET", id, nil).Object(t), object{"owner": id})
	}
	s.patch("50%", object{"name": "ΟΔΟΣ Ltd", "plan": "pro"})
	s.patch("..", object{"enabled": false})
	s.wantList("", ids...)
	s.wantList("search=EXAMPLE", "ada@example.com")
	s.wantList("search="+url.QueryEscape("δος"), "50%")
	s.wantList("plan=pro&enabled=true", "50%")
	s.wantList("plan=none&enabled=false", "..")
	if events := s.Events(s.ada.Token, "?subject="+url.QueryEscape(ids[7])); len(events) != 1 {
		t.Errorf("events: %v", events)
	}
}

func TestOwner_GoesBeforeAGatewayRoute(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Routes = []route.Route{{PathPrefix: "/", Upstream: apitest.CookieEcho(t), Rules: []route.RouteRule{{Methods: []string{"*"}}}}}
	})
	ada := e.Register()
	for _, id := range []string{"acme", "a%2Fb"} {
		// Send would compare the upstream's answer with the OpenAPI document.
		req, err := http.NewRequestWithContext(t.Context(), "PATCH", "http://"+e.Addr+ownersOf(ada.Org)+"/"+id, strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		req.Header = http.Header{"Authorization": {"Bearer " + ada.Token}, "Content-Type": {"application/json"}}
		resp, err := e.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	if events := e.OperatorEvents("owner.updated"); len(events) != 2 {
		t.Errorf("the application has taken Sluice's path: %v", events)
	}
}

func TestOwner_ConcurrentChanges(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	s.Want(s.call("PATCH", "acme", object{}, "If-Match", "*"), 412, "precondition_failed")
	s.keyOf("acme")
	tag := s.call("GET", "acme", nil).Header.Get("ETag")
	var all sync.WaitGroup
	statuses := make([]int, 4)
	for i := range statuses {
		all.Go(func() { statuses[i] = s.call("PATCH", "acme", object{"name": fmt.Sprint(i)}, "If-Match", tag).Status })
	}
	all.Wait()
	if slices.Sort(statuses); !slices.Equal(statuses, []int{200, 412, 412, 412}) {
		t.Errorf("with one ETag: %v", statuses)
	}
	s.Want(s.call("DELETE", "acme", nil, "If-Match", tag), 412, "precondition_failed")
	for _, fields := range []object{{"anchor_day": 9}, {"time_zone": "Asia/Tokyo"}, {"metadata_patch": object{"a": "1"}}, {"metadata_patch": object{"b": "2"}}} {
		all.Go(func() { s.call("PATCH", "acme", fields) })
	}
	all.Wait()
	apitest.WantFields(t, s.call("GET", "acme", nil).Object(t), object{"anchor_day": 9.0, "time_zone": "Asia/Tokyo", "metadata": object{"a": "1", "b": "2"}})
}

func TestOwner_ConflictsKeepTheirCodes(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	s.call("PATCH", "acme", object{"name": "Acme"})
	s.Cluster.SetUnavailable(&state.Refusal{Code: state.CodeOwnerLimit})
	s.Want(s.call("PATCH", "bolt", object{"name": "Bolt"}), 409, state.CodeOwnerLimit)
	s.Cluster.SetUnavailable(&state.Refusal{Code: state.CodeChangeTooLarge})
	s.Want(s.call("DELETE", "acme", nil), 409, state.CodeChangeTooLarge)
}

func TestOwner_BadInput(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	month := object{"policy": "month", "limit": 1}
	for field, values := range map[string][]any{
		"name": {1, "a\x00"}, "plan": {"gold", "", 1}, "enabled": {nil, "false"}, "anchor_day": {0, 32, -1, 1.5, "1"}, "time_zone": {"", "Mars", 1},
		"metadata": {object{"a": 1}}, "metadata_patch": {1},
		"overrides": {month, []any{nil}, []object{month, month}, []object{{"policy": "month"}}, []object{{"policy": "all", "limit": 1}},
			[]object{{"policy": "other", "limit": 1}}, []object{{"policy": "month", "limit": -1}}, []object{{"policy": "month", "limit": 1, "until": "Monday"}},
			[]object{{"policy": "month", "limit": 1, "expires_at": "2020-01-01T00:00:00Z"}}},
	} {
		for _, value := range values {
			if a := s.call("PATCH", "acme", object{field: value}); !s.Fields(a)[field] {
				t.Errorf("%s = %v: %s", field, value, a.Body)
			}
		}
	}
	s.Want(s.call("PATCH", "a\x00", object{}), 422, "invalid_input")
	s.wantList("")
}

func FuzzFields(f *testing.F) {
	cfg, _, _, _ := apitest.NewConfig(sell)
	set, err := policy.Compile(cfg.Limit, nil, nil, nil)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(`{"name":"a","plan":"pro","anchor_day":3,"time_zone":"UTC","overrides":[{"policy":"month","limit":1,"expires_at":"2030-01-01T00:00:00Z"}]}`)
	f.Add("month\x005\x000\x00")
	f.Fuzz(func(t *testing.T, text string) {
		if list := state.Overrides(text).All(); !slices.Equal(state.NewOverrides(list...).All(), list) {
			t.Errorf("%v changes when it is stored", list)
		}
		var fields owner.Fields
		if web.DecodeJSON([]byte(text), &fields) != nil {
			return
		}
		_, err := fields.Read(set, &state.Organization{Seller: true}, "acme", apitest.Epoch)
		if p, _ := web.ProblemOf(err); err != nil && len(p.Errors) == 0 {
			t.Errorf("%v names no field", err)
		}
	})
}
