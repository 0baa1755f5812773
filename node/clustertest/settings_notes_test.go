package clustertest_test

import (
	"net/http"
	"strings"
	"testing"

	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// Checking and applying settings refuse the same documents, and warn of the same consequences.
func TestSettings_RefusalsAndNotes(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin))
	m := c.Members[0]
	version := put(t, m, 0, "[plans.pro]\nlimit = 600\n[plans.unused]\nlimit = 1\n").Version
	for name, plan := range map[string]string{"anna": "pro", "ben": "pro", "cleo": ""} {
		user := nodetest.Register(name)
		user.Organization.Plan = plan
		if _, err := m.Node.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), user); err != nil {
			t.Fatal(err)
		}
	}
	for _, test := range []struct{ text, refusal, note, removes string }{
		{text: "[plans.pro]\nwindow = \"1m\"\n", refusal: "plans.pro.limit: is missing"},
		{text: "", refusal: "sluice settings rollback 0"},
		{text: "\ufeff# nothing\n\n", refusal: "sluice settings rollback 0"},
		{text: "[plans.pro]\nlimit = 0\n", note: "plans.pro has a limit of 0", removes: "the plan unused"},
		{text: "[plans.pro]\nlimit = 0 # still\n", note: "plans.pro has a limit of 0"},
		{text: "[limits.user]\nlimit = 5\n", note: "plans.pro is removed: 2 organizations lose their plan", removes: "the live section plans; the plan pro"},
		{text: "auth.registration = 'closed'\n[[routes]]\nhost = \"a.example\"\npath = \"/\"\nrules = [{ methods = [\"GET\"] }]\n" +
			"[[routes]]\nhost = \"b.example\"\npath = \"/\"\nrules = [{ methods = [\"GET\"], anonymous = true }]\n",
			note: "These hosts have unequal routes", removes: "the live section limits.user"},
	} {
		var checked, applied adminapi.SettingsApplied
		for _, p := range []web.AdminProblem{
			settingsCall(t, m, http.MethodPost, "/v1/settings/check", adminapi.SettingsCheck{Text: &test.text}, &checked),
			settingsCall(t, m, http.MethodPut, "/v1/settings", adminapi.SettingsPut{Text: &test.text, ExpectedVersion: &version, Prune: true}, &applied),
		} {
			if (p.Code != "") != (test.refusal != "") || !strings.Contains(p.Detail, test.refusal) {
				t.Fatalf("%q: got the refusal %q, want %q", test.text, p.Detail, test.refusal)
			}
		}
		if test.refusal != "" {
			continue
		}
		version = applied.Version
		want := []string{test.note}
		if test.removes != "" {
			want = append(want, "This removes "+test.removes+".")
		}
		wantNotes(t, warnings(&checked), want...)
		wantNotes(t, warnings(&applied), want...)
	}
	if p := nodetest.AdminCall(t, m, "/v1/settings/rollback", adminapi.SettingsRollback{Version: new(uint64), ExpectedVersion: &version}, new(any)); p.Code != "" {
		t.Errorf("rollback to version 0: %s", p.Error())
	}
}

func TestSettings_CountOwnersWhoLoseAPlan(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin)).Members[0]
	put(t, m, 0, "[plans.pro]\nlimit = 600\n[plans.free]\nlimit = 1\n")
	user := nodetest.Register("anna")
	org := user.Organization.ID
	for _, cmd := range []state.Command{user, state.SetOrgTerms{OrganizationID: org, Seller: new(true)}} {
		if _, err := m.Node.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), cmd); err != nil {
			t.Fatal(err)
		}
	}
	for owner, plan := range map[string]string{"a": "pro", "b": "pro", "c": "free"} {
		p := settingsCall(t, m, http.MethodPost, "/v1/organizations/"+org+"/owners/"+owner, map[string]string{"plan": plan}, new(any))
		if p.Code != "" {
			t.Fatal(p.Detail)
		}
	}
	var plan adminapi.SettingsApplied
	settingsCall(t, m, http.MethodPost, "/v1/settings/check", adminapi.SettingsCheck{Text: new("[plans.free]\nlimit = 1\n")}, &plan)
	wantNotes(t, warnings(&plan), "plans.pro is removed: 2 owners lose their plan", "This removes the plan pro.")
}
