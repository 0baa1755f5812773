package rules_test

import (
	"slices"
	"testing"

	"sluice/limiter/quota"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestChangeBalance_WhoMay(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 5})
	f.Register("a")
	f.Register("b")
	f.CreateKey("key_a", "a", fsmtest.KeyActor("").Scopes...)
	f.CreateKey("key_b", "b")
	create := func(actor state.Actor, by, subject string) state.Command {
		name := quota.BalanceName{Organization: "org_a", Policy: "credits", By: by, Subject: subject}
		return state.ChangeBalance{Actor: actor, Change: quota.Encode(quota.BalanceChange{Name: name, Create: true})}
	}
	f.Must(create(fsmtest.Owner("a"), quota.ByCheck, "job"))
	f.Refused(state.CodeForbidden, create(fsmtest.Owner("a"), quota.ByOwner, "customer"))
	f.Must(state.SetOrgTerms{OrganizationID: "org_a", Seller: new(true)})
	f.Must(create(fsmtest.KeyActor("key_a"), quota.ByOwner, "customer"))
	f.Must(create(fsmtest.Owner("a"), quota.ByKey, "key_a"))
	f.Refused(state.CodeForbidden, create(fsmtest.KeyActor("key_a"), quota.ByKey, "key_a"))
	f.Refused(state.CodeForbidden, create(fsmtest.Owner("b"), quota.ByCheck, "job"))
	f.Refused(state.CodeForbidden, create(fsmtest.Owner("a"), quota.ByOrganization, ""))
	f.Refused(state.CodeNotFound, create(fsmtest.Owner("a"), quota.ByKey, "key_b"))
	f.Must(create(state.Actor{Operator: true}, quota.ByOrganization, ""))

	for org, want := range map[string]int{"org_a": 4, "org_b": 0, "": 4} {
		got := 0
		if err := quota.EachBalance(f.View, org, quota.ID{}, func(quota.BalanceName) bool { got++; return true }); err != nil || got != want {
			t.Errorf("%q has %d balances, want %d: %v", org, got, want, err)
		}
	}
}

func TestBalance_IsLowOnceForEachFall(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 5})
	f.Register("a")
	name := quota.BalanceName{Organization: "org_a", Policy: "credits", By: quota.ByOwner, Subject: "customer"}
	f.ChangeBalance(quota.BalanceChange{Name: name, Create: true, LowAt: new(int64(10))})
	for i, step := range []struct{ grant, cost, events int64 }{{100, 89, 0}, {0, 1, 1}, {0, 5, 1}, {50, 50, 2}} {
		if step.grant > 0 {
			f.ChangeBalance(quota.BalanceChange{Name: name, Grant: &quota.NewGrant{Reference: "abcd"[i:], Amount: step.grant}})
		}
		f.Must(state.ChangeHold{Change: quota.Encode(quota.HoldChange{ID: f.OpenHold(name, 1), Organization: "org_a", Cost: step.cost})})
		if events, _ := f.Audit(state.AuditFilter{OrganizationID: "org_a", Event: "balance.low"}, "", 10); int64(len(events)) != step.events {
			t.Errorf("step %d: %+v", i, events)
		}
	}
	entries := fsmtest.Get[[]quota.Entry](t)(f.Quota(name.ID()).Balance.Entries(f.View, 0, 2))
	entries = append(entries, fsmtest.Get[[]quota.Entry](t)(f.Quota(name.ID()).Balance.Entries(f.View, entries[1].Number, 2))...)
	if !slices.EqualFunc(entries, []string{"used_up", "granted", "granted"}, func(e quota.Entry, kind string) bool { return e.Kind == kind }) {
		t.Errorf("entries: %+v", entries)
	}
}
