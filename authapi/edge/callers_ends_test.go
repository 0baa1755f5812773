package edge_test

import (
	"crypto/rand"
	"net/http"
	"slices"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/callers"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// subscription is one customer of a seller. The seller's key parent has made its key.
type subscription struct {
	*apitest.API
	live        authapi.LiveConfig
	org         state.Organization
	parent, key state.APIKey
	secret      string
}

func startSubscription(t *testing.T) *subscription {
	s := &subscription{org: state.Organization{ID: "org_1", Seller: true}}
	clock := authtest.NewClock(apitest.Epoch)
	s.API = apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		c.Clock = c.Cluster.(*authtest.Cluster).Clock.Now
		apitest.UseLog(t, c)
		c.Clock = clock.Now // the limiter keeps a clock that stands still
		c.Limit.APIKey, c.Limit.Plans = apitest.Rule(1000), map[string]limiter.Rule{"free": apitest.Daily(4)}
		s.live = c.Live()
		s.live.Routes = []route.Route{*r}
		s.live.Routes[0].Rules = []route.RouteRule{{Methods: []string{"GET"}}}
	})
	s.Clock = clock
	_, s.parent = apitest.NewKey("*")
	s.secret, s.key = apitest.NewKey("events:read")
	s.parent.Binds, s.key.CreatedBy, s.key.Owner = state.BindsEnd, s.parent.ID, "acme"
	s.apply(nil)
	return s
}

// step changes a subscription's terms.
type step func(*subscription)

func (s *subscription) apply(steps []step) {
	s.live.Routes = slices.Clone(s.live.Routes)
	for _, change := range steps {
		change(s)
	}
	s.Cluster.PutOrganization(s.org)
	s.Cluster.PutKey(s.parent)
	s.Cluster.PutKey(s.key)
	if err := s.Server.SetLive(s.live); err != nil {
		s.T.Fatal(err)
	}
}

func (s *subscription) in(d time.Duration) int64 { return s.Clock.Now().Add(d).UnixMilli() }

func TestCallers_AnEndIsAgreedUnlessAChangeBroughtItAbout(t *testing.T) {
	t.Parallel()
	const path, agreed = "/api/v1/events", callers.Admitted
	named := func(p policy.Policy) step {
		return func(s *subscription) { s.live.Limit.Policies = []policy.Policy{p} }
	}
	daily := func(limit int64) step {
		return named(apitest.PolicyBy("daily", apitest.Daily(limit), policy.ByOwner))
	}
	paid := func(limit int64) step {
		return named(apitest.PolicyBy("paid", apitest.Daily(limit), policy.ByOwner))
	}
	shared := named(apitest.PolicyBy("all", apitest.Daily(4), policy.ByOrganization))
	prepaid := named(apitest.Balance("credits", policy.ByOwner))
	grant := func(amount int64) step { return func(s *subscription) { s.Grant(acmeCredits, amount) } }
	cleared := func(s *subscription) {
		cmd := state.ChangeBalance{Actor: state.Actor{Operator: true}, Change: quota.Encode(quota.BalanceChange{Name: acmeCredits, Clear: true})}
		if result, err := s.Cluster.Propose(s.T.Context(), [16]byte([]byte(rand.Text())), cmd); err != nil || result.Refused != "" {
			s.T.Fatal(result.Refused, err)
		}
	}
	cost := func(units int64) step {
		return func(s *subscription) {
			s.live.Routes[0].Rules = []route.RouteRule{{Methods: []string{"GET"}, Cost: units}}
		}
	}
	override := func(limit int64, d time.Duration) step {
		return func(s *subscription) {
			s.org.Overrides = state.NewOverrides(state.Override{Policy: "daily", Limit: limit, ExpiresAt: s.in(d)})
		}
	}
	own := func(limit int64) step {
		return func(s *subscription) { s.key.RateLimit, s.key.RateWindow = limit, apitest.DaySeconds }
	}
	free := func(s *subscription) { s.org.Plan = "free" }
	lowerRate := func(s *subscription) { s.live.Limit.APIKey = apitest.Rule(500) }
	expires := func(d time.Duration) step { return func(s *subscription) { s.key.ExpiresAt = s.in(d) } }
	parentExpires := func(s *subscription) { s.parent.ExpiresAt = s.in(5 * time.Minute) }

	// Each entry has phases. The customer sends one request after each phase, and then goes on for ten minutes.
	for name, tt := range map[string]struct {
		phases [][]step
		want   callers.Outcome
	}{
		"a spent quota":                   {[][]step{{daily(4)}}, agreed},
		"a plan's spent quota":            {[][]step{{free}}, agreed},
		"a key's spent quota":             {[][]step{{own(4)}}, agreed},
		"an unrelated change":             {[][]step{{daily(4)}, {lowerRate}}, agreed},
		"a raised quota":                  {[][]step{{daily(2)}, {daily(4)}}, agreed},
		"a higher quota in its place":     {[][]step{{daily(2)}, {paid(4)}}, agreed},
		"a lower quota in its place":      {[][]step{{daily(100)}, {paid(4)}}, callers.Limited},
		"a lower cost":                    {[][]step{{daily(6), cost(2)}, {cost(1)}}, agreed},
		"a change that was undone":        {[][]step{{daily(6)}, {daily(3)}, {daily(6)}}, agreed},
		"a spent quota that is lowered":   {[][]step{{daily(2)}, nil, nil, {daily(1)}}, agreed},
		"an override that expires":        {[][]step{{daily(2), override(100, 5*time.Minute)}}, agreed},
		"a quota lowered below its use":   {[][]step{{daily(100)}, {daily(1)}}, callers.Limited},
		"a quota lowered above its use":   {[][]step{{daily(100)}, {daily(6)}}, callers.Limited},
		"a quota of 0":                    {[][]step{{daily(100)}, {daily(0)}}, callers.Limited},
		"a new quota":                     {[][]step{nil, {daily(4)}}, callers.Limited},
		"a lower plan":                    {[][]step{nil, {free}}, callers.Limited},
		"a lower override":                {[][]step{{daily(100)}, {override(4, time.Hour)}}, callers.Limited},
		"a key's lower limit":             {[][]step{{own(100)}, {own(4)}}, callers.Limited},
		"a higher cost":                   {[][]step{{daily(100)}, {cost(30)}}, callers.Limited},
		"a quota of all customers":        {[][]step{{shared}}, callers.Limited},
		"spent credits":                   {[][]step{{prepaid, grant(4)}}, agreed},
		"spent credits after a refund":    {[][]step{{prepaid, grant(4)}, {grant(-2)}, {grant(2)}}, agreed},
		"a new balance policy":            {[][]step{nil, {prepaid}}, callers.Refused},
		"withdrawn credits":               {[][]step{{prepaid, grant(100)}, {grant(-99)}}, callers.Refused},
		"cleared credits":                 {[][]step{{prepaid, grant(100)}, {cleared}}, callers.Refused},
		"credits at a higher cost":        {[][]step{{prepaid, grant(100)}, {cost(30)}}, callers.Refused},
		"a trial":                         {[][]step{{expires(5 * time.Minute)}}, agreed},
		"an extended trial":               {[][]step{{expires(2 * time.Minute)}, {expires(5 * time.Minute)}}, agreed},
		"a trial before the parent's end": {[][]step{{expires(3 * time.Minute)}, {parentExpires}}, agreed},
		"an earlier expiry":               {[][]step{{expires(time.Hour)}, {expires(5 * time.Minute)}}, callers.Unauthorized},
		"a parent's new expiry":           {[][]step{nil, {parentExpires}}, callers.Unauthorized},
		"a parent's expiry, set long ago": {[][]step{{parentExpires}}, callers.Unauthorized},
	} {
		for way, send := range map[string]func(*subscription){
			"gateway":      func(s *subscription) { s.Do("GET", path, "", "X-API-Key", s.secret) },
			"forward auth": func(s *subscription) { s.Described("GET", path, "X-API-Key", s.secret) },
		} {
			t.Run(name+", "+way, func(t *testing.T) {
				s := startSubscription(t)
				for minute := range len(tt.phases) + 10 {
					if minute < len(tt.phases) {
						s.apply(tt.phases[minute])
					}
					send(s)
					s.Clock.Advance(time.Minute)
				}
				want := callers.Counts{Ended: 1}
				if tt.want != agreed {
					want = callers.Counts{Recent: 1}
					want.Had[tt.want] = 1
				}
				if got := s.Server.Edge.Callers(); got != want {
					t.Errorf("the callers are %+v, want %+v", got, want)
				}
			})
		}
	}
}

func TestCallers_AHigherPriceOfAnyRequestIsNotAgreed(t *testing.T) {
	t.Parallel()
	methods := []string{"GET", "POST", "PUT", "DELETE"}
	for raised := range methods {
		s := startSubscription(t)
		s.live.Limit.Policies = []policy.Policy{apitest.PolicyBy("daily", apitest.Daily(40), policy.ByOwner)}
		for _, cost := range []int64{1, 30, 30, 30, 30} {
			rules := make([]route.RouteRule, len(methods))
			for i := range rules {
				rules[i].Methods = methods[i : i+1]
			}
			rules[raised].Cost = cost
			s.apply([]step{func(s *subscription) { s.live.Routes[0].Rules = rules }})
			for _, method := range methods {
				s.Described(method, "/api/v1/events", "X-API-Key", s.secret)
				s.Clock.Advance(30 * time.Second)
			}
		}
		if got := s.Server.Edge.Callers(); got.Had[callers.Limited] != 1 {
			t.Errorf("%s costs more: the callers are %+v, want one that is limited", methods[raised], got)
		}
	}
}

func TestCallers_AnEndInAJSONCheckIsAgreed(t *testing.T) {
	t.Parallel()
	for name, terms := range map[string]step{
		"a quota": func(s *subscription) { s.key.RateLimit, s.key.RateWindow = 1, apitest.DaySeconds },
		"a trial": func(s *subscription) { s.key.ExpiresAt = s.in(time.Minute) },
		"credits": func(s *subscription) {
			s.live.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByOwner)}
			s.Grant(acmeCredits, 1)
		},
	} {
		s := startSubscription(t)
		s.apply([]step{terms})
		service := s.PutKey(nil, "tokens:introspect")
		for range 3 {
			s.VerifyKey(service, apitest.Object{"credential": s.secret})
			s.Clock.Advance(time.Minute)
		}
		if got := s.Server.Edge.Callers(); got.Ended != 1 || got.Refused() != 0 {
			t.Errorf("%s: the callers are %+v, want one at an agreed end", name, got)
		}
	}
}
