package manual

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/longtest"
)

// allGuidesIn returns a file after a reader has followed every guide's lines for it, in this order of pages.
func allGuidesIn(t *testing.T, name, text string, pages []harness.ManualPage) string {
	t.Helper()
	heading := regexp.MustCompile(`^# (Add to|In) ` + regexp.QuoteMeta(name) + `\n`)
	for _, page := range pages {
		for _, f := range page.Blocks("toml") {
			if strings.HasPrefix(page.Name, "docs/reference/") || !heading.MatchString(f.Text) {
				continue
			}
			var err error
			if text, err = harness.Saved(t, text, f.Text); err != nil {
				t.Fatalf("%s: %v", f.Place, err)
			}
		}
	}
	return text
}

// TestManual_AllGuidesInNodeFile_Long combines the guides' lines for node.toml. Both orders together have each pair of pages both ways.
func TestManual_AllGuidesInNodeFile_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	pages := readManual(t)
	for range 2 {
		text := allGuidesIn(t, "/etc/sluice/node.toml", "edition = 2027\n", pages)
		if out, err := checkExample(t, text); err != nil {
			t.Errorf("%v\n%s\n%s", err, out, text)
		}
		slices.Reverse(pages)
	}
}

// TestManual_AllGuidesInSettingsFile_Long applies all guides' lines for settings.toml at once. A stranger must pass exactly where a
// route's rule says so.
func TestManual_AllGuidesInSettingsFile_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	n := harness.StartInitCluster(t, 1, "SLUICE_EDITION=2027", "SLUICE_TRUSTED_PROXIES=127.0.0.1")
	issuer := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(issuer.Close)
	text := allGuidesIn(t, "settings.toml", harness.ReadPage(t, "docs/start/one-node.md").Blocks("toml")[0].Text, readManual(t))
	text = regexp.MustCompile(`http://[0-9.]+:9\d{3}`).ReplaceAllString(strings.ReplaceAll(text, "https://login.example.com", issuer.URL), harness.StartApplication(t))
	n.ApplySettings(t, text)

	type rule struct {
		Methods   []string
		Anonymous bool
	}
	var settings struct {
		Routes []struct {
			Name, Parent, Path string
			Rules              []rule
		}
	}
	if err := toml.Unmarshal([]byte(text), &settings); err != nil || len(settings.Routes) < 10 {
		t.Fatalf("got %d routes and %v, want the guides' routes", len(settings.Routes), err)
	}
	rules := map[string][]rule{}
	for _, route := range settings.Routes {
		if route.Rules == nil {
			route.Rules = rules[route.Parent]
		}
		rules[route.Name] = route.Rules
		path := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(route.Path, "1")
		for _, method := range []string{"GET", "POST", "DELETE"} {
			open := false
			for _, rule := range route.Rules {
				open = open || rule.Anonymous && slices.Contains(rule.Methods, method)
			}
			described := map[string]string{"X-Forwarded-Method": method, "X-Forwarded-Host": harness.PublicHost, "X-Forwarded-Uri": path}
			check, err := harness.Send(n.URLs[0], harness.Request{Path: "/api/v1/auth/verify?described=1", Header: described, Address: harness.NewAddress()})
			if err != nil || (check.Status == http.StatusOK) != open {
				t.Errorf("a stranger's check of %s %s: got %v and %v, want it to pass: %v", method, path, check, err, open)
			}
			direct, err := harness.Send(n.URLs[0], harness.Request{Method: method, Host: harness.PublicHost, Path: path, Address: harness.NewAddress()})
			if reached := strings.HasPrefix(string(direct.Body), harness.ApplicationAnswer); err != nil || reached && !open {
				t.Errorf("a stranger's %s %s: got %v and %v, want a refusal", method, path, direct, err)
			}
		}
	}
}
