package clustertest_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/operator/explain"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/effects"
	"sluice/node/nodetest"
)

// offer has the settings of a seller. It needs a day on which the month begins, and an upstream.
const offer = `
auth.registration = "closed"
plans.basic = { limit = 1000 }
plans.pro = { limit = 2000 }
limits.policies = [
  { name = "volume", by = ["owner"], routes = ["data"], plans = ["basic", "pro"], limit = 20, window = "month", anchor_day = %[1]d },
  { name = "each", by = ["owner", "route"], routes = ["data"], plans = ["pro"], limit = 999, window = "month", anchor_day = %[1]d },
  { name = "credits", by = ["owner"], routes = ["chat"], algorithm = "balance" },
]
routes = [
  { name = "data", path = "/data", upstream = %[2]q, rules = [{ methods = ["GET"], cost = 7 }] },
  { name = "chat", path = "/chat", upstream = %[2]q, rules = [{ methods = ["GET"], cost = 30, plans = ["pro"] }] },
]
`

// seller has the owner "big" on the plan pro, with an override of 30 and 100 credits, and the owner "small" on basic.
type seller struct {
	t       *testing.T
	m       *nodetest.Member
	org     string
	text    string // of version 1
	version uint64
	keys    map[string]string
}

func newSeller(t *testing.T) *seller {
	type object = map[string]any
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(upstream.Close)
	c := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Console.Public = false // or each change would have a note about it
	}))
	s := &seller{t: t, m: c.Members[0], keys: map[string]string{}}
	anna := nodetest.SignUp(t, s.m, "anna")
	s.org, s.text = anna.Org, fmt.Sprintf(offer, time.Now().AddDate(0, 0, 14).Day(), upstream.URL)
	s.apply()
	s.post("/organizations/ORG/seller", object{"seller": true})
	s.post("/organizations/ORG/owners/small", object{"plan": "basic"})
	s.post("/organizations/ORG/owners/big", object{
		"plan": "pro", "anchor_day": time.Now().AddDate(0, 0, 7).Day(), "overrides": []object{{"policy": "volume", "limit": 30}},
	})
	balance := s.post("/balances", object{"organization_id": s.org, "policy": "credits", "owner": "big"})
	s.post(fmt.Sprint("/balances/", balance["id"], "/grants"), object{"amount": 100, "reference": "first"})
	for _, owner := range []string{"big", "small"} {
		var key struct{ Key string }
		nodetest.Exchange(t, "POST", nodetest.PublicURL(s.m)+"/api/v1/api-keys", anna.Token,
			object{"name": "k", "organization_id": s.org, "scopes": []string{"events:read"}, "owner": owner}, &key, 201)
		s.keys[owner] = key.Key
	}
	return s
}

func (s *seller) url(path string) string {
	return nodetest.AdminURL(s.m) + strings.Replace(path, "ORG", s.org, 1)
}

func (s *seller) post(path string, body any) (answer map[string]any) {
	s.t.Helper()
	nodetest.Exchange(s.t, "POST", s.url(path), "", body, &answer, 200)
	return answer
}

// apply applies the first version with some texts replaced, and returns the notes.
func (s *seller) apply(replace ...string) []string {
	s.t.Helper()
	applied := put(s.t, s.m, s.version, strings.NewReplacer(replace...).Replace(s.text))
	s.version = applied.Version
	return applied.Notes
}

func (s *seller) rollBack(to uint64) []string {
	s.t.Helper()
	var out adminapi.SettingsApplied
	nodetest.Exchange(s.t, "POST", s.url("/settings/rollback"), "", adminapi.SettingsRollback{Version: &to, ExpectedVersion: &s.version}, &out, 200)
	s.version = out.Version
	return out.Notes
}

func (s *seller) call(owner, path string, statuses ...int) (last http.Header) {
	s.t.Helper()
	for _, status := range statuses {
		last = nodetest.Exchange(s.t, "GET", nodetest.PublicURL(s.m)+path, s.keys[owner], nil, nil, status)
	}
	return last
}

// shows waits until an operator's call has all these texts in its answer.
func (s *seller) shows(path string, texts ...string) {
	s.t.Helper()
	nodetest.WaitFor(s.t, path, func() error {
		_, _, body := nodetest.Send(s.t, "GET", s.url(path), "", nil)
		for _, text := range texts {
			if !strings.Contains(strings.Join(strings.Fields(string(body)), ""), strings.ReplaceAll(text, " ", "")) {
				return fmt.Errorf("%s is missing from %s", text, body)
			}
		}
		return nil
	})
}

// warnings returns the notes of a plan that are not rows of its effects.
func warnings(plan *adminapi.SettingsApplied) []string {
	return slices.DeleteFunc(slices.Clone(plan.Notes), func(note string) bool {
		return slices.ContainsFunc(plan.Effects, func(e effects.Effect) bool { return e.Text == note })
	})
}

func wantNotes(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.EqualFunc(got, want, strings.Contains) {
		t.Errorf("got the notes\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func renameAll(suffix string) []string {
	return []string{
		`plans.pro = {`, `plans.pro` + suffix + ` = { original_name = "pro",`, `"pro"`, `"pro` + suffix + `"`,
		`"volume"`, `"volume` + suffix + `", original_name = "volume"`, `"credits"`, `"credits` + suffix + `", original_name = "credits"`,
	}
}

func TestSettings_RenamesKeepCustomers(t *testing.T) {
	t.Parallel()
	type object = map[string]any
	s := newSeller(t)
	served := 0
	serve := func(suffix string) {
		t.Helper()
		served++
		if h := s.call("big", "/data", 200).Get("RateLimit-Policy"); !strings.Contains(h, `"volume`+suffix+`";q=30;`) {
			t.Errorf("RateLimit-Policy is %s", h)
		}
		s.call("big", "/chat", 200)
		volume := `"policy":"volume` + suffix + `"`
		s.shows("/organizations/ORG/owners?plan=pro"+suffix, `"plan":"pro`+suffix+`"`, volume+`,"limit":30`)
		for _, asked := range []string{"", suffix} {
			s.shows("/balances?organization_id=ORG&policy=credits"+asked, `"policy":"credits`+suffix+`"`)
			s.shows("/usage/periods?organization_id=ORG&policy=volume"+asked, volume, fmt.Sprintf(`"spent":%d,`, 7*served))
		}
	}
	serve("")
	wantNotes(t, s.apply(renameAll("2")...))
	serve("2")
	s.post("/organizations/ORG/owners/small", object{"plan": "pro2", "overrides": []object{{"policy": "volume2", "limit": 7}}})
	s.post("/balances", object{"organization_id": s.org, "policy": "credits2", "owner": "small"})
	s.post("/organizations/ORG/plan", object{"plan": "pro2"})
	wantNotes(t, s.apply(renameAll("3")...))
	serve("3")
	s.shows("/organizations", `"plan":"pro3"`)
	s.shows("/usage?organization_id=ORG&by=owner&policy=credits3", `"units":90`)

	// What was written and spent under the new names stays.
	wantNotes(t, s.rollBack(1))
	s.shows("/organizations", `"plan":"pro"`)
	s.shows("/balances?organization_id=ORG&owner=small", `"policy":"credits"`)
	s.call("big", "/data", 200, 429)
	s.call("big", "/chat", 402)
	s.call("small", "/data", 200, 429)
	s.call("small", "/chat", 402)
}

func TestSettings_SayWhoLosesWhat(t *testing.T) {
	t.Parallel()
	s := newSeller(t)
	s.call("big", "/data", 200)
	s.call("small", "/data", 200)
	s.shows("/usage/periods?organization_id=ORG", `"big"`, `"small"`, `"each"`)
	issuer := func(more string) []string {
		return []string{"plans.basic =", `auth.issuers = [{ issuer = "https://a.example/", audience = "api"` + more + " }]\nplans.basic ="}
	}
	check := func(replace []string) *adminapi.SettingsApplied {
		var plan adminapi.SettingsApplied
		text := strings.NewReplacer(replace...).Replace(s.text)
		nodetest.Exchange(t, "POST", s.url("/settings/check"), "", adminapi.SettingsCheck{Text: &text}, &plan, 200)
		return &plan
	}
	for _, test := range []struct{ replace, want []string }{
		{[]string{"limit = 20,", "limit = 25,"}, nil},
		{[]string{"pro", "top"}, []string{
			`plans.pro is removed: 1 owner loses its plan. If it has a new name, add original_name = "pro"`,
			"1 owner is now refused at the route chat", "1 owner is now served uncounted at the route data", "This removes the plan pro.",
		}},
		{[]string{"volume", "calls"}, []string{"limits.policies.volume is removed: 1 override and 2 running periods lose their policy", "removes the policy volume"}},
		{[]string{`30, plans = ["pro"]`, `30, plans = ["basic"]`}, []string{"1 owner is now refused at the route chat", "1 owner is now admitted at the route chat"}},
		{[]string{`["owner", "route"]`, `["key", "route"]`}, []string{"each has another window, algorithm or dimension: 1 running period", "removes the running periods or balances of"}},
		{[]string{`"data"`, `"facts"`}, []string{"the route data is removed from quotas that count by route: 1 running period loses", "removes the route data"}},
		{[]string{"credits", "money"}, []string{
			"no longer spend", "refuses a customer's requests", "credits is removed: 1 balance loses its policy", "removes the policy credits",
		}},
		{[]string{`"balance"`, `"balance", low_at = 9`}, []string{"1 balance keeps its threshold, or has none. For each one that"}},
		{[]string{`"balance"`, `"balance", methods = ["POST"]`}, []string{"1 owner is now served uncounted"}},
	} {
		wantNotes(t, warnings(check(test.replace)), test.want...)
	}
	for want, replace := range map[string][]string{
		"pays, credits, for keys in the test environment: now NOTHING":                                       {`"balance"`, `"balance", environments = ["live"]`},
		"COSTS LESS: GET at chat (/chat) | pays, credits: now NOTHING":                                       {`"balance"`, `"balance", methods = ["POST"]`},
		"data (/data) | pays, for ordinary accounts and customers' keys (each with the plan trial): NOTHING": {"plans.basic =", "plans.trial.limit = 50\nplans.basic ="},
		"data (/data) | pays, for tokens of https://a.example/: NOTHING":                                     issuer(""),
		"data (/data) | pays, for tokens of https://a.example/ without a plan: NOTHING":                      issuer(`, claims.owner = "org", seller = "` + s.org + `"`),
	} {
		if notes := strings.Join(check(replace).Notes, "\n"); !strings.Contains(notes, want) {
			t.Errorf("got the notes\n%s\nwant %s", notes, want)
		}
	}
	s.apply("pro", "top")
	s.shows("/cluster", "plans.pro is removed: 1 owner", "1 owner is now refused at the route chat")
	if status, err := nodetest.ClusterStatus(s.m); err != nil || strings.Contains(fmt.Sprint(status.Warnings), "should pay") {
		t.Errorf("got the warnings %q and %v, want none about callers who never paid", status.Warnings, err)
	}
	if notes := strings.Join(s.rollBack(0), "\n"); !strings.Contains(notes, "plans.basic is removed: 1 owner") {
		t.Errorf("the rollback says %s", notes)
	}
}

func TestStatus_WarnsAfterAChangeOfTheFiles_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous))
	m := c.Members[0]
	s := &seller{t: t, m: m, org: nodetest.SignUp(t, m, "anna").Org}
	s.post("/organizations/ORG/plan", map[string]string{"plan": "gold"})
	plan := m.Config.Plans["gold"]
	for _, plan.OriginalName = range []string{"", "gold"} {
		c.Stop(0)
		m.Config.Plans = map[string]config.RuleConfig{"premium": plan}
		c.Start(0)
		c.WaitReady()
		status, err := nodetest.ClusterStatus(m)
		warns := strings.Contains(fmt.Sprint(status.Warnings), "plans.gold is removed: 1 organization loses its plan")
		if err != nil || warns != (plan.OriginalName == "") {
			t.Errorf("with the original name %q: %q, %v", plan.OriginalName, status.Warnings, err)
		}
	}
}

func TestWhy_PredictsWithTheRefusedCost(t *testing.T) {
	t.Parallel()
	s := newSeller(t)
	why := func(subject string) (a explain.Answer) {
		t.Helper()
		nodetest.Exchange(t, "POST", s.url("/why"), "", explain.Question{Subject: subject}, &a, 200)
		return a
	}
	request := s.call("big", "/chat", 200, 200, 200, 402).Get("X-Request-Id")
	for _, subject := range []string{request, "big"} {
		a := why(subject)
		if b := a.Balances; len(b) != 1 || b[0].Remaining != 10 || b[0].Cost != 30 || b[0].Refusing != a.Refusals[0].Code {
			t.Errorf("%s has the balances %+v, want 10 left for a cost of 30", subject, b)
		}
	}
	a := why(s.call("small", "/data", 200, 200, 429).Get("X-Request-Id"))
	if l := a.Limits[0]; l.Policy != "volume" || l.Remaining != 6 || l.Cost != 7 || l.Quota.Refusing != "used_up" || a.Subject.Note != "" {
		t.Errorf("got %+v and the note %q, want a quota that refuses a cost of 7", l, a.Subject.Note)
	}
}

// A limit of 0 leaves no counters, just as a limit whose window has passed.
func TestWhy_ShowsTheKeysLimitThatRefusedAnOwner(t *testing.T) {
	t.Parallel()
	s := newSeller(t)
	s.apply("limit = 1000", "limit = 0")
	s.call("small", "/data", 429)
	var a explain.Answer
	nodetest.Exchange(t, "POST", s.url("/why"), "", explain.Question{Subject: "small"}, &a, 200)
	if len(a.Limits) == 0 || a.Limits[0].Policy != "api_key" || a.Limits[0].WindowSeconds != 60 {
		t.Errorf("the limits are %+v, want api_key first", a.Limits)
	}
}

func TestPlans_UpgradeUnderATokenBucket(t *testing.T) {
	t.Parallel()
	const daily = `, window = "1d", algorithm = "token_bucket" }`
	s := newSeller(t)
	s.apply("limit = 1000 }", "limit = 10"+daily, "limit = 2000 }", "limit = 1000"+daily,
		"limit = 20,", "limit = 2000,", "limit = 999,", "limit = 2000,", "cost = 7", "cost = 1")
	s.call("small", "/data", 200)
	s.post("/organizations/ORG/owners/small", map[string]any{"plan": "pro"})
	s.call("small", "/data", slices.Repeat([]int{200}, 999)...)
}
