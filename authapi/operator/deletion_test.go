package operator_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

var olga = operator.Operator{Name: "olga"}

func mustDeleteUser(e *apitest.API, id string) {
	e.T.Helper()
	if _, err := e.Server.Operator.DeleteUser(e.T.Context(), olga, id, ""); err != nil {
		e.T.Fatal(err)
	}
}

func TestDeleteUser_EndsOnlyThePersonsAccess(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	leaver, boss := e.Register(), e.Register()
	company := e.Team(boss)
	e.Join(leaver, company, state.RoleOwner)
	e.Join(boss, leaver.Org, state.RoleAdmin)
	e.Cluster.PutIdentity(state.Identity{Provider: "google", Subject: "1", UserID: leaver.ID})
	personal, alone := e.KeyWith(leaver.Token, leaver.Org, nil), e.KeyWith(leaver.Token, e.Team(leaver), nil)
	companys := e.KeyWith(leaver.Token, company, nil)
	e.WantKeys("before", 200, personal, alone, companys)
	was, err := e.Server.Operator.FindUser(leaver.ID)
	if err != nil {
		t.Fatal(err)
	}

	mustDeleteUser(e, leaver.ID)
	e.WantKeys("the user's own", 401, personal, alone)
	e.WantKeys("the company's", 200, companys)
	if token, refresh := e.Send("GET", "/api/v1/auth/me", leaver.Token, nil), e.Refresh(leaver.Refresh); token.Status != 401 || refresh.Status != 401 {
		t.Errorf("the token gets %d and the refresh token %d, want 401", token.Status, refresh.Status)
	}
	if identity, err := e.Cluster.Identity("google", "1"); identity != nil || err != nil {
		t.Errorf("the identity is %+v, %v; want none", identity, err)
	}
	body := apitest.Object{"username": was.Username, "email": was.Email, "password": apitest.GoodPassword}
	e.Want(e.Send("POST", "/api/v1/auth/register", "", body), 409, "username_taken")
	body["username"] = "successor"
	e.Want(e.Send("POST", "/api/v1/auth/register", "", body), 201, "")
	for event, want := range map[string]int{"user.deleted": 1, "member.removed": 1, "organization.deleted": 2} {
		if got := len(e.EveryEvent(map[string]string{"event": event, "actor": "olga"}).Data); got != want {
			t.Errorf("%d events %s name the operator, want %d", got, event, want)
		}
	}
}

func TestDeleteUser_RevivesNoDisabledKey(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	thief, victim := e.Register(), e.Register()
	e.Join(thief, victim.Org, state.RoleAdmin)
	key := e.KeyWith(thief.Token, victim.Org, nil)
	if _, err := e.Server.Operator.SetUserDisabled(t.Context(), olga, thief.ID, true, ""); err != nil {
		t.Fatal(err)
	}
	mustDeleteUser(e, thief.ID)
	e.WantKeys("after the deletion", 401, key)
	if _, err := e.Server.Operator.SetUserDisabled(t.Context(), olga, thief.ID, false, ""); err != nil {
		t.Fatal(err)
	}
	e.WantKeys("after enabling", 200, key)
}

func TestDeleteUser_RefusalChangesNothing(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	e.Team(p)
	team := e.Team(p)
	refused := func(want string) {
		t.Helper()
		before := e.Cluster.Changes()
		_, err := e.Server.Operator.DeleteUser(t.Context(), olga, p.ID, "")
		if problem, _ := web.ProblemOf(err); problem.Status != 409 || !strings.Contains(problem.Detail, want) {
			t.Errorf("got %v, want a 409 with %q", err, want)
		}
		if got := e.Cluster.Changes() - before; got != 0 {
			t.Errorf("%d changes, want none", got)
		}
	}
	if _, err := e.Server.Operator.SetSeller(t.Context(), olga, team, true, ""); err != nil {
		t.Fatal(err)
	}
	refused("sluice org set-seller " + team)
	e.Join(e.Register(), team, state.RoleAdmin)
	refused("sluice org transfer " + team)
}

func TestDeleteUser_WithAThousandOrganizations(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	for i := range 999 {
		id := fmt.Sprint("org_", i)
		e.Cluster.PutOrganization(state.Organization{ID: id, Name: "many", CreatedBy: p.ID})
		e.Join(p, id, state.RoleOwner)
	}
	mustDeleteUser(e, p.ID)
	if left, err := e.Server.Operator.ListOrganizations(url.Values{"search": {"many"}}.Get); len(left.Data) > 0 || err != nil {
		t.Errorf("%d organizations are left, %v; want none", len(left.Data), err)
	}
}

// storeLargeKeys stores about 40 KiB for each key: its metadata and its answer. It revokes every second key.
func storeLargeKeys(e *apitest.API, p apitest.Person, org string, n int) {
	metadata := apitest.Object{}
	for i := range 40 {
		metadata[fmt.Sprint("m", i)] = strings.Repeat("x", 500)
	}
	for i := range n {
		body := apitest.Object{"name": "large", "organization_id": org, "metadata": metadata}
		made := e.Send("POST", apitest.KeyListPath, p.Token, body, "Idempotency-Key", fmt.Sprint(org, i))
		e.Want(made, 201, "")
		if i%2 == 1 {
			e.Want(e.Send("DELETE", apitest.PathOf(made.Object(e.T)), p.Token, nil), 204, "")
		}
	}
}

func TestDeleteUser_FreesTheLargestAccount(t *testing.T) {
	t.Parallel()
	for _, hides := range []string{"an organization", "the account"} {
		t.Run("the stranger has deleted "+hides, func(t *testing.T) { checkLargestIsFreed(t, hides == "the account") })
	}
}

func checkLargestIsFreed(t *testing.T, deletesAccount bool) {
	e := apitest.StartAccounts(t, nil)
	largest := func() []operator.Organization {
		page, err := e.Server.Operator.ListOrganizations(url.Values{"largest": {"true"}}.Get)
		if err != nil || len(page.Data) == 0 {
			t.Fatalf("got %+v, %v; want a list", page, err)
		}
		return page.Data
	}
	honest := e.Register()
	storeLargeKeys(e, honest, honest.Org, 6) // the largest organization, but not the largest account
	before, honests := e.Cluster.Size(record.Request, record.RequestAge), *largest()[0].Storage

	stranger := e.Register()
	teams := []string{e.Team(stranger), e.Team(stranger), e.Team(stranger)}
	for _, team := range teams {
		storeLargeKeys(e, stranger, team, 3)
	}
	e.Want(e.Send("DELETE", "/api/v1/organizations/"+teams[0], stranger.Token, nil), 204, "")
	if deletesAccount {
		e.Want(e.Send("DELETE", "/api/v1/auth/me", stranger.Token, apitest.Object{"password": apitest.GoodPassword}), 204, "")
	}
	if first := largest()[0].Storage; first.AccountID != stranger.ID || first.AccountBytes < 350<<10 {
		t.Fatalf("the list begins with %+v, want %s with at least 350 KiB", first, stranger.ID)
	}

	mustDeleteUser(e, stranger.ID)
	if err := e.Server.Operator.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	if list := largest(); len(list) != 1 || *list[0].Storage != honests {
		t.Errorf("%d organizations take room, first %+v; want only %+v", len(list), list[0].Storage, honests)
	}
	if left := e.Cluster.Size(record.Request, record.RequestAge) - before; left > 4<<10+9*400 {
		t.Errorf("the account has left %d bytes in the store, want at most 4 KiB, and 400 bytes for the hash of each of its 9 keys", left)
	}
}

func TestDeleteUser_NamesTheOrganizationsThatStay(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	stranger, victim := e.Register(), e.Register()
	e.Join(victim, stranger.Org, state.RoleViewer)
	key := apitest.SecretOf(e.CreateKey(stranger.Token, stranger.Org, "organizations:manage"))
	made := e.Send("POST", "/api/v1/organizations", key, apitest.Object{"name": "unwanted", "owner_id": victim.ID})
	e.Want(made, 201, "")
	deleted, err := e.Server.Operator.DeleteUser(t.Context(), olga, stranger.ID, "")
	if want := made.Object(t)["id"]; err != nil || strings.Join(deleted.Remaining, " ") != want {
		t.Errorf("got %q and %v, want %s", deleted.Remaining, err, want)
	}
}
