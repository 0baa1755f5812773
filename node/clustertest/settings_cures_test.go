package clustertest_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// The test follows the cure of each refusal word for word.
func TestSettings_CureForAChildKeepsTheGuard(t *testing.T) {
	t.Parallel()
	const (
		read, write = `methods = ["GET"], scopes = ["events:read"]`, `methods = ["*"], scopes = ["events:write"]`
		condition   = `, environments = ["live"]`
	)
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(upstream.Close)
	for _, test := range []struct {
		name     string
		guarded  []string
		own      string
		get, del int // the statuses of a read-only key
	}{
		{"scopes by method", []string{read, write}, `methods = ["*"]`, 200, 403},
		{"a free route", []string{read, write}, `methods = ["*"], cost = 0`, 200, 403},
		{"two named methods", []string{read, write}, `methods = ["GET", "DELETE"]`, 200, 403},
		{"only reading is allowed", []string{read}, `methods = ["*"]`, 200, 405},
		{"reading is public", []string{`methods = ["GET"], anonymous = true`, write}, `methods = ["*"]`, 200, 403},
		{"a child for reading", []string{read, write}, `methods = ["GET"]`, 200, 405},
		{"a child for deleting", []string{read, write}, `methods = ["DELETE"]`, 405, 403},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
				nodetest.Generous(i, cfg)
			})).Members[0]
			var key struct{ Key string }
			nodetest.Exchange(t, "POST", nodetest.AdminURL(m)+"/keys", "", map[string]any{"name": "reader", "scopes": []string{"events:read"}}, &key, 200)
			file := func(rules ...string) string {
				list := func(rules []string) string { return "[{ " + strings.Join(rules, " }, { ") + " }]" }
				return fmt.Sprintf(`routes = [{ name = "api", path = "/v1", upstream = %q, rules = %s }, { name = "sso", path = "/v1/sso", parent = "api", rules = %s }]`,
					upstream.URL, list(test.guarded), list(rules))
			}
			text := file(test.own + condition)
			refusal := settingsCall(t, m, http.MethodPut, "/v1/settings", adminapi.SettingsPut{Text: &text, ExpectedVersion: new(uint64)}, new(adminapi.SettingsApplied))
			cure := fmt.Sprint(refusal.Detail, refusal.Errors)

			var cured []string
			if quoted := regexp.MustCompile(`(?i)add (scopes = \[.*?\])`).FindStringSubmatch(cure); quoted != nil {
				cured = []string{test.own + condition + ", " + quoted[1]}
			} else if strings.Contains(cure, "a copy of the rules of api") {
				for _, rule := range test.guarded {
					if !strings.Contains(rule, "anonymous") {
						rule += condition
					}
					cured = append(cured, rule)
				}
			} else {
				t.Fatalf("got %q, want a refusal with a cure", cure)
			}
			put(t, m, 0, file(cured...))
			for method, want := range map[string]int{"GET": test.get, "DELETE": test.del} {
				if got, _, _ := nodetest.Send(t, method, nodetest.PublicURL(m)+"/v1/sso", key.Key, nil); got != want {
					t.Errorf("%s got %d, want %d, after following %q", method, got, want, cure)
				}
			}
		})
	}
}
