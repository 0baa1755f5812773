package operator_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

func setSeller(e *apitest.API, org string, seller bool) {
	e.T.Helper()
	if _, err := e.Server.Operator.SetSeller(e.T.Context(), apitest.Operator, org, seller, ""); err != nil {
		e.T.Fatal(err)
	}
}

func disable(e *apitest.API, p apitest.Person, keepSellerKeys bool) operator.User {
	e.T.Helper()
	user, err := e.Server.Operator.DisableUser(e.T.Context(), apitest.Operator, p.ID, &keepSellerKeys, "")
	if err != nil {
		e.T.Fatal(err)
	}
	return user
}

// Each step checks the keys, so the next one meets cached credentials.
func TestDisableUser_KeysFollowTheChoiceAndTheSellerAtOnce(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	boss, p := e.Register(), e.Register()
	shop := e.Team(boss)
	e.Join(p, shop, state.RoleAdmin)
	backend := e.CreateKey(p.Token, shop, "api-keys:manage", "events:read")
	child := e.CreateKey(apitest.SecretOf(backend), shop, "events:read")
	personal := e.CreateKey(p.Token, p.Org, "events:read")
	status := map[bool]int{true: 200, false: 401}
	random := rand.New(rand.NewPCG(1, 2))
	var disabled, keep, seller bool
	for range 40 {
		switch random.IntN(4) {
		case 0:
			seller = !seller
			setSeller(e, shop, seller)
		case 1:
			disabled, keep = false, false
			if _, err := e.Server.Operator.SetUserDisabled(t.Context(), apitest.Operator, p.ID, false, ""); err != nil {
				t.Fatal(err)
			}
		default:
			disabled, keep = true, random.IntN(3) > 0
			disable(e, p, keep)
		}
		works := !disabled || (keep && seller)
		e.WantKeys("the shop's keys", status[works], backend, child)
		e.WantKeys("the personal key", status[!disabled], personal)
		apitest.WantFields(t, e.Send("GET", apitest.PathOf(child), boss.Token, nil).Object(t), object{"enabled": works})
		if user, err := e.Server.Operator.FindUser(p.ID); err != nil || user.KeepSellerKeys != keep {
			t.Fatalf("got %+v, %v; want keep_seller_keys %v", user, err, keep)
		}
	}
}

func TestDisableUser_ListsTheSecretsThatTheUserHasSeen(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	boss, p := e.Register(), e.Register()
	shop := e.Team(boss)
	e.Join(p, shop, state.RoleAdmin)
	setSeller(e, shop, true)
	rotate := func(by apitest.Person, key object) {
		e.Want(e.Send("POST", apitest.PathOf(key)+"/rotate", by.Token, object{"grace_period_seconds": 0}), 200, "")
	}
	created, replaced := e.CreateKey(p.Token, shop, "api-keys:manage", "events:read"), e.CreateKey(p.Token, shop, "events:read")
	e.CreateKey(apitest.SecretOf(created), shop, "events:read")
	rotated := e.CreateKey(boss.Token, shop, "events:read")
	rotate(boss, replaced)
	rotate(p, rotated)
	for _, step := range []struct {
		keep bool
		want []object
	}{{true, []object{created, rotated}}, {false, []object{rotated}}} {
		var got, want []string
		if seen := disable(e, p, step.keep).SeenKeys; seen != nil {
			for _, k := range seen.APIKeys {
				got = append(got, k.ID)
			}
		}
		for _, k := range step.want {
			want = append(want, k["id"].(string))
		}
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("keep_seller_keys %v: got %v, want %v", step.keep, got, want)
		}
	}
}

func TestImport_KeepsTheChoiceAboutSellerKeys(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	left := object{"disabled_at": "2020-01-01T00:00:00Z", "keep_seller_keys": true}
	grace, linus := userLine("grace", "grace@example.com"), userLine("linus", "linus@example.com")
	wantRefused(t, e.Import(with(grace, object{"keep_seller_keys": true})), "invalid_line", "keep_seller_keys")
	e.Import(with(grace, left), linus)
	e.Import(with(grace, object{"disabled_at": left["disabled_at"]}), with(linus, left))
	wantRefused(t, e.Import(with(with(grace, left), object{"keep_seller_keys": false})), "differs", "keep_seller_keys")

	var export bytes.Buffer
	if err := operator.WriteExport(&export, clusterExport{c: e.Cluster}); err != nil {
		t.Fatal(err)
	}
	other := apitest.StartAccounts(t, nil)
	if report, err := other.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), &export, 1, false); err != nil || report.Failed != 0 {
		t.Fatalf("the import of an export: %+v, %v", report, err)
	}
	for _, name := range []string{"grace", "linus"} {
		if user, err := other.Server.Operator.FindUser(name); err != nil || !user.KeepSellerKeys {
			t.Errorf("got %+v, %v; want keep_seller_keys", user, err)
		}
	}
}
