package crowding_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/operator"
	"sluice/authapi/operator/explain"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

type object = map[string]any

const month = 2_678_400

// checked is the answer to one check.
type checked struct {
	Allowed    bool
	Detail     string
	RetryAfter int64 `json:"retry_after"`
}

// newKey returns a key of the organization for the check API.
func newKey(t *testing.T, m *nodetest.Member, user nodetest.User, organization string) string {
	t.Helper()
	var made struct{ Key string }
	body := object{"name": "checks", "organization_id": organization, "scopes": []string{"limits:check"}}
	nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/api-keys", user.Token, body, &made, http.StatusCreated)
	return made.Key
}

// try sends n checks in one call. The call must get a 200, or a 429 that says why. The result is nil after a 429.
func try(t *testing.T, m *nodetest.Member, key string, n int, each func(i int) object) []checked {
	t.Helper()
	list := make([]object, n)
	for i := range list {
		list[i] = each(i)
	}
	var answer struct {
		Checks []checked
		Detail string
	}
	status, _, body := nodetest.Send(t, "POST", nodetest.PublicURL(m)+"/api/v1/limits/check-many", key, object{"checks": list})
	err := json.Unmarshal(body, &answer)
	if err != nil || status != http.StatusOK && (status != http.StatusTooManyRequests || !strings.Contains(answer.Detail, "too many")) {
		t.Fatalf("got %d %s", status, body)
	}
	return answer.Checks
}

// check is try for a call that must get a 200.
func check(t *testing.T, m *nodetest.Member, key string, n int, each func(i int) object) []checked {
	t.Helper()
	answers := try(t, m, key, n, each)
	if len(answers) != n {
		t.Fatal("the call got a 429")
	}
	return answers
}

// waitNamed waits until the status has only this customer, and returns the status.
func waitNamed(t *testing.T, m *nodetest.Member, customer string) (s adminapi.ClusterStatus) {
	t.Helper()
	nodetest.WaitFor(t, "the status names "+customer, func() (err error) {
		if s, err = nodetest.ClusterStatus(m); err == nil && (len(s.Crowding) != 1 || s.Crowding[0].Customer.ID != customer) {
			err = fmt.Errorf("it has %+v", s.Crowding)
		}
		return err
	})
	return s
}

func has(lines []string, text string) bool {
	return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, text) })
}

func TestFlood_OnlyItsCustomerSuffers_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous)) // with room for 4,096 buckets
	first := c.Members[0]
	ada, eve := nodetest.SignUp(t, first, "ada"), nodetest.SignUp(t, first, "eve")
	var team struct{ ID string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(first)+"/api/v1/organizations", eve.Token, object{"name": "run `rm`"}, &team, http.StatusCreated)
	adas, eves := newKey(t, first, ada, ada.Org), []string{newKey(t, first, eve, eve.Org), newKey(t, first, eve, team.ID)}
	// Eve hands her team to Ada. Its flood must still count for Eve.
	teamURL := nodetest.PublicURL(first) + "/api/v1/organizations/" + team.ID
	nodetest.Exchange(t, "POST", teamURL+"/members", eve.Token, object{"user_id": ada.ID, "role": "member"}, nil, http.StatusCreated)
	nodetest.Exchange(t, "POST", nodetest.PublicURL(first)+"/api/v1/auth/me/invitations/"+team.ID+"/accept", ada.Token, nil, nil, http.StatusOK)
	nodetest.Exchange(t, "POST", teamURL+"/transfer", eve.Token, object{"user_id": ada.ID}, nil, http.StatusOK)

	owed := func(cost int) func(int) object {
		return func(i int) object {
			return object{"key": fmt.Sprint("llm", i), "limit": 100, "window_seconds": 20, "cost": cost, "charge": "after"}
		}
	}
	check(t, first, adas, 10, owed(1_000_000))

	// The long windows come first and fill the room, so that no bucket expires during the test.
	var refused []checked
	for call := range 50 {
		answers := check(t, first, eves[call%2], 100, func(i int) object {
			return object{"key": fmt.Sprint(call, ".", i), "limit": 1, "window_seconds": month - i}
		})
		refused = append(refused, slices.DeleteFunc(answers, func(a checked) bool { return a.Allowed })...)
	}
	for call := range 50 {
		try(t, first, eves[call%2], 100, func(i int) object {
			return object{"key": fmt.Sprint(call, ".", i), "limit": 1, "window_seconds": 1, "cost": 1_000_000, "charge": "after"}
		})
	}
	if i := slices.IndexFunc(refused, func(a checked) bool { return a.Detail == "" || a.RetryAfter < 1 }); i >= 0 {
		t.Errorf("a first check is refused without a reason: %+v", refused[i])
	}
	if !slices.ContainsFunc(refused, func(a checked) bool { return strings.Contains(a.Detail, "capacity") }) {
		t.Errorf("none of %d refusals says that there is no room", len(refused))
	}

	unharmed := func(when string, m *nodetest.Member) {
		t.Helper()
		fresh := func(i int) object { return object{"key": fmt.Sprint(when, i), "limit": 30, "window_seconds": 60 + i} }
		for range 3 {
			if answers := check(t, m, adas, 20, fresh); slices.ContainsFunc(answers, func(a checked) bool { return !a.Allowed }) {
				t.Errorf("%s: Ada is refused: %+v", when, answers)
			}
		}
		nodetest.WaitFor(t, when+": Ada's debts hold", func() error {
			if answers := check(t, m, adas, 10, owed(0)); slices.ContainsFunc(answers, func(a checked) bool { return a.RetryAfter < 100_000 }) {
				return fmt.Errorf("got %+v", answers)
			}
			return nil
		})
	}
	for i, m := range c.Members {
		unharmed(fmt.Sprint("node ", i), m)
	}
	// Eve can still manage her account, and learns why her new key is refused.
	late := newKey(t, first, eve, eve.Org)
	if answers := try(t, first, late, 1, owed(0)); answers != nil {
		t.Errorf("a new key has found room: %+v", answers)
	}
	var why explain.Answer
	question := object{"key_sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(late)))}
	nodetest.Exchange(t, "POST", nodetest.PublicURL(first)+"/api/v1/organizations/"+eve.Org+"/why", eve.Token, question, &why, http.StatusOK)
	if l := why.Limits[0]; l.Rate.Refusing != explain.NoRoom || l.NextPass != nil {
		t.Errorf("explained as %+v, %+v", l, l.Rate)
	}

	s := waitNamed(t, c.Members[1], eve.ID)
	named := fmt.Sprintf(`%s ("eve") with %s ("eve"), %s ("run \x60rm\x60")`, eve.ID, eve.Org, team.ID)
	if !has(s.Problems, named) || !has(s.Advice, "`sluice limits free "+eve.ID+"`") {
		t.Errorf("problems %q, advice %q", s.Problems, s.Advice)
	}
	if got := nodetest.Metric(t, first.Node, "sluice_limit_crowding_customers{}"); got != 1 {
		t.Errorf("the metric is %v, want 1", got)
	}
	nodetest.WaitFor(t, "the warning", func() error {
		if !slices.ContainsFunc(strings.Split(c.Log(), "\n"), func(line string) bool {
			return strings.Contains(line, "has filled its room") && strings.Contains(line, eve.ID)
		}) {
			return fmt.Errorf("no line names %s", eve.ID)
		}
		return nil
	})

	// Neither deleting the account nor a restart hides who it was.
	nodetest.Exchange(t, "DELETE", nodetest.PublicURL(first)+"/api/v1/auth/me", eve.Token, object{"password": "a fine long password"}, nil, http.StatusNoContent)
	c.Stop(0)
	c.Start(0)
	c.WaitReady()
	unharmed("after a restart", first)
	if s := waitNamed(t, first, eve.ID); !has(s.Problems, eve.ID+" (deleted)") {
		t.Errorf("problems %q", s.Problems)
	}

	var freed adminapi.FreedCustomer
	if err := nodetest.AdminPost(c.Members[2], "/v1/limits/free", adminapi.FreeCustomer{Subject: team.ID}, &freed); err != nil {
		t.Fatal(err)
	}
	if freed.Customer.ID != eve.ID || len(freed.Nodes) != 3 || !slices.ContainsFunc(freed.Nodes, func(n adminapi.NodeFreed) bool { return n.Freed > 0 }) {
		t.Errorf("%+v", freed)
	}
	nodetest.WaitFor(t, "the status is clean", func() error {
		s, err := nodetest.ClusterStatus(first)
		if err == nil && (len(s.Problems) > 0 || slices.ContainsFunc(s.Nodes, func(n adminapi.NodeStatus) bool { return len(n.Problems) > 0 })) {
			err = fmt.Errorf("problems %q, nodes %+v", s.Problems, s.Nodes)
		}
		return err
	})
	unharmed("after the command", first)
	again := check(t, first, eves[1], 1, func(int) object { return object{"key": "1.0", "limit": 1, "window_seconds": month} })
	if !again[0].Allowed {
		t.Errorf("the team's rate has not started again: %+v", again)
	}
}

func TestFree_SubjectsAndSilentNodes(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	leader, down := c.Members[c.Leader()], c.Followers()[0]
	eve, downID := nodetest.SignUp(t, leader, "eve"), c.Members[down].Node.ID()
	c.Stop(down)
	for subject, want := range map[string]string{
		"eve": eve.ID, "eve@example.com": eve.ID, eve.ID: eve.ID, eve.Org: eve.ID, "tenant:0000002a": "tenant:0000002a",
		"": "invalid_input", "tenant:00000000": "invalid_input", "tenant:2a": "invalid_input", "nobody": "not_found", "org_0": "not_found",
	} {
		var freed adminapi.FreedCustomer
		p := nodetest.AdminCall(t, leader, "/v1/limits/free", adminapi.FreeCustomer{Subject: subject}, &freed)
		if got := p.Code + freed.Customer.ID; got != want {
			t.Errorf("%q: got %q, want %q", subject, got, want)
		}
		for _, n := range freed.Nodes {
			if (n.Error != "") != (n.Node == downID) {
				t.Errorf("%q: %+v", subject, n)
			}
		}
	}
	var events operator.AuditPage
	nodetest.AdminCall(t, leader, "/v1/audit?event=limit.freed&organization_id="+eve.Org, nil, &events)
	if len(events.Data) != 4 || events.Data[0].Detail["missing_nodes"] != downID {
		t.Errorf("the audit log has %+v", events.Data)
	}
}
