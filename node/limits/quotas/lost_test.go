package quotas_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"sluice/authapi/billing/prepaid"
	"sluice/limiter/base/longtest"
	"sluice/limiter/quota"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/limits/quotas"
	"sluice/node/nodetest"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestPruner_BooksTheLossesOfIdleBalances(t *testing.T) {
	t.Parallel()
	const balances = quota.MaxLosses + 6
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Must(state.Horizon{Until: f.Now + 600_000})
	f.Register("a")
	var items []quota.Item
	for i := range balances {
		name := quota.BalanceName{Organization: "org_a", Policy: "credits", By: quota.ByOwner, Subject: fmt.Sprint(i)}
		f.ChangeBalance(quota.BalanceChange{Name: name, Create: true})
		f.ChangeBalance(quota.BalanceChange{Name: name, Grant: &quota.NewGrant{Reference: "pay", Amount: 100}})
		items = append(items, quota.Item{Quota: name.ID(), Need: 7})
	}
	for _, node := range []string{"node_a", "node_b"} {
		f.Must(state.SyncQuotas{Node: node, Sync: quota.Encode(quota.Sync{Number: 1, File: 1, At: f.Now, Items: items})})
	}
	for _, node := range []string{"node_a", "node_b"} { // both lose power
		f.Must(state.SyncQuotas{Node: node, Sync: quota.Encode(quota.Sync{Number: 2, File: 2})})
	}

	commands := 0
	p := quotas.Pruner{View: f.View,
		Propose: func(_ context.Context, _ [16]byte, c state.Command) (state.Result, error) {
			commands++
			return f.Must(c), nil
		}}
	for range 2 {
		commands = 0
		if err := p.BookLosses(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if commands != 0 {
		t.Errorf("a second call proposed %d commands, want none", commands)
	}
	if events, _ := f.Audit(state.AuditFilter{Event: "balance.in_doubt"}, "", 1000); len(events) != 2*balances {
		t.Errorf("got %d events, want %d", len(events), 2*balances)
	}
	book := fsmtest.Get[*quota.Book](t)(quota.Read[quota.Book](f.View, quota.BookKey()))
	if h := book.Lost[1]; h.Balances != balances || h.Prepaid != 7*balances {
		t.Errorf("got %+v, want 7 units of each of %d balances", h, balances)
	}
}

func TestBalances_ARemovalNamesTheLoss_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	type object = map[string]any
	s := &seller{t: t, keys: map[string]string{}, Cluster: nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Limits.Policies = []config.PolicyConfig{{Name: "credits", By: []string{"owner"}, RuleConfig: config.RuleConfig{Algorithm: "balance"}}}
	}))}
	s.ada = nodetest.SignUp(t, s.Members[0], "ada")
	nodetest.Exchange(t, "POST", nodetest.AdminURL(s.Members[0])+"/organizations/"+s.ada.Org+"/seller", "", object{"seller": true}, nil, 200)
	id := s.post(0, "/balances", object{"policy": "credits", "owner": "acme"}, 201)
	s.post(0, "/balances/"+id+"/grants", object{"amount": 100_000, "reference": "pay_1"}, 201)
	s.buy("acme", "/api/v1/auth/verify", 6, 200)

	leader := s.Leader()
	lost, asked := (leader+1)%3, s.Members[(leader+2)%3]
	lostID := s.Members[lost].Node.ID()
	s.Stop(lost)
	var removed adminapi.RemovedNode
	in := adminapi.RemoveNode{Node: lostID, Force: true}
	if err := nodetest.AdminPost(asked, adminapi.RemoveMember.Endpoint.Path(), in, &removed); err != nil {
		t.Fatal(err)
	}
	var b prepaid.Balance
	nodetest.Exchange(t, "GET", nodetest.AdminURL(asked)+"/balances/"+id, "", nil, &b, 200)
	want := fmt.Sprintf("lost %d prepaid units: %[1]d of %s.", b.InDoubt, id)
	if removed.Prepaid == nil || !strings.Contains(removed.Prepaid.Detail, want) {
		t.Errorf("the removal says %+v, want %q", removed.Prepaid, want)
	}
	status, err := nodetest.ClusterStatus(asked)
	if err != nil || len(status.LostAllowances) != 1 || !strings.Contains(status.LostAllowances[0].Detail, want) {
		t.Errorf("the status says %+v (%v), want %q", status.LostAllowances, err, want)
	}
}
