package quotas_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// One node serves alone, restarts, and serves on into the next month. The other two return before it does.
func TestPeriods_ServedWithoutALeader_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const verify = "/api/v1/auth/verify"
	midnight := time.Date(time.Now().Year()+1, time.April, 1, 0, 0, 0, 0, time.UTC)
	clocks, withClocks := nodetest.Clocks(3)
	setClocks := func(to time.Time) {
		ahead := time.Until(to)
		for _, c := range clocks {
			c.Set(ahead)
		}
	}
	setClocks(midnight.Add(-5 * time.Minute))
	s := &seller{t: t, keys: map[string]string{}, Cluster: nodetest.Start(t, 3, withClocks, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		nodetest.Admin(i, cfg)
		month := config.RuleConfig{Limit: 30, Window: tomlfile.Month, Algorithm: "fixed_window"}
		cfg.Limits.Policies = []config.PolicyConfig{{Name: "month", By: []string{"owner"}, RuleConfig: month}}
		cfg.OnFailure, cfg.Limits.APIKey.Limit = "serve", 1_000_000
		cfg.ApplyOnFailure()
	}))}
	s.ada = nodetest.SignUp(t, s.Members[0], "ada")
	if err := nodetest.AdminPost(s.Members[0], "/v1/organizations/"+s.ada.Org+"/seller", map[string]bool{"seller": true}, new(any)); err != nil {
		t.Fatal(err)
	}
	buy := func(member int, owner string, n, status int) {
		t.Helper()
		s.buy(owner, verify, 0, 0) // makes the key
		for range n {
			nodetest.Exchange(t, "GET", s.url(member, verify), s.keys[owner], nil, nil, status)
		}
	}
	startAlone := func() {
		t.Helper()
		s.Start(0)
		nodetest.WaitFor(t, "a node that serves alone", func() error {
			if status, _, body := nodetest.Send(t, "GET", s.url(0, "/readyz?noleader"), "", nil); status != 200 {
				return fmt.Errorf("got %s", body)
			}
			return nil
		})
	}
	buy(0, "bolt", 0, 200)
	buy(1, "acme", 6, 200)
	s.wantPeriods("acme 03-01T00 04-01T00 6+0 false")
	s.Stop(1)
	s.Stop(2)

	buy(0, "acme", 3, 200)
	s.Stop(0)
	startAlone()
	buy(0, "acme", 5, 200)
	buy(0, "acme", 1, 503)
	buy(0, "bolt", 10, 200)
	buy(0, "bolt", 1, 503)
	s.Stop(0)
	setClocks(midnight.Add(5 * time.Minute))
	startAlone()
	buy(0, "bolt", 2, 200)
	s.Stop(0)

	periodsHave := func(want, unwanted string) {
		t.Helper()
		nodetest.WaitFor(t, "the periods have "+want, func() error {
			_, _, body := nodetest.Send(t, "GET", s.url(2, "…/usage/periods"), s.ada.Token, nil)
			if !strings.Contains(string(body), want) || strings.Contains(string(body), unwanted) {
				return fmt.Errorf("got %s", body)
			}
			return nil
		})
	}
	s.Start(1)
	s.Start(2)
	s.Leader()
	s.WaitReady()
	buy(1, "acme", 1, 200)
	periodsHave(`"spent":1,`, `"closed":true`)
	s.Start(0)
	periodsHave(`"closed":true`, "node_unreachable")
	s.wantPeriods("acme 03-01T00 04-01T00 14+0 true", "acme 04-01T00 05-01T00 1+0 false",
		"bolt 03-01T00 04-01T00 10+0 true", "bolt 04-01T00 05-01T00 2+0 false")
}
