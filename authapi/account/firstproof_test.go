package account_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

func TestFirstProof_ListsWhatOthersHave(t *testing.T) {
	t.Parallel()
	e := startMailer(t)
	p, second := e.Register(), e.Register()
	foreign := e.Team(second)
	e.Join(p, foreign, state.RoleAdmin)
	e.CreateKey(second.Token, foreign, "*")
	var want []string
	for _, org := range []string{p.Org, e.Team(p)} {
		e.Join(second, org, state.RoleAdmin)
		want = append(want, org+" "+second.Name)
		for range 210 { // more than a password change lists
			want = append(want, e.CreateKey(second.Token, org, "events:read")["id"].(string))
		}
		e.Want(e.Send("DELETE", apitest.PathOf(e.CreateKey(second.Token, org, "events:read")), second.Token, nil), 204, "")
	}
	slices.Sort(want)
	listed := func(code string) (got []string) {
		stays := useCode(e.API, p.Email, code, nextPassword).Object(t)["standing_access"].(object)
		apitest.WantFields(t, stays, object{"more": false})
		for _, m := range stays["members"].([]any) {
			got = append(got, fmt.Sprint(m.(object)["organization_id"], " ", m.(object)["username"]))
		}
		for _, k := range stays["api_keys"].([]any) {
			got = append(got, k.(object)["id"].(string))
		}
		slices.Sort(got)
		return got
	}
	if got := listed(e.forgot(p.Email)); !slices.Equal(got, want) {
		t.Errorf("the first reset lists %v, want %v", got, want)
	}
	if got := listed(resetCode(e.API, p)); got != nil {
		t.Errorf("a later reset lists %v, want nothing", got)
	}
}

func TestFirstProof_GivesNoSellerAway(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		role             string
		seller, verified bool
		mails            int
	}{
		{state.RoleOwner, true, false, 0},
		{state.RoleAdmin, true, false, 0},
		{state.RoleMember, true, false, 1},
		{state.RoleAdmin, false, false, 1},
		{state.RoleAdmin, true, true, 1},
	} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			t.Parallel()
			e := startMailer(t)
			p, team := e.Register(), e.Team(e.Register())
			e.Join(p, team, tt.role)
			e.Import(object{"type": "organization", "id": team, "seller": tt.seller})
			if tt.verified {
				if _, err := e.Server.Operator.SetVerifiedEmail(t.Context(), apitest.Operator, p.ID, p.Email); err != nil {
					t.Fatal(err)
				}
			}
			e.Want(e.Send("POST", forgotPath, "", object{"email": p.Email}), 202, "")
			e.wantMails(p.Email, tt.mails)
			if tt.mails == 0 {
				apitest.Eventually(t, "the audit log has the reason", func() bool {
					return strings.Contains(apitest.Encode(e.EveryEvent(map[string]string{"event": "mail.withheld"})), "unverified_seller_admin")
				})
			}
		})
	}
}
