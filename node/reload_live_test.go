package node_test

import (
	"regexp"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/config/routes"
	"sluice/node/nodetest"
)

func TestReload_PromisesOnlyWhatTheNextStartChanges(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin))
	m := c.Members[0]
	text := "routes = []\n[limits.api_key]\nlimit = 7\n"
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(m)+"/settings", "", adminapi.SettingsPut{Text: &text, ExpectedVersion: new(uint64)}, nil, 200)
	next := m.Config
	next.Limits.APIKey.Limit, next.Limits.User.Limit = 8, 9
	next.Routes = []routes.Entry{{Name: "app", Path: "/app", Rules: []routes.Rule{{Methods: []string{"GET"}}}}}
	if err := m.Node.Reload(func() (config.Config, error) { return next, nil }); err != nil {
		t.Fatal(err)
	}
	got := regexp.MustCompile(`at the next start".* settings=(.*)`).FindStringSubmatch(c.Log())
	if got == nil || got[1] != "limits.user.limit" {
		t.Errorf("the log promises %q, want only limits.user.limit", got)
	}
}
