package owner_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/billing/owner"
	"sluice/authapi/policy"
	"sluice/authapi/traffic/meter"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// sellCredits lets the plan pro also pay with credits.
func sellCredits(c *authapi.Config) {
	sell(c)
	credits := apitest.Balance("credits", policy.ByOwner)
	credits.Plans = []string{"pro"}
	c.Limit.Policies = append(c.Limit.Policies, credits)
}

func (s *shop) expand(query string) (page owner.Page) {
	s.T.Helper()
	a := s.Send("GET", ownersOf(s.ada.Org)+"?expand="+query, s.ada.Token, nil)
	s.Want(a, 200, "")
	if err := json.Unmarshal([]byte(a.Body), &page); err != nil {
		s.T.Fatal(err)
	}
	return page
}

// customer is what a client has seen of an owner.
type customer struct {
	id                                string
	admitted, refused, limit, credits int64 // credits is -1 if the plan spends none
}

func customersOf(owners []owner.Summary) (list []customer) {
	for _, o := range owners {
		u := o.Usage
		list = append(list, customer{o.Owner, int64(u.Admitted), int64(u.Refused), u.Quota.Limit, cmp.Or(u.Balance, &owner.Credits{Remaining: -1}).Remaining})
	}
	return list
}

// randomCustomer sends requests under two plans in turn.
func (s *shop) randomCustomer(id string, r *rand.Rand) customer {
	c, key := customer{id: id, credits: 1 + r.Int64N(12)}, s.keyOf(id)
	s.Grant(quota.BalanceName{Organization: s.ada.Org, Policy: "credits", By: quota.ByOwner, Subject: id}, c.credits)
	for range 2 {
		plan := r.IntN(2)
		s.patch(id, object{"plan": []any{nil, "pro"}[plan]})
		c.limit = []int64{3, 10}[plan]
		for range r.IntN(3) * r.IntN(4) {
			if s.VerifyBearer(key).Status == 200 {
				c.admitted++
				c.credits -= int64(plan)
			} else {
				c.refused++
			}
		}
	}
	if c.limit == 3 {
		c.credits = -1
	}
	return c
}

func TestExpand_AgreesWithWhatCustomersSaw(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		s, r := openShopWith(t, sellCredits), rand.New(rand.NewPCG(seed, 0))
		var all []customer
		for i := range 14 {
			all = append(all, s.randomCustomer(fmt.Sprintf("cus_%02d", i), r))
		}
		s.wantPasses(s.keyOf("a deleted one"), 3)
		s.Want(s.call("DELETE", "a deleted one", nil), 204, "")
		// first returns the five active customers with the highest figure above 0.
		first := func(figure func(customer) int64) []customer {
			list := slices.DeleteFunc(slices.Clone(all), func(c customer) bool { return c.admitted+c.refused == 0 || figure(c) <= 0 })
			slices.SortStableFunc(list, func(a, b customer) int { return cmp.Compare(figure(b), figure(a)) })
			return list[:min(len(list), 5)]
		}
		want := [][]customer{
			all,
			first(func(c customer) int64 { return min(c.admitted, c.limit) * 30 / c.limit }),
			first(func(c customer) int64 { return min(c.credits+1, 1) * (100 - c.credits) }),
			first(func(c customer) int64 { return c.refused }),
		}
		s.Clock.Advance(2 * time.Second) // the node then reports what it has spent of the balances
		apitest.WaitFor(t, func() error {
			ranks := s.expand("rankings").Rankings
			for i, got := range [][]owner.Summary{s.expand("usage").Data, ranks.NearestQuota, ranks.LowestBalance, ranks.MostRefused} {
				if !slices.Equal(customersOf(got), want[i]) {
					return fmt.Errorf("seed %d, list %d: got %v, want %v", seed, i, customersOf(got), want[i])
				}
			}
			return nil
		})
	}
}

func TestExpand_RanksABoundedPartOfACrowd(t *testing.T) {
	t.Parallel()
	var m *meter.Meter
	s := openShopWith(t, func(c *authapi.Config) { m = c.Usage.Meter })
	count := func(id string, outcome int, ago time.Duration) {
		m.Count(meter.Who{Organization: s.ada.Org, Owner: id, Subject: "key_1"}, outcome, s.Clock.Now().Add(-ago), meter.Use{})
	}
	s.keyOf("long ago")
	s.keyOf("quiet")
	count("long ago", state.UsageRefused, 26*time.Hour)
	count("quiet", state.UsageRefused, 23*time.Hour)
	for i := range 2 * 2500 {
		count(fmt.Sprint("cus_", i/2), state.UsageAdmitted, 0)
	}
	for i := range 499 {
		count(fmt.Sprint("refused_", i), state.UsageRefused, 0)
	}
	if r := s.expand("rankings").Rankings; r.Active != 3000 || r.Compared != 2100 || len(r.MostRefused) != 1 || r.MostRefused[0].Owner != "quiet" {
		t.Errorf("got %+v, want 2,100 of 3,000 owners, and the quiet one as refused", r)
	}
	count("new", state.UsageAdmitted, 0)
	for _, want := range []int{3000, 3001} { // a crowd's rows are read once a minute
		if got := s.expand("rankings").Rankings.Active; got != want {
			t.Errorf("%d owners are active, want %d", got, want)
		}
		s.Clock.Advance(time.Minute)
	}
}

func TestExpand_Permissions(t *testing.T) {
	t.Parallel()
	s := openShopWith(t, sellCredits)
	path := ownersOf(s.ada.Org) + "?expand="
	for scopes, want := range map[string]int{"balances:read": 403, "organizations:read": 403, "balances:read organizations:read": 200} {
		key := apitest.SecretOf(s.key(object{"scopes": strings.Fields("api-keys:manage " + scopes)}))
		for _, part := range []string{"usage", "rankings", "choices"} {
			if a := s.Send("GET", path+part, key, nil); a.Status != want {
				t.Errorf("%s with %s: got %d, want %d", part, scopes, a.Status, want)
			}
		}
	}
	s.Want(s.Send("GET", path+"rankings", s.Register().Token, nil), 404, "not_found")
	s.Want(s.Send("GET", path+"all", s.ada.Token, nil), 422, "invalid_input")
	if got := apitest.Encode(s.expand("choices").Choices); got != `{"plans":["pro"],"balance_policies":["credits"]}` {
		t.Errorf("a seller's choices are %s", got)
	}
	s.setSeller(s.ada.Org, false)
	if got := s.expand("choices").Choices; got != nil {
		t.Errorf("an organization that is not a seller sees %+v", got)
	}
}
