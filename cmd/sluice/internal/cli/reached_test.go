package cli_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"sluice/node/nodetest"
)

const reachedSettings = `
limits.api_key = { limit = 20, window = "1h" }
plans = { small = { limit = 10, window = "1h" }, large = { limit = 500, window = "1h" } }
routes = [
  { name = "app", path = "/app", upstream = "http://UPSTREAM", rules = [{ methods = ["*"] }] },
  { name = "search", path = "/search", upstream = "http://UPSTREAM", rules = [{ methods = ["*"] }] },
]
`

// TestLimitChanges_SayWhatHolds compares the warnings of each change with the requests that then pass.
func TestLimitChanges_SayWhatHolds(t *testing.T) {
	t.Parallel()
	const (
		byOrganization = `name = "shared", by = ["organization"], limit = 50, window = "1h"`
		unreached      = "is never reached, because the policy shared allows only 50"
	)
	n := startWarnedNode(t)
	for number, tt := range []struct {
		policy, before, line string
		warning              string // the only one, or ""
		passes               int
	}{
		{byOrganization, "", "key set-limit KEY --limit 200 --window 1h", unreached, 50},
		{byOrganization, "", "key update KEY --limit 200 --window 1h", unreached, 50},
		{byOrganization, "", "key set-limit KEY --limit 50 --window 1h", "", 50},
		{byOrganization, "", "owner set ORG acme --plan large", unreached, 50},
		{byOrganization, "", "owner set ORG acme --plan small", "", 10},
		{byOrganization, "", "owner set ORG acme --override api_key=70", unreached, 50},
		{byOrganization, "", "org set-plan ORG large", unreached, 50},
		{byOrganization, "owner set ORG acme --plan large", "owner set ORG acme --name Acme", "", 50},
		{byOrganization + `, routes = ["search"]`, "", "key set-limit KEY --limit 60 --window 1h", "", 60},
		{byOrganization + `, shadow = true`, "", "key set-limit KEY --limit 60 --window 1h", "", 60},
		{"", "", "key set-limit KEY --limit 60 --window day", "replaces that of 20", 60},
		{"", "", "key set-limit KEY --limit 15 --window day", "", 15},
		{"", "key set-limit KEY --limit 30 --window 1h", "owner set ORG acme --plan large", "keep their own limits", 30},
		{"", "key set-limit KEY --limit 30 --window 1h", "org set-plan ORG large", "keep their own limits", 30},
		{"", "key set-limit KEY --limit 30 --window 1h", "owner set ORG acme --override api_key=2", "keep their own limits", 30},
		{"", "key set-limit KEY --limit 30 --window 1h", "org set-overrides ORG api_key=2", "keep their own limits", 30},
		{"", "", "owner set ORG acme --override api_key=2", "", 2},
	} {
		settings := strings.ReplaceAll(reachedSettings, "UPSTREAM", n.upstream)
		if tt.policy != "" {
			settings += "limits.policies = [{ " + tt.policy + " }]"
		}
		n.run("settings apply --yes --prune " + n.file(settings))
		s := &shop{warnedNode: n}
		s.create("ORG", "org create "+string(rune('a'+number)))
		s.do("org set-seller ORG")
		var key madeKey
		if err := json.Unmarshal([]byte(s.do("key create k --organization ORG --owner acme --output json")), &key); err != nil {
			t.Fatal(err)
		}
		s.name("KEY", key.ID)
		if tt.before != "" {
			s.do(tt.before)
		}
		_, stderr := s.run(s.expand(tt.line))
		for _, warning := range []string{unreached, "replaces that of 20", "keep their own limits"} {
			n.says(tt.line, stderr, warning, warning == tt.warning)
		}
		passes := 0
		for range 80 {
			if status, _, _ := nodetest.Send(t, http.MethodGet, nodetest.PublicURL(n.member)+"/app", key.Key, nil); status == http.StatusOK {
				passes++
			}
		}
		if passes != tt.passes {
			t.Errorf("%+v: %d requests pass", tt, passes)
		}
	}
}
