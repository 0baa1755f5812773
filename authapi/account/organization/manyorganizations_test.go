package organization_test

import (
	"fmt"
	"testing"

	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

// own gives a user organizations of which it is the only member, as many as there could be before they had a bound.
func own(e *apitest.API, p apitest.Person, n int) {
	e.T.Helper()
	for i := range n {
		id := fmt.Sprintf("org_%s_%d", p.Name, i)
		e.Cluster.PutOrganization(state.Organization{ID: id, Name: id, CreatedAt: 1, CreatedBy: p.ID})
		e.Join(p, id, state.RoleOwner)
	}
}

func TestCreateOrganization_HasABound(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	own(e, p, 998) // and the personal one
	e.Want(e.Send("POST", "/api/v1/organizations", p.Token, object{"name": "the last one"}), 201, "")
	e.Want(e.Send("POST", "/api/v1/organizations", p.Token, object{"name": "one more"}), 409, "membership_limit")
	e.Want(e.Send("POST", "/api/v1/organizations", e.Register().Token, object{"name": "another's"}), 201, "")
}

// An account that has more organizations than there may be now can end all the same; and if it cannot, nothing of it has.
// The clock is a fake, because a starved machine cannot delete that many within the handler's timeout.
func TestDeleteMe_WithManyOrganizations(t *testing.T) {
	apitest.InBubble(t, deleteMeWithManyOrganizations)
}

func deleteMeWithManyOrganizations(t *testing.T) {
	e := apitest.StartAccounts(t, nil)
	p, other := e.Register(), e.Register()
	own(e, p, 1500)
	shared := "org_" + p.Name + "_7"
	e.Join(other, shared, state.RoleMember)
	end := func() apitest.Answer {
		return e.Send("DELETE", "/api/v1/auth/me", p.Token, object{"password": apitest.GoodPassword})
	}
	e.Want(end(), 409, "last_owner")
	if list, err := e.Cluster.MembershipsOf(p.ID); err != nil || len(list) != 1501 {
		t.Errorf("after a refusal %d memberships are left, %v, want all", len(list), err)
	}
	e.Join(other, shared, state.RoleOwner)
	e.Want(end(), 204, "")
	if list, err := e.Cluster.MembershipsOf(p.ID); err != nil || len(list) != 0 {
		t.Errorf("%d memberships are left, %v", len(list), err)
	}
	if org, err := e.Cluster.Organization("org_" + p.Name + "_1499"); err != nil || org.DeletedAt == 0 {
		t.Errorf("an organization without members: %+v, %v", org, err)
	}
	if org, err := e.Cluster.Organization(shared); err != nil || org.DeletedAt != 0 {
		t.Errorf("the organization of another owner: %+v, %v", org, err)
	}
}
