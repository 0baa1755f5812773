package node_test

import (
	"slices"
	"strings"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

func TestLimits_SubjectsByName(t *testing.T) {
	t.Parallel()
	c := newCustomer(t, 1)
	m, owner := c.Members[0], "owner:"+c.user.Org+":cus_1"
	reset := func(subject string) (notes []string, problem string) {
		var out adminapi.LimitsReset
		p := nodetest.AdminCall(t, m, "/v1/limits/reset", adminapi.LimitsQuery{Subject: subject}, &out)
		return out.Notes, p.Detail
	}
	c.spend(m, 1000, 200)
	c.spend(m, 1, 429)
	request := c.explain(m, adminapi.LimitsQuery{Subject: owner}).LastRefusal.RequestID
	for _, subject := range []string{"cus_1", "k", c.key.Key[:12] + "…", request} {
		if p := c.explain(m, adminapi.LimitsQuery{Subject: subject, Policy: "year"}); p.Remaining != 0 {
			t.Errorf("%s has %d units left, want 0", subject, p.Remaining)
		}
	}
	if notes, problem := reset("k"); !slices.Equal(notes, []string{"year is shared and still used up: add --policy year"}) {
		t.Errorf("a reset of the key says %q, %q", notes, problem)
	}

	nodetest.SignUp(t, m, "cus_1")
	var both adminapi.LimitsExplained
	nodetest.AdminCall(t, m, "/v1/limits/explain", adminapi.LimitsQuery{Subject: "cus_1"}, &both)
	if both.Subject.Kind != "owner" || len(both.Matches) != 2 || both.Matches[1].Subject.Kind != "user" {
		t.Errorf("got %+v and %v, want the owner, and then the user", both.Subject, both.Matches)
	}
	if _, problem := reset("cus_1"); !strings.Contains(problem, owner) || !strings.Contains(problem, "usr_") {
		t.Errorf("a reset of two subjects says %q", problem)
	}
	c.spend(m, 1, 429)
	if notes, problem := reset(owner); notes != nil || problem != "" {
		t.Errorf("a reset of the owner says %q, %q", notes, problem)
	}
	if p := c.explain(m, adminapi.LimitsQuery{Subject: owner}); p.Remaining != 1000 {
		t.Errorf("%d units are left after the reset, want 1000", p.Remaining)
	}
}
