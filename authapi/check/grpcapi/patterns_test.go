package grpcapi_test

import (
	"strconv"
	"testing"

	"sluice/authapi"
	"sluice/authapi/policy"
)

func TestShouldRateLimit_StarsAnywhere(t *testing.T) {
	t.Parallel()
	patterns := map[string]string{}
	s := newService(t, func(c *authapi.Config) {
		for i, value := range []string{"/api/*", "/api/*/action", "*.json", "/*/v*/x", "ab*ba", "/api/1/action"} {
			name := "p" + strconv.Itoa(i)
			patterns[name] = value
			c.Limit.Policies = append(c.Limit.Policies, descriptorPolicy(name, 1, 60))
			c.Limit.Descriptors = append(c.Limit.Descriptors, policy.DescriptorRule{Domain: "edge", Entries: entries("path", value), Policy: name})
		}
	})
	for value, want := range map[string]string{
		"/api/7/action": "/api/*/action", "/api/7/8/action": "/api/*/action", "/api//action": "/api/*/action", "/api/action": "/api/*",
		"/api/1/action": "/api/1/action", "/a.json": "*.json", "/api/a.json": "/api/*", "/a/v2/x/x": "/*/v*/x", "/a/v2/x/y": "",
		"abba": "ab*ba", "aba": "",
	} {
		if got := patterns[s.ask(0, descriptor("path", value)).GetStatuses()[0].GetCurrentLimit().GetName()]; got != want {
			t.Errorf("%s is counted by %q, want %q", value, got, want)
		}
		if code := s.ask(0, descriptor("path", value)).GetOverallCode(); (code == over) != (want != "") {
			t.Errorf("%s, the second time: %v", value, code)
		}
	}
	if resp := s.ask(2, descriptor("path", "/api/new")); resp.GetOverallCode() != over || header(resp, "Retry-After") != "" {
		t.Errorf("hits above the limit: %v, want no Retry-After", resp)
	}
}
