package rules_test

import (
	"fmt"
	"slices"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

var byOperator = state.Actor{Operator: true}

func sellerFixture(t *testing.T) *fsmtest.Fixture {
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Must(state.RaiseLevel{Level: state.OwnerLevel})
	f.CreateOrg("org_shop", "ada")
	f.Must(state.SetOrgTerms{OrganizationID: "org_shop", Seller: new(true)})
	return f
}

func shopKey(id, owner string) state.APIKey {
	key := fsmtest.NewKey(id, "org_shop", 1, "*")
	key.Owner, key.CreatedBy = owner, ""
	return key
}

// importShopKeys gives each of the owners a key.
func importShopKeys(f *fsmtest.Fixture, owners []string) {
	var rows []state.ImportRow
	for i, owner := range owners {
		rows = append(rows, state.ImportRow{Key: new(shopKey(fmt.Sprintf("key_%04d", i), owner))})
	}
	for some := range slices.Chunk(rows, 200) {
		f.Must(state.ImportAccounts{Rows: some})
	}
}

// The proposer may have been behind.
func TestUpdateOwner_ChecksAgain(t *testing.T) {
	t.Parallel()
	f := sellerFixture(t)
	test := shopKey("key_test", "")
	test.Environment = state.EnvTest
	for _, key := range []state.APIKey{test, shopKey("key_acme", "acme")} {
		f.Must(state.CreateKey{Key: key, Actor: byOperator})
		f.Refused(state.CodeForbidden, state.UpdateOwner{OrganizationID: "org_shop", Owner: "acme", Actor: fsmtest.KeyActor(key.ID)})
		f.Refused(state.CodeForbidden, state.DeleteOwner{OrganizationID: "org_shop", Owner: "acme", Actor: fsmtest.KeyActor(key.ID)})
	}
	f.Refused(state.CodeNotASeller, state.UpdateOwner{OrganizationID: "org_ada", Owner: "acme", Actor: byOperator, Plan: new("pro")})
	change, epoch := state.UpdateOwner{OrganizationID: "org_shop", Owner: "acme", Actor: byOperator, Enabled: new(false), Billing: new("f ")}, f.View.Epoch()
	f.Must(change)
	f.Refused(state.CodeConflict, change)
	f.Refused(state.CodeForbidden, state.CreateKey{Key: shopKey("key_new", "acme"), Actor: fsmtest.KeyActor("key_acme")})
	if !f.View.Changed(state.OnOwner("org_shop", "acme"), epoch) || f.View.Changed(state.OnOwner("org_shop", "other"), epoch) ||
		f.View.Changed(state.OnRecord("org_shop"), epoch) {
		t.Error("the change must drop the keys of this owner from caches, and no others")
	}
	g := fsmtest.Fresh(t)
	if err := g.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
		t.Fatal(err)
	}
	if auth := keyAuth(g, "key_acme"); !auth.Owner.Disabled || !auth.Organization.Seller {
		t.Errorf("after a snapshot: %+v", auth)
	}
}

func TestDeleteOwner_ManyKeys(t *testing.T) {
	t.Parallel()
	f := sellerFixture(t)
	importShopKeys(f, append(slices.Repeat([]string{"acme"}, 1100), "acme2"))
	f.Must(state.UpdateOwner{OrganizationID: "org_shop", Owner: "acme", Actor: byOperator, Billing: new("f ")})
	result := f.Must(state.DeleteOwner{OrganizationID: "org_shop", Owner: "acme", Actor: byOperator, KeepUntil: f.Now + 1000})
	if result.Outcome != state.OutcomeMore || !keyAuth(f, "key_1099").Owner.Revoking {
		t.Fatalf("after the first entry: %+v", result)
	}
	f.Refused(state.CodeConflict, state.CreateKey{Key: shopKey("key_new", "acme"), Actor: byOperator})
	f.Refused(state.CodeConflict, state.UpdateKey{KeyID: "key_1099", Owner: new("other"), Actor: byOperator})
	f.Refused(state.CodeConflict, state.UpdateOwner{OrganizationID: "org_shop", Owner: "acme", Actor: byOperator})
	f.Must(state.DeleteOwner{OrganizationID: "org_shop", Owner: "acme", Continue: true})
	f.Must(state.Prune{})
	if last := keyAuth(f, "key_1099"); last.Key.RevokedAt == 0 || last.Owner.Revoking || last.Owner.Billing == "" || keyAuth(f, "key_1100").Key.RevokedAt != 0 {
		t.Errorf("at the end: %+v of %+v", last.Key, last.Owner)
	}
	f.Now += 1000
	f.Must(state.Prune{})
	if last := keyAuth(f, "key_1099"); last.Owner != nil || last.Organization.Owners != 0 {
		t.Errorf("after the retention: %+v in %+v", last.Owner, last.Organization)
	}
}

// The list merges records and keys over several steps. The records go with their organization.
func TestOwners_ListAndDeletedOrganization(t *testing.T) {
	t.Parallel()
	f := sellerFixture(t)
	var want, keyed, got []string
	var rows []state.UpdateOwner
	for i := range 2400 {
		want = append(want, fmt.Sprintf("cus_%04d", i))
		if i < 1100 || i%3 == 0 {
			rows = append(rows, state.UpdateOwner{OrganizationID: "org_shop", Owner: want[i], Actor: byOperator})
		}
		if i >= 1100 || i%7 == 0 {
			keyed = append(keyed, want[i])
		}
	}
	importShopKeys(f, keyed)
	for some := range slices.Chunk(rows, 500) {
		f.Must(state.ImportOwners{Rows: some})
	}
	for after, more := "", true; more && len(got) <= len(want); more = after != "" {
		page, next, err := f.View.Owners("org_shop", after, 2100, 3000, func(*state.Owner) bool { return true })
		if after = next; err != nil {
			t.Fatal(err)
		}
		for i := range page {
			got = append(got, page[i].ID)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("%d owners are listed, want %d in order", len(got), len(want))
	}
	f.Must(state.DeleteOrg{OrganizationID: "org_shop", Actor: fsmtest.Owner("ada"), At: f.Now})
	for range 4 {
		f.Must(state.Prune{})
	}
	if o := fsmtest.Get[*state.Owner](t)(f.View.Owner("org_shop", rows[len(rows)-1].Owner)); o != nil || f.Must(state.Prune{}).Count != 0 {
		t.Errorf("work is left: %+v", o)
	}
}

// Two nodes may both find that the default organization is missing.
func TestCreateDefaultOrg_RepetitionChangesNothing(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Must(state.CreateDefaultOrg{At: 1})
	f.Must(state.CreateKey{Key: fsmtest.NewKey("key_1", state.DefaultOrgID, 1, "*"), Actor: byOperator})
	f.Must(state.CreateDefaultOrg{At: 2})
	want := state.Organization{ID: state.DefaultOrgID, Name: "default", CreatedAt: 1, Keys: 1, Seller: true}
	if got, err := f.View.Organization(state.DefaultOrgID); err != nil || got == nil || *got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
