package node_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// On real quotas, no change of the billing day and no deletion gives an owner another unit. Exports and backups bring the owner back.
func TestOwners(t *testing.T) {
	t.Parallel()
	month := config.RuleConfig{Limit: 2, Window: tomlfile.Month, Algorithm: "fixed_window", AnchorDay: int64(time.Now().AddDate(0, 0, 14).Day())} // no period ends during the test
	c := nodetest.Start(t, 2, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Limits.Policies = []config.PolicyConfig{{Name: "month", By: []string{"owner"}, RuleConfig: month}}
	}))
	first, second := c.Members[0], c.Members[1]
	nodetest.WaitFor(t, "the level of owners", func() error {
		if level := min(first.Node.State().Level(), second.Node.State().Level()); level < state.OwnerLevel {
			return fmt.Errorf("level %d", level)
		}
		return nil
	})
	type object = map[string]any
	anna := nodetest.SignUp(t, first, "anna")
	org := nodetest.AdminURL(first) + "/organizations/" + anna.Org
	acme := org + "/owners/eu%2Facme"
	var key struct{ Key string }
	newKey := func() {
		nodetest.Exchange(t, "POST", nodetest.PublicURL(second)+"/api/v1/api-keys", anna.Token,
			object{"name": "k", "organization_id": anna.Org, "scopes": []string{"events:read"}, "owner": "eu/acme"}, &key, 201)
	}
	after := func(url string, body object, statuses ...int) {
		t.Helper()
		nodetest.Exchange(t, "POST", url, "", body, nil, 200)
		nodetest.Exchange(t, "GET", nodetest.AdminURL(second)+"/users/anna", "", nil, nil, 200) // waits for a slow node
		for _, status := range statuses {
			nodetest.Exchange(t, "GET", nodetest.PublicURL(second)+"/api/v1/auth/verify", key.Key, nil, nil, status)
		}
	}
	newKey()
	nodetest.Exchange(t, "POST", acme, "", object{"anchor_day": 2}, nil, 403)
	after(org+"/seller", object{"seller": true}, 200, 200, 429)
	today := time.Now().UTC().Day()
	for _, change := range []object{{"anchor_day": today}, {"time_zone": "Pacific/Kiritimati"}, {"anchor_day": nil, "time_zone": nil}, {"anchor_day": today}} {
		after(acme, change, 429)
	}
	after(acme+"/delete", object{}, 401)
	newKey()
	after(acme, object{"name": "Acme", "metadata": object{"a": "b"}}, 429)
	after(acme, object{"overrides": []object{{"policy": "month", "limit": 3}}}, 200, 429)
	after(acme, object{"enabled": false}, 403)

	_, _, want := nodetest.Send(t, "GET", acme, "", nil)
	_, _, export := nodetest.Send(t, "GET", nodetest.AdminURL(first)+"/export", "", nil)
	backup := nodetest.TakeBackup(t, first, "")
	wantBack := func(from string) {
		t.Helper()
		if _, _, got := nodetest.Send(t, "GET", acme, "", nil); !bytes.Equal(got, want) {
			t.Errorf("from the %s: %s, want %s", from, got, want)
		}
	}
	after(acme+"/delete", object{})
	after(org+"/seller", object{"seller": false})
	resp, err := nodetest.Operator.Post(nodetest.AdminURL(first)+"/import", "application/x-ndjson", bytes.NewReader(export))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	wantBack("export")
	after(acme+"/delete", object{})
	secrets, err := first.Node.State().ClusterSecrets()
	if err != nil {
		t.Fatal(err)
	}
	nodetest.SendBackup(t, first, "?replace="+secrets.ClusterID, backup, 200)
	wantBack("backup")
}
