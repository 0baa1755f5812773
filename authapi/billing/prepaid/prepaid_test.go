package prepaid_test

import (
	"encoding/json"
	"fmt"
	"path"
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

func TestBalance_FromCreationToDeletion(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, grant := s.funded("owner", "acme")
	s.call("POST", "/balances", object{"policy": "credits", "owner": "acme"}, 200)
	s.call("POST", b+"/grants", object{"amount": 100, "reference": "first"}, 200)
	s.call("PATCH", b, object{"low_at": 5, "refill": object{"amount": 7, "window": "month", "anchor_day": 15}}, 200)
	s.Want(s.VerifyBearer(s.key(object{"owner": "acme"})), 200, "")
	s.wantFigures(b, object{"granted": 107, "spent": 1, "remaining": 106, "complete": true, "low_at": 5})
	s.call("DELETE", b, nil, 409)
	s.call("DELETE", grant, nil, 204)
	s.call("DELETE", grant, nil, 204)
	s.call("POST", b+"/clear", nil, 200)
	s.call("PATCH", b, object{"low_at": nil, "refill": nil}, 200)
	s.wantFigures(b, object{"withdrawn": 106, "remaining": 0, "low_at": nil, "refill": nil})
	s.call("DELETE", b, nil, 204)
	s.call("GET", b, nil, 404)
	for event, want := range map[string]int{"created": 1, "granted": 1, "updated": 2, "revoked": 1, "cleared": 1, "low": 1, "deleted": 1} {
		if got := len(s.column("/audit-logs?event=balance."+event+"&", "id")); got != want {
			t.Errorf("%d events balance.%s, want %d", got, event, want)
		}
	}
}

func TestWhy_NamesAnEmptyBalance(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	s.key(object{"owner": "acme", "name": "customer"})
	wantRefusing := func(want string) {
		t.Helper()
		for _, subject := range []string{"acme", "customer"} {
			answer := s.as(s.ada.Token, "POST", "/organizations/"+s.ada.Org+"/why", object{"subject": subject}, 200)
			if b := answer["balances"].([]any)[0].(object); b["policy"] != "credits" || b["refusing"] != want {
				t.Errorf("the balance of %s is %v, want the refusal %q", subject, b, want)
			}
		}
	}
	wantRefusing("insufficient_balance")
	b, _ := s.funded("owner", "acme")
	wantRefusing("")
	s.hold(b, 100)
	wantRefusing("balance_held")
	s.call("POST", b+"/clear", nil, 200)
	wantRefusing("insufficient_balance")
}

func TestLists(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, _ := s.funded("owner", "acme")
	s.funded("owner", "bolt")
	s.call("POST", "/balances", object{"policy": "jobs", "key": "acme"}, 201)
	for query, want := range map[string]int{"": 3, "policy=credits&": 2, "owner=acme&": 1, "key=acme&": 1, "owner=acme&policy=jobs&": 0, "key_id=x&": 0} {
		if got := s.column("/balances?"+query, "id"); len(got) != want {
			t.Errorf("%q lists %v, want %d balances", query, got, want)
		}
	}
	own := s.as(s.key(object{"owner": "bolt"}), "GET", "/auth/balances", nil, 200)["data"].([]any)
	if len(own) != 1 || own[0].(object)["owner"] != "bolt" {
		t.Errorf("bolt's own balances are %v", own)
	}
	brief := object{"amount": 5, "reference": "brief", "expires_at": s.Clock.Now().Add(time.Second)}
	s.call("POST", b+"/grants", brief, 201)
	s.Clock.Advance(time.Second)
	if got := fmt.Sprint(s.column(b+"/entries?", "kind")); got != "[expired granted granted]" {
		t.Errorf("the entries are %s", got)
	}
	s.call("POST", b+"/grants", brief, 200)
}

func TestHolds(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, _ := s.funded("owner", "acme")
	var hold string
	for range 2 {
		hold = "/holds/" + idOf(s.call("POST", b+"/holds", object{"amount": 60}, 201, "Idempotency-Key", "job-1"))
	}
	s.wantFigures(b, object{"held": 60, "remaining": 40})
	apitest.WantFields(t, s.call("POST", b+"/holds", object{"amount": 41}, 429), object{"code": "balance_held"})
	apitest.WantFields(t, s.call("POST", b+"/holds", object{"amount": 101}, 402), object{"policy": "credits", "needed": 101})
	s.call("POST", hold+"/renew", object{"ttl_seconds": 600}, 200)
	for range 2 {
		apitest.WantFields(t, s.call("POST", hold+"/settle", object{"cost": 25}, 200), object{"status": "settled", "cost": 25})
	}
	apitest.WantFields(t, s.call("POST", hold+"/settle", object{"cost": 0}, 409), object{"code": "hold_settled"})
	s.call("POST", hold+"/renew", nil, 409)

	service := s.key(object{"scopes": []string{"tokens:introspect"}})
	s.as(service, "POST", s.holdByVerify(service, s.key(object{"owner": "acme"}))+"/settle", object{"cost": 80}, 200)
	s.wantFigures(b, object{"spent": 105, "owed": 5, "held": 0, "remaining": 0})
}

func TestHolds_ALateSettlementCounts(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		level         uint64
		onExpiry      string
		status, spent int
	}{
		"released":    {state.Level, "release", 200, 120},
		"charged":     {state.Level, "charge", 409, 60},
		"at level 15": {state.Level15, "release", 409, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openShop(t, policy.ByOwner)
			s.Cluster.SetLevel(tt.level)
			b, _ := s.funded("owner", "acme")
			text := idOf(s.call("POST", b+"/holds", object{"amount": 60, "on_expiry": tt.onExpiry}, 201))
			id, _ := quota.ParseHoldID(text)
			s.Clock.Advance(6 * time.Minute)
			if _, err := s.Cluster.Propose(t.Context(), [16]byte{}, state.SweepBalances{Sweep: quota.Encode(quota.Sweep{Holds: []quota.HoldID{id}})}); err != nil {
				t.Fatal(err)
			}
			s.wantFigures(b, object{"held": 0})
			apitest.WantFields(t, s.call("POST", "/holds/"+text+"/renew", nil, 409), object{"code": "hold_expired"})
			for range 2 {
				s.call("POST", "/holds/"+text+"/settle", object{"cost": 120}, tt.status)
				s.wantFigures(b, object{"spent": tt.spent, "held": 0})
			}
			s.call("POST", "/holds/"+text+"/settle", object{"cost": 7}, 409)
		})
	}
}

func TestHolds_ALateSettlementSparesANewBalance(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, _ := s.funded("owner", "acme")
	text := s.hold(b, 60)
	id, _ := quota.ParseHoldID(path.Base(text))
	s.Clock.Advance(6 * time.Minute)
	if _, err := s.Cluster.Propose(t.Context(), [16]byte{}, state.SweepBalances{Sweep: quota.Encode(quota.Sweep{Holds: []quota.HoldID{id}})}); err != nil {
		t.Fatal(err)
	}
	s.call("POST", b+"/grants", object{"amount": -100, "reference": "closing"}, 201)
	s.call("DELETE", b, nil, 204)
	b, _ = s.funded("owner", "acme")
	s.call("POST", "/holds/"+path.Base(text)+"/settle", object{"cost": 120}, 200)
	s.wantFigures(b, object{"spent": 0, "remaining": 100})
}

func TestBadFields_ChangeNothing(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, _ := s.funded("owner", "acme")
	hold := s.hold(b, 10)
	before := s.call("GET", b, nil, 200)
	refused := func(method, path, field string, body object) {
		t.Helper()
		if got := s.Fields(s.Send(method, "/api/v1"+path, s.backend, body)); len(got) != 1 || !got[field] {
			t.Errorf("%s: the answer names %v, want %s", apitest.Encode(body), got, field)
		}
	}
	for _, text := range []string{"-1", "-9007199254740992", "1.5", "1e-3", "9007199254740992", "18446744073709551617", "1e30", `"5"`, "true", "[]"} {
		n := json.RawMessage(text)
		if text != "-1" {
			refused("POST", b+"/grants", "amount", object{"amount": n, "reference": "r"})
		}
		refused("POST", b+"/holds", "amount", object{"amount": n})
		refused("POST", hold+"/settle", "cost", object{"cost": n})
		refused("POST", hold+"/renew", "ttl_seconds", object{"ttl_seconds": n})
		refused("PATCH", b, "low_at", object{"low_at": n})
		refused("PATCH", b, "refill.amount", object{"low_at": 1, "refill": object{"amount": n, "window": "day"}})
	}
	refused("POST", b+"/grants", "amount", object{"amount": 1<<53 - 100, "reference": "r"})
	refused("POST", b+"/grants", "reference", object{"amount": 99, "reference": "first"})
	refused("POST", b+"/grants", "reference", object{"amount": 1})
	refused("POST", b+"/grants", "amount", object{"amount": 0, "reference": "r"})
	refused("POST", b+"/grants", "expires_at", object{"amount": -1, "reference": "r", "expires_at": "2099-01-01T00:00:00Z"})
	refused("POST", b+"/grants", "expires_at", object{"amount": 1, "reference": "r", "expires_at": "2020-01-01T00:00:00Z"})
	refused("POST", b+"/holds", "on_expiry", object{"amount": 1, "on_expiry": "keep"})
	refused("POST", hold+"/settle", "cost", object{})
	refused("PATCH", b, "refill.window", object{"refill": object{"amount": 1, "window": "fortnight"}})
	refused("POST", "/balances", "policy", object{"policy": "none"})
	refused("POST", "/balances", "owner", object{"policy": "credits"})
	refused("POST", "/balances", "key", object{"policy": "credits", "owner": "a", "key": "a"})
	s.wantFigures(b, before)
}

// TestConflicts checks the answers to an organization that has no room for records, and during an upgrade.
func TestConflicts(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, _ := s.funded("owner", "acme")
	refuse := func(code string) {
		s.Cluster.SetOnPropose(func(state.Command) (bool, error) { return false, &state.Refusal{Code: code} })
	}
	refuse(string(quota.NoRoom))
	apitest.WantFields(t, s.call("POST", b+"/holds", object{"amount": 1}, 409), object{"code": "balance_limit"})
	apitest.WantFields(t, s.call("POST", "/balances", object{"policy": "credits", "owner": "bolt"}, 409), object{"code": "balance_limit"})
	refuse(state.CodeStorageLimit)
	apitest.WantFields(t, s.call("PATCH", b, object{"low_at": 1}, 409), object{"code": state.CodeStorageLimit})
	apitest.WantFields(t, s.call("POST", b+"/clear", nil, 409), object{"code": state.CodeStorageLimit})
}

func TestBalance_RefillsAndExpiresWithTheClock(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	key := s.key(object{"owner": "acme"})
	b := "/balances/" + idOf(s.call("POST", "/balances", object{"policy": "credits", "owner": "acme", "refill": object{"amount": 7, "window": "day"}}, 201))
	s.call("POST", b+"/grants", object{"amount": 5, "reference": "brief", "expires_at": s.Clock.Now().Add(30 * time.Second)}, 201)
	s.Clock.Advance(time.Minute)
	s.Want(s.VerifyBearer(key), 200, "")
	s.wantFigures(b, object{"granted": 12, "spent": 1, "expired": 5, "remaining": 6})
	s.Clock.Advance(24 * time.Hour)
	s.Want(s.VerifyBearer(key), 200, "")
	s.wantFigures(b, object{"granted": 19, "spent": 2, "expired": 11, "remaining": 6})
}

func TestHolds_ARefusalClaimsNoKey(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, _ := s.funded("owner", "acme")
	first := s.call("POST", b+"/holds", object{"amount": 100}, 201, "Idempotency-Key", "all")
	s.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if kind := cmd.CommandType(); kind == state.TypeClaimRequest || kind == state.TypeEndClaim {
			t.Errorf("got the command %T, want none for a key", cmd)
		}
		return false, nil
	})
	s.call("POST", b+"/holds", object{"amount": 1}, 429, "Idempotency-Key", "more")
	apitest.WantFields(t, s.call("POST", b+"/holds", object{"amount": 100}, 201, "Idempotency-Key", "all"), object{"id": first["id"]})
	s.wantFigures(b, object{"held": 100})
}
