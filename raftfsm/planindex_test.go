package raftfsm_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestPlannedOrganizations(t *testing.T) { // not in parallel: it counts allocations
	dir := t.TempDir()
	f := fsmtest.Open(t, dir)
	f.Register("ada")
	f.Register("bob")
	const many = 500
	for i := range many {
		f.CreateOrg(fmt.Sprintf("org_%03d", i), "ada")
	}
	want := func(what string, plans ...string) {
		t.Helper()
		var got []string
		for _, o := range fsmtest.Get[[]state.Organization](t)(f.View.PlannedOrganizations("usr_ada")) {
			got = append(got, o.ID+" "+o.Plan)
		}
		if !slices.Equal(got, plans) {
			t.Errorf("%s: %q, want %q", what, got, plans)
		}
	}
	plan := func(org, plan string) { f.Must(state.SetPlan{OrganizationID: org, Plan: plan, At: f.Now}) }
	want("at first")
	plan("org_007", "gold")
	plan("org_bob", "gold")
	plan("org_100", "silver")
	want("with plans", "org_007 gold", "org_100 silver")
	plan("org_100", "")
	f.Must(state.DeleteOrg{OrganizationID: "org_007", Actor: fsmtest.Owner("ada"), At: f.Now})
	want("without them")
	plan("org_ada", "gold")
	want("the own one", "org_ada gold")
	if err := f.FSM.Close(); err != nil {
		t.Fatal(err)
	}
	seq := f.Seq
	f = fsmtest.Open(t, dir)
	f.Seq = seq // or the next entry would be a repetition
	want("after a start", "org_ada gold")
	plan("org_003", "gold")
	want("after a start and a change", "org_003 gold", "org_ada gold")
	// Organizations without a plan are not read.
	look := func() float64 {
		return testing.AllocsPerRun(1, func() { fsmtest.Get[[]state.Organization](t)(f.View.PlannedOrganizations("usr_ada")) })
	}
	longtest.WaitFor(t, 10*time.Second, "the index is used", func() error {
		if allocations := look(); allocations > 2*many {
			return fmt.Errorf("%v allocations for %d organizations", allocations, many)
		}
		return nil
	})
}
