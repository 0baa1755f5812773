package owner_test

import (
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func TestUpgrade_EndsOnlyTheOverridesThatItHasOutgrown(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	for owner, test := range map[string]struct{ override, want int }{"goodwill": {5, 10}, "throttled": {2, 2}, "large": {12, 12}} {
		s.patch(owner, object{"overrides": []object{{"policy": "month", "limit": test.override}}})
		s.patch(owner, object{"plan": "pro"})
		s.wantPasses(s.keyOf(owner), test.want)
	}
}

func TestUpgrade_ARefusedHoldCausesANoticeUnderEachPlan(t *testing.T) {
	t.Parallel()
	s := openShopWith(t, func(c *authapi.Config) {
		sell(c)
		c.Limit.Policies[0].NotifyAt = []int64{100}
	})
	key := s.keyOf("acme")
	s.Want(s.VerifyBearer(key), 200, "")
	for i, limit := range []int{3, 10} {
		s.Send("POST", "/api/v1/keys/verify", s.backend, object{"credential": key, "hold": limit})
		deadline := time.Now().Add(apitest.Timeout)
		for tick := time.Tick(20 * time.Millisecond); ; <-tick {
			s.Want(s.Send("GET", apitest.OrganizationsPath+s.ada.Org+"/usage/periods", s.ada.Token, nil), 200, "") // the node reports
			events := s.Send("GET", "/api/v1/audit-logs?event=quota.reached", s.ada.Token, nil).Object(t)["data"].([]any)
			if len(events) == i+1 {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("under a limit of %d, the notices are %v", limit, events)
			}
		}
		s.patch("acme", object{"plan": "pro"})
	}
}
