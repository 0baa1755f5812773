package quotas_test

import (
	"fmt"
	"testing"

	"sluice/authapi/billing/prepaid"
	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// figures returns a balance's statement as an operator reads it at a member.
func (s *seller) figures(member int, id string) string {
	s.t.Helper()
	var b prepaid.Balance
	nodetest.Exchange(s.t, "GET", nodetest.AdminURL(s.Members[member])+"/balances/"+id, "", nil, &b, 200)
	return fmt.Sprintf("%d = %d spent + %d held + %d in doubt + %d, %t", b.Granted, b.Spent, b.Held, b.InDoubt, b.Remaining, b.Complete)
}

func (s *seller) wantFigures(id, want string) {
	s.t.Helper()
	for member := range s.Members {
		if got := s.figures(member, id); got != want {
			s.t.Errorf("member %d states %s, want %s", member, got, want)
		}
	}
}

func (s *seller) post(member int, path string, body map[string]any, status int) (id string) {
	s.t.Helper()
	var made struct{ ID string }
	nodetest.Exchange(s.t, "POST", s.url(member, "/api/v1"+path), s.ada.Token, body, &made, status)
	return made.ID
}

func (s *seller) restore(backup []byte) {
	s.t.Helper()
	secrets, err := s.Members[0].Node.State().ClusterSecrets()
	if err != nil {
		s.t.Fatal(err)
	}
	nodetest.SendBackup(s.t, s.Members[0], "?replace="+secrets.ClusterID, backup, 200)
	s.WaitReady()
}

func TestBalances_OnThreeNodes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	type object = map[string]any
	const verify = "/api/v1/auth/verify"
	credits := func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Limits.Allowance, cfg.Limits.APIKey.Limit = 0.1, 1_000_000
		cfg.Limits.Policies = []config.PolicyConfig{{Name: "credits", By: []string{"owner"}, RuleConfig: config.RuleConfig{Algorithm: "balance"}, LowAt: 20}}
	}
	s := &seller{t: t, keys: map[string]string{}, Cluster: nodetest.Start(t, 3, nodetest.WithConfig(credits))}
	s.ada = nodetest.SignUp(t, s.Members[0], "ada")
	nodetest.Exchange(t, "POST", nodetest.AdminURL(s.Members[0])+"/organizations/"+s.ada.Org+"/seller", "", object{"seller": true}, nil, 200)
	s.buy("acme", verify, 3, 403)
	id := s.post(0, "/balances", object{"policy": "credits", "owner": "acme"}, 201)
	path, payment := "/balances/"+id, object{"amount": 1000, "reference": "pay_1"}
	s.post(1, path+"/grants", payment, 201)
	s.post(2, path+"/grants", payment, 200)
	s.wantFigures(id, "1000 = 0 spent + 0 held + 0 in doubt + 1000, true")
	s.buy("acme", verify, 30, 200)
	s.wantFigures(id, "1000 = 30 spent + 0 held + 0 in doubt + 970, true")

	settle := "/holds/" + s.post(0, path+"/holds", object{"amount": 800}, 201) + "/settle"
	s.wantFigures(id, "1000 = 30 spent + 800 held + 0 in doubt + 170, true")
	s.post(1, settle, object{"cost": 940}, 200)
	leader := s.Leader()
	s.Stop(leader)
	// With the long time-outs of tests, an election can outlast a request and the horizon.
	s.Leader()
	s.WaitReady()
	s.post((leader+1)%3, settle, object{"cost": 940}, 200)
	// The stopped member has served 10 requests, and may not have reported them yet.
	var partial prepaid.Balance
	nodetest.Exchange(t, "GET", nodetest.AdminURL(s.Members[(leader+1)%3])+path, "", nil, &partial, 200)
	if partial.Complete || partial.Spent < 960 || partial.Spent > 970 || partial.Spent+partial.Remaining != 1000 {
		t.Errorf("without one member the statement is %+v", partial)
	}
	s.Start(leader)
	s.WaitReady()

	backup := nodetest.TakeBackup(t, s.Members[0], "")
	s.buy("acme", verify, 30, 200)
	s.buy("acme", verify, 3, 403)
	var low struct{ Data []object }
	nodetest.Exchange(t, "GET", s.url(2, "/api/v1/audit-logs?event=balance.low"), s.ada.Token, nil, &low, 200)
	if len(low.Data) != 1 {
		t.Errorf("the notices are %v, want one", low.Data)
	}
	s.restore(backup) // a cluster keeps its own later spending
	s.wantFigures(id, "1000 = 1000 spent + 0 held + 0 in doubt + 0, true")

	s.Cluster = nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		credits(i, cfg)
		cfg.Secrets.PreviousKey = s.Members[0].Config.Secrets.Key
	}))
	s.restore(backup)
	nodetest.Exchange(t, "POST", nodetest.AdminURL(s.Members[1])+path+"/grants", "", payment, nil, 200)
	s.wantFigures(id, "1000 = 970 spent + 0 held + 0 in doubt + 30, true")
	s.buy("acme", verify, 30, 200)
	s.buy("acme", verify, 3, 403)
}

// A single node has no peer that confirms its clock.
func TestHold_ExpiresOnANodeThatHasJustStarted_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	type object = map[string]any
	s := &seller{t: t, Cluster: nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Limits.Policies = []config.PolicyConfig{{Name: "credits", By: []string{"owner"}, RuleConfig: config.RuleConfig{Algorithm: "balance"}}}
	}))}
	s.ada = nodetest.SignUp(t, s.Members[0], "ada")
	nodetest.Exchange(t, "POST", nodetest.AdminURL(s.Members[0])+"/organizations/"+s.ada.Org+"/seller", "", object{"seller": true}, nil, 200)
	id := s.post(0, "/balances", object{"policy": "credits", "owner": "acme"}, 201)
	s.post(0, "/balances/"+id+"/grants", object{"amount": 1000, "reference": "pay_1"}, 201)
	s.post(0, "/balances/"+id+"/holds", object{"amount": 800, "ttl_seconds": 1, "on_expiry": "charge"}, 201)
	s.post(0, "/balances/"+id+"/holds", object{"amount": 50, "ttl_seconds": 600}, 201)
	nodetest.WaitFor(t, "the first hold to expire", func() error {
		if got := s.figures(0, id); got != "1000 = 800 spent + 50 held + 0 in doubt + 150, true" {
			return fmt.Errorf("the node states %s", got)
		}
		return nil
	})
}
