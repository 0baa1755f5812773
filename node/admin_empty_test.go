package node_test

import (
	"encoding/json"
	"testing"

	"sluice/node/nodetest"
)

// A script's unset variable must not make a call change more.
func TestEmptyValues_WidenNoCall(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Hourly)).Members[0]
	settings := map[string]any{"expected_version": 0, "text": `
limits.policies = [
  { name = "all", by = ["address"], limit = 9, window = "1h" },
  { name = "each", by = ["address", "route"], limit = 9, window = "1h" },
]
routes = [
  { name = "a", path = "/a", rules = [{ methods = ["GET"] }] },
  { name = "b", path = "/b", rules = [{ methods = ["GET"] }] },
]
`}
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(m)+"/settings", "", settings, nil, 200)
	for _, test := range []struct{ path, body, code, detail string }{
		{"/v1/limits/reset", `{"subject":"192.0.2.1","policy":""}`, "invalid_input", "policy is empty"},
		{"/v1/limits/reset", `{"subject":"192.0.2.1","Policy":""}`, "invalid_input", "policy is empty"},
		{"/v1/limits/reset", `{"subject":"192.0.2.1","policy":"each","route":""}`, "invalid_input", "route is empty"},
		{"/v1/webhooks/test", `{"webhook":""}`, "invalid_input", "webhook is empty"},
		{"/v1/webhooks/test", `{"webhook":" "}`, "invalid_input", "webhook is empty"},
		{"/v1/tokens/revoke", `{"token":"","issuer":"i","subject":"s"}`, "invalid_input", "token is empty"},
		{"/v1/tokens/revoke", `{"token_id":"","issuer":"i","subject":"s"}`, "invalid_input", "token_id is empty"},
		{"/v1/organizations/org_1/owners//delete", `{}`, "not_found", "an id is missing"},
	} {
		if err := nodetest.AdminPost(m, test.path, json.RawMessage(test.body), new(any)); !nodetest.Refused(err, test.code, test.detail) {
			t.Errorf("%s %s: got %v, want %s with %q", test.path, test.body, err, test.code, test.detail)
		}
	}
	for _, body := range []string{
		`{"subject":"192.0.2.1"}`,
		`{"subject":"192.0.2.1","policy":null}`,
		`{"subject":"192.0.2.1","policy":"all","route":""}`, // as an explanation names this policy
	} {
		if err := nodetest.AdminPost(m, "/v1/limits/reset", json.RawMessage(body), new(any)); err != nil {
			t.Errorf("a reset with %s: %v, want success", body, err)
		}
	}
}
