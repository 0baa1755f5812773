package systemtest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestOperators_ChangesHoldEverywhere_Long disables a user by one node's admin listener and sees how long the others honour the
// user's token and key.
func TestOperators_ChangesHoldEverywhere_Long(t *testing.T) {
	longtest.Skip(t)
	c := harness.SharedCluster(t)
	for turn := range len(c.URLs) {
		origin := c.URLs[turn]
		a := harness.Register(t, origin)
		key := a.NewKey(t, origin, 1_000_000, "triggers:read")
		byToken := harness.Request{Path: "/api/v1/auth/me", Token: a.Token, Address: a.Address}
		byKey := harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}
		harness.Everywhere(t, c, byToken, http.StatusOK)
		harness.Everywhere(t, c, byKey, http.StatusOK)
		c.Operate(t, turn+1, "user", "disable", a.Username, "--note", "a test")
		changes(t, c, "a disabled user's key", byKey, http.StatusOK, http.StatusUnauthorized)
		changes(t, c, "a disabled user's token", byToken, http.StatusOK, http.StatusUnauthorized)

		other := turn%len(c.URLs) + 1
		c.Operate(t, other, "user", "enable", a.UserID)
		for _, url := range c.URLs {
			harness.Eventually(t, 5*time.Second, "the key works again", func() error {
				res, err := harness.Send(url, byKey)
				if err == nil && res.Status != http.StatusOK {
					err = fmt.Errorf("%v", res)
				}
				return err
			})
			harness.Must(t, url, harness.Request{Path: "/api/v1/auth/me", Token: a.Token, Address: harness.NewAddress()}, http.StatusUnauthorized)
		}

		password, _, _ := strings.Cut(c.Operate(t, other, "user", "set-password", a.Username), "\n")
		body := map[string]any{"username": a.Username, "password": password}
		harness.Must(t, origin, harness.Request{Method: "POST", Path: "/api/v1/auth/login", Address: harness.NewAddress(), Body: body}, http.StatusForbidden)
		body["new_password"] = "quite another password"
		harness.Must(t, origin, harness.Request{Method: "POST", Path: "/api/v1/auth/login", Address: harness.NewAddress(), Body: body}, http.StatusOK)

		// Of the users alone: what this test tried in vain from so many addresses fills more than a page.
		log := c.Operate(t, other, "audit", "--organization", a.Organization, "--event", "user.*")
		for _, event := range []string{"user.disabled operator:", "user.enabled operator:", "user.password_changed operator:", "user.password_changed user:"} {
			if !strings.Contains(log, event) {
				t.Errorf("no %q in\n%s", event, log)
			}
		}
	}
	// An access token outlives the rotation of the key that signed it.
	a := harness.Register(t, c.URLs[0])
	if out := c.Operate(t, 2, "cluster", "rotate-signing-key"); !strings.Contains(out, " signs from ") {
		t.Errorf("rotated: %s", out)
	}
	harness.Everywhere(t, c, harness.Request{Path: "/api/v1/auth/me", Token: a.Token, Address: a.Address}, http.StatusOK)
}

// TestOrganizations_ChangesHoldEverywhere_Long changes roles and memberships on one node and sees how long the others go by
// the old ones.
func TestOrganizations_ChangesHoldEverywhere_Long(t *testing.T) {
	longtest.Skip(t)
	c := harness.SharedCluster(t)
	for turn := range len(c.URLs) {
		origin := c.URLs[turn]

		tm := harness.NewTeam(t, origin, "admin")
		use := harness.Request{Path: "/api/v1/api-keys?organization_id=" + tm.ID, Token: tm.Member.Token, Address: tm.Member.Address}
		harness.Everywhere(t, c, use, http.StatusOK)
		tm.Owner.Act(t, origin, "PATCH", tm.Path("/members/"+tm.Member.UserID), map[string]any{"role": "member"}, http.StatusOK)
		changes(t, c, "a role", use, http.StatusOK, http.StatusForbidden)

		tm = harness.NewTeam(t, origin, "viewer")
		use = harness.Request{Path: tm.Path(""), Token: tm.Member.Token, Address: tm.Member.Address}
		harness.Everywhere(t, c, use, http.StatusOK)
		tm.Owner.Act(t, origin, "DELETE", tm.Path("/members/"+tm.Member.UserID), nil, http.StatusNoContent)
		changes(t, c, "a membership", use, http.StatusOK, http.StatusNotFound)

		tm = harness.NewTeam(t, origin, "viewer")
		use = harness.Request{Path: "/api/v1/audit-logs?organization_id=" + tm.ID + "&limit=1", Token: tm.Member.Token, Address: tm.Member.Address}
		harness.Everywhere(t, c, use, http.StatusForbidden)
		tm.Owner.Act(t, origin, "POST", tm.Path("/transfer"), map[string]any{"user_id": tm.Member.UserID}, http.StatusOK)
		changes(t, c, "a transfer", use, http.StatusForbidden, http.StatusOK)
		for _, url := range c.URLs {
			if role := tm.Owner.Act(t, url, "GET", tm.Path(""), nil, http.StatusOK).Field(t, "role"); role != "admin" {
				t.Errorf("the owner before is %s", role)
			}
		}

		tm = harness.NewTeam(t, origin, "viewer")
		secret := tm.Owner.Act(t, origin, "POST", "/api/v1/api-keys", map[string]any{
			"name": "k", "organization_id": tm.ID, "scopes": []string{"triggers:read"},
			"environment": "test", "rate_limit": map[string]any{"limit": 1_000_000, "window_seconds": 60}}, http.StatusCreated).Field(t, "key")
		use = harness.Request{Path: "/api/v1/triggers", Key: secret, Address: tm.Owner.Address}
		harness.Everywhere(t, c, use, http.StatusOK)
		tm.Owner.Act(t, origin, "DELETE", tm.Path(""), nil, http.StatusNoContent)
		changes(t, c, "a deleted organization's key", use, http.StatusOK, http.StatusUnauthorized)

		a := harness.Register(t, origin)
		use = harness.Request{Path: "/api/v1/auth/me", Token: a.Token, Address: a.Address}
		harness.Everywhere(t, c, use, http.StatusOK)
		a.Act(t, origin, "DELETE", "/api/v1/auth/me", map[string]any{"password": a.Password}, http.StatusNoContent)
		changes(t, c, "a deleted account's token", use, http.StatusOK, http.StatusUnauthorized)
	}
}

// TestLastOwner_TwoLeaveAtOnce has the two owners of an organization leave it at the same instant on two nodes: one stays.
func TestLastOwner_TwoLeaveAtOnce(t *testing.T) {
	c := harness.SharedCluster(t)
	for range 4 {
		tm := harness.NewTeam(t, c.URLs[0], "owner")
		statuses := make(chan int, 2)
		for i, a := range []harness.Account{tm.Owner, tm.Member} {
			go func() {
				res, err := harness.Send(c.URLs[i+1], harness.Request{Method: "DELETE", Path: tm.Path("/members/" + a.UserID), Token: a.Token, Address: a.Address})
				if err != nil {
					t.Error(err)
				}
				statuses <- res.Status
			}()
		}
		if sum := <-statuses + <-statuses; sum != http.StatusNoContent+http.StatusConflict {
			t.Errorf("statuses add up to %d, want one 204 and one 409", sum)
		}
	}
}
