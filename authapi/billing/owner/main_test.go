package owner_test

import (
	"net/url"
	"slices"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/limiter"
)

func TestMain(m *testing.M) { apitest.Main(m) }

type object = apitest.Object

// shop is a seller with the plan pro, and with a quota of 3 a month for each owner, or 10 in that plan.
type shop struct {
	*apitest.API
	ada     apitest.Person
	backend string // a key that manages keys
}

func sell(c *authapi.Config) {
	month := apitest.PolicyBy("month", apitest.Monthly(3), policy.ByOwner)
	month.PlanLimits = map[string]int64{"pro": 10}
	c.Limit.Plans = map[string]limiter.Rule{"pro": apitest.Rule(1e6)}
	c.Limit.Policies = []policy.Policy{month, apitest.PolicyBy("all", apitest.Monthly(1000), policy.ByOrganization)}
}

func openShop(t *testing.T) *shop { return openShopWith(t, sell) }

func openShopWith(t *testing.T, configure func(*authapi.Config)) *shop {
	s := &shop{API: apitest.StartAccounts(t, configure)}
	s.ada = s.Register()
	s.backend = apitest.SecretOf(s.key(object{}))
	s.setSeller(s.ada.Org, true)
	return s
}

func (s *shop) setSeller(org string, seller bool) {
	s.T.Helper()
	if _, err := s.Server.Operator.SetSeller(s.T.Context(), apitest.Operator, org, seller, ""); err != nil {
		s.T.Fatal(err)
	}
}

func (s *shop) key(fields object) object { return s.KeyWith(s.ada.Token, s.ada.Org, fields) }

func (s *shop) keyOf(owner string) string { return apitest.SecretOf(s.key(object{"owner": owner})) }

func ownersOf(org string) string { return apitest.OrganizationsPath + org + "/owners" }

// call sends the backend's request about an owner.
func (s *shop) call(method, owner string, body any, headers ...string) apitest.Answer {
	return s.Send(method, ownersOf(s.ada.Org)+"/"+url.PathEscape(owner), s.backend, body, headers...)
}

func (s *shop) patch(owner string, fields object) object {
	s.T.Helper()
	a := s.call("PATCH", owner, fields)
	s.Want(a, 200, "")
	return a.Object(s.T)
}

// wantPasses checks how many requests with a credential pass before the first 429.
func (s *shop) wantPasses(credential string, n int) {
	s.T.Helper()
	for range n {
		s.Want(s.VerifyBearer(credential), 200, "")
	}
	s.Want(s.VerifyBearer(credential), 429, "")
}

// wantList reads a list in pages of one owner.
func (s *shop) wantList(query string, want ...string) {
	s.T.Helper()
	var got []string
	for cursor, more := "", true; more && len(got) <= len(want); {
		a := s.Send("GET", ownersOf(s.ada.Org)+"?limit=1&cursor="+cursor+"&"+query, s.backend, nil)
		s.Want(a, 200, "")
		page := a.Object(s.T)
		for _, o := range page["data"].([]any) {
			got = append(got, o.(object)["owner"].(string))
		}
		cursor, more = page["next_cursor"].(string)
	}
	if !slices.Equal(got, want) {
		s.T.Errorf("%q lists %q, want %q", query, got, want)
	}
}
