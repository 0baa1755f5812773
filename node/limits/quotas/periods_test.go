package quotas_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi/billing/period"
	"sluice/authapi/billing/usage"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/limiter/base/longtest"
	"sluice/limiter/quota"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/config/routes"
	"sluice/node/limits/quotas"
	"sluice/node/nodetest"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

func TestPruner_DeletesTheIndexLast(t *testing.T) {
	t.Parallel()
	const count, day = 70, 86_400_000
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 5})
	var charges []limiter.Charge
	for i := range count {
		charges = append(charges, limiter.Charge{Quota: fsmtest.Month(i), Rule: fsmtest.Month(i).Rule(100), Cost: 1, Terms: limiter.Terms{
			Policy: &limiter.QuotaPolicy{Name: "month"}, Subject: limiter.QuotaSubject{Organization: "org_a", Owner: fmt.Sprintf("%0800d", i)},
		}})
	}
	for _, command := range period.ImportSpent(time.UnixMilli(f.Now), charges) {
		f.Must(command)
	}
	p := quotas.Pruner{
		View: f.View, Clock: func() time.Time { return time.UnixMilli(f.Now) }, Retention: 80 * 24 * time.Hour,
		Propose: func(_ context.Context, _ [16]byte, c state.Command) (state.Result, error) { return f.Must(c), nil },
	}
	for _, want := range []int{count, count, 0} {
		f.Must(state.Horizon{Until: f.Now + 5000})
		for _, prefix := range []byte{quota.RecordPrefix, quota.PeriodPrefix, quota.IndexPrefix} {
			for from := []byte{prefix}; from != nil; {
				from = fsmtest.Get[[]byte](t)(p.Page(t.Context(), prefix, from))
			}
		}
		if left, err := f.View.IndexedQuotas(quota.IndexOf(), nil, count); err != nil || len(left) != want {
			t.Errorf("the index has %d quotas, want %d: %v", len(left), want, err)
		}
		f.Now += 60 * day
	}
}

func TestPruner_TellsAnIdleDebtorItsLimit(t *testing.T) {
	t.Parallel()
	f, id := fsmtest.Fresh(t), fsmtest.Month(1)
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Must(state.Horizon{Until: f.Now + 600_000})
	item := quota.Item{
		Quota: id, Limit: 100, Dates: quota.DatesOf(id, f.Now), Need: 1,
		Label: &quota.Label{Subject: limiter.QuotaSubject{Organization: "org_a", Owner: "acme"}, Limit: 100, At: f.Now},
	}
	record := func() *quota.Record {
		return fsmtest.Get[*quota.Record](t)(quota.Read[quota.Record](f.View, quota.RecordKey(id)))
	}
	f.Must(state.SyncQuotas{Node: "a", Sync: quota.Encode(quota.Sync{Number: 1, File: 1, At: f.Now, Items: []quota.Item{item}})})
	item.Allowance, item.Spent, item.Need = record().Allowances[0].ID, 500, 0
	f.Must(state.SyncQuotas{Node: "a", Sync: quota.Encode(quota.Sync{Number: 2, File: 1, At: f.Now, Items: []quota.Item{item}})})

	p := quotas.Pruner{
		View: f.View, Clock: func() time.Time { return time.UnixMilli(f.Now) },
		Propose: func(_ context.Context, _ [16]byte, c state.Command) (state.Result, error) { return f.Must(c), nil },
		Subject: func(text string) (policy.Subject, error) {
			if text != "owner:org_a:acme" {
				t.Errorf("got the subject %q", text)
			}
			return policy.Subject{Buckets: []policy.SubjectBucket{{Quota: id, Rule: id.Rule(300)}}}, nil
		},
	}
	fsmtest.Get[[]byte](t)(p.Page(t.Context(), quota.RecordPrefix, []byte{quota.RecordPrefix}))
	if r := record(); r.Limit != 300 || r.Owed != 200 {
		t.Errorf("got the limit %d and a debt of %d, want 300 and 200", r.Limit, r.Owed)
	}
}

// seller is a cluster that sells 1,000 units a month, at 100 for a request.
type seller struct {
	*nodetest.Cluster
	t    *testing.T
	ada  nodetest.User
	keys map[string]string // by owner
}

func (s *seller) url(member int, path string) string {
	return nodetest.PublicURL(s.Members[member]) + strings.Replace(path, "…", "/api/v1/organizations/"+s.ada.Org, 1)
}

// buy sends n requests to the nodes in turn.
func (s *seller) buy(owner, path string, n, status int) {
	s.t.Helper()
	if s.keys[owner] == "" {
		var made struct{ Key string }
		nodetest.Exchange(s.t, "POST", s.url(0, "/api/v1/api-keys"), s.ada.Token, map[string]any{"organization_id": s.ada.Org, "name": owner, "scopes": []string{"organizations:read"}, "owner": owner}, &made, 201)
		s.keys[owner] = made.Key
	}
	for i := range n {
		nodetest.Exchange(s.t, "GET", s.url(i%3, path), s.keys[owner], nil, nil, status)
	}
}

func (s *seller) change(owner, field string, value any) {
	s.t.Helper()
	nodetest.Exchange(s.t, "PATCH", s.url(1, "…/owners/"+owner), s.ada.Token, map[string]any{field: value}, nil, 200)
}

func (s *seller) wantPeriods(want ...string) {
	s.t.Helper()
	var got []string
	for cursor := new(""); cursor != nil; {
		var page usage.Periods
		nodetest.Exchange(s.t, "GET", s.url(2, "…/usage/periods?limit=2&cursor="+*cursor), s.ada.Token, nil, &page, 200)
		for _, r := range page.Data {
			got = append(got, fmt.Sprintf("%s %s %s %d+%d %t", *r.Owner, r.From[5:13], r.Until[5:13], r.Spent, r.InDoubt, r.Closed))
		}
		if cursor = page.NextCursor; len(page.Gaps) > 0 {
			s.t.Errorf("gaps: %v", page.Gaps)
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the periods are\n%q, want\n%q", got, want)
	}
}

func TestPeriods_OnThreeNodes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	arrived, held := make(chan struct{}, 1), make(chan struct{})
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/sold/slow" {
			arrived <- struct{}{}
			<-held
		}
		if r.URL.Path != "/sold/ok" {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	defer upstream.Close()
	release := sync.OnceFunc(func() { close(held) })
	defer release()
	midnight := time.Date(time.Now().Year()+1, time.April, 1, 0, 0, 0, 0, time.UTC)
	clocks, withClocks := nodetest.Clocks(3)
	setClocks := func(to time.Time) {
		ahead := time.Until(to)
		for _, c := range clocks {
			c.Set(ahead)
		}
	}
	setClocks(midnight.Add(-2 * time.Minute))
	s := &seller{t: t, keys: map[string]string{}, Cluster: nodetest.Start(t, 3, withClocks, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		nodetest.Admin(i, cfg)
		month := config.RuleConfig{Limit: 1000, Window: tomlfile.Month, Algorithm: "fixed_window"}
		cfg.Limits.Allowance, cfg.Limits.APIKey.Limit = 0.1, 1_000_000
		cfg.Limits.Policies = []config.PolicyConfig{{Name: "month", By: []string{"owner"}, RuleConfig: month, Refund: []string{"5xx"}, NotifyAt: []int64{80, 100}}}
		const long = tomlfile.Duration(time.Minute)
		cfg.Routes = []routes.Entry{{
			Name: "sold", Path: "/sold", Upstream: upstream.URL, ConnectTimeout: long, Timeout: long, IdleTimeout: long, EjectTime: long, WebSocketIdle: long,
			MaxBodyBytes: 1 << 10, MaxRequests: 10, MaxFails: 1, MaxWebSockets: 1, Rules: []routes.Rule{{Methods: []string{"GET"}, Cost: 100}},
		}}
	}))}
	s.ada = nodetest.SignUp(t, s.Members[0], "ada")
	if err := nodetest.AdminPost(s.Members[0], "/v1/organizations/"+s.ada.Org+"/seller", map[string]bool{"seller": true}, new(any)); err != nil {
		t.Fatal(err)
	}

	s.buy("acme", "/sold/ok", 8, 200)
	s.change("acme", "anchor_day", 15)
	s.buy("bolt", "/sold/fails", 3, 500) // so nothing is spent
	s.change("bolt", "time_zone", "Asia/Tokyo")
	s.buy("bolt", "/sold/ok", 1, 200)
	s.buy("core", "/sold/ok", 2, 200)
	s.buy("dent", "/sold/ok", 3, 200)
	nodetest.Exchange(t, "DELETE", s.url(0, "…/owners/dent"), s.ada.Token, nil, nil, 204)
	leader := s.Leader()
	s.Stop(leader)
	s.Start(leader)
	s.WaitReady()

	var slow sync.WaitGroup
	slow.Go(func() { s.buy("core", "/sold/slow", 1, 500) })
	select {
	case <-arrived:
	case <-nodetest.Context(t).Done():
		t.Fatal("the slow request has not reached the upstream")
	}
	setClocks(midnight.Add(10 * time.Second))
	for _, m := range s.Members {
		nodetest.WaitFor(t, "March closes", func() error {
			if _, _, body := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/api/v1/organizations/"+s.ada.Org+"/usage/periods?owner=dent", s.ada.Token, nil); !strings.Contains(string(body), `"closed":true`) {
				return fmt.Errorf("got %s", body)
			}
			return nil
		})
	}
	const bolt, dent = "bolt 03-31T15 04-30T15 100+0 false", "dent 03-01T00 04-01T00 300+0 true"
	s.wantPeriods("acme 03-01T00 04-15T00 800+0 false", bolt, "core 03-01T00 04-01T00 200+0 false", dent) // the running request has only an advance
	release()
	slow.Wait()
	s.buy("core", "/sold/ok", 1, 200)
	s.buy("acme", "/sold/ok", 2, 200)
	s.buy("acme", "/sold/ok", 3, 429)
	s.wantPeriods("acme 03-01T00 04-15T00 1000+0 false", bolt, "core 03-01T00 04-01T00 200+0 true", "core 04-01T00 05-01T00 100+0 false", dent)

	var log struct {
		Data []struct{ Detail map[string]string }
	}
	nodetest.Exchange(t, "GET", s.url(2, "/api/v1/audit-logs?event=quota.reached&organization_id="+s.ada.Org), s.ada.Token, nil, &log, 200)
	var got []string
	for _, e := range log.Data {
		got = append(got, e.Detail["owner"]+" "+e.Detail["percent"]+" "+e.Detail["spent"])
	}
	if want := []string{"acme 100 1000", "acme 80 800"}; !slices.Equal(got, want) {
		t.Errorf("the notices are %q, want %q", got, want)
	}
}
