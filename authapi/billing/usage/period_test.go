package usage_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/billing/period"
	"sluice/authapi/billing/usage"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// imported are Limits whose quotas have only imported counts.
type imported struct {
	policy.Limits
	values map[string][]byte
}

func (s *imported) Get(key []byte) []byte                   { return s.values[string(key)] }
func (s *imported) Put(key, value []byte)                   { s.values[string(key)] = value }
func (s *imported) Delete(key []byte)                       { delete(s.values, string(key)) }
func (s *imported) Recount(context.Context) (uint64, error) { return 0, nil }

func (s *imported) IndexedQuotas(prefix, from []byte, limit int) (list []quota.Indexed, err error) {
	for _, key := range slices.Sorted(maps.Keys(s.values)) {
		if strings.HasPrefix(key, string(prefix)) && key >= string(from) && len(list) < limit {
			label, _ := quota.Decode[quota.Label](s.values[key])
			list = append(list, quota.Indexed{Key: []byte(key), Quota: quota.IndexedQuota([]byte(key)), Label: label})
		}
	}
	return list, nil
}

func (s *imported) QuotaHistory(id quota.ID) (*quota.History, error) {
	r, err := quota.Decode[quota.Record](s.Get(quota.RecordKey(id)))
	return &quota.History{Quota: id, Book: new(quota.Book), Record: r, Statements: r.Statements(id, new(quota.Book), nil)}, err
}

// add imports 7 units for each owner.
func (s *imported) add(t *testing.T, at time.Time, org, name string, owners ...string) {
	rule := limiter.Rule{Limit: 100, Window: int64(calendar.Month), Algorithm: limiter.FixedWindow}
	var charges []limiter.Charge
	for _, owner := range owners {
		charges = append(charges, limiter.Charge{Quota: limiter.QuotaOf(org, name, rule, []byte(owner)), Rule: rule, Cost: 7, Terms: limiter.Terms{
			Policy: &limiter.QuotaPolicy{Name: name}, Subject: limiter.QuotaSubject{Organization: org, Owner: owner},
		}})
	}
	for _, command := range period.ImportSpent(at, charges) {
		if _, err := state.Encode(state.Envelope{Command: command}); err != nil {
			t.Fatal(err)
		}
		c, _ := quota.Decode[quota.Import](command.Import)
		if err := quota.Open(s, 0).Import(c); err != nil {
			t.Fatal(err)
		}
	}
}

func TestList(t *testing.T) {
	t.Parallel()
	source := &imported{values: map[string][]byte{}}
	u := apitest.StartMetered(t, func(cfg *authapi.Config) {
		source.Limits, cfg.Limits = cfg.Limits, source
		// Since the periods were stored, one policy was removed. The other is no longer enforced, and has lost its calendar window.
		cfg.Limit.Policies = []policy.Policy{{Name: "month", By: []policy.Dimension{policy.ByOwner}, Rule: apitest.Rule(9), Shadow: true}}
	})
	var many []string
	for i := range 700 {
		many = append(many, fmt.Sprintf("%03d%s", i, strings.Repeat("界", 197)))
	}
	source.add(t, apitest.Epoch, u.Ada.Org, "month", many...)
	source.add(t, apitest.Epoch, u.Ada.Org, "tokens", "acme", "acme2")
	source.add(t, apitest.Epoch.AddDate(-2, 0, 0), u.Ada.Org, "tokens", "beyond the retention")
	source.add(t, apitest.Epoch, u.Ada.Org+"x", "tokens", "acme")

	for query, want := range map[string][]string{
		"policy=month&limit=300": many, "policy=month": many, "policy=tokens&limit=1": {"acme", "acme2"}, "owner=acme": {"acme"},
		"limit=300":      {"acme", "acme2"}, // without the shadow policy
		"policy=api_key": nil, "policy=tokens&since=2026-04-01": nil, "policy=tokens&until=2026-03-31": nil, "closed=true": nil,
		"policy=tokens&since=2026-03-31&until=2026-04-01&closed=false&limit=1": {"acme", "acme2"},
	} {
		var got []string
		for cursor := new(""); cursor != nil; {
			var page usage.Periods
			a := u.Get("/periods?" + query + "&cursor=" + *cursor)
			if err := json.Unmarshal([]byte(a.Body), &page); err != nil || a.Status != 200 {
				t.Fatalf("%s: %d %s", query, a.Status, a.Body)
			}
			for _, row := range page.Data {
				if got = append(got, *row.Owner); row.Spent != 7 || row.Limit != 100 || row.From != "2026-03-01T00:00:00Z" || row.Closed {
					t.Fatalf("%s: %+v", query, row)
				}
			}
			cursor = page.NextCursor
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: the owners are %.5q, want %.5q", query, got, want)
		}
	}
	for _, query := range []string{"owner=", "policy=", "owner=acme%00tokens", "limit=0", "cursor=x", "closed=yes", "since=", "until=1970-01-01"} {
		if a := u.Get("/periods?" + query); a.Status != 400 && a.Status != 422 {
			t.Errorf("%s: %d %s", query, a.Status, a.Body)
		}
	}
}

func TestList_NamesIssuerAndCustomerApart(t *testing.T) {
	t.Parallel()
	const issuer = "https://a.example/"
	source := &imported{values: map[string][]byte{}}
	source.add(t, apitest.Epoch, issuer+quota.ForeignUser+"acme", "month", "")
	source.add(t, apitest.Epoch, issuer+quota.ForeignOrganization+"acme", "month", "")
	const user, organization = `["` + issuer + `",null,"acme"]`, `["` + issuer + `","acme",null]`
	for owner, want := range map[string]string{"": user + organization, "acme": organization, "other": ""} {
		page, err := period.List(t.Context(), source, period.Query{Owner: owner, Now: apitest.Epoch, Limit: 9})
		if err != nil {
			t.Fatal(err)
		}
		var got []byte
		for _, row := range page.Rows {
			names, _ := json.Marshal([]any{row.OrganizationID, row.Owner, row.UserID})
			got = append(got, names...)
		}
		if string(got) != want {
			t.Errorf("owner %q: got %s, want %s", owner, got, want)
		}
	}
}
