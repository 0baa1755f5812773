package manual

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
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
		text := allGuidesIn(t, "/etc/sluice/node.toml", "", pages)
		if out, err := checkExample(t, text); err != nil {
			t.Errorf("%v\n%s\n%s", err, out, text)
		}
		slices.Reverse(pages)
	}
}

// startWithAllGuides starts a node from `sluice init` with all guides' lines. Each server that they name is the test's application.
// The test's own address is a trusted proxy, and so must begin with a PROXY header.
func startWithAllGuides(t *testing.T) *harness.Cluster {
	t.Helper()
	c := harness.NewInitCluster(t, "SLUICE_TRUSTED_PROXIES=127.0.0.1")
	application, peer := harness.StartApplication(t), c.InitPeerPort(1)
	harness.RunInit(t, "--dir", c.Dir, "--listen", harness.LoopbackAt(c.Port), "--upstream", application)
	text := allGuidesIn(t, "/etc/sluice/node.toml", string(harness.ReadFile(t, filepath.Join(c.Dir, "node.toml"))), readManual(t))
	text = regexp.MustCompile(`((?:upstream|issuer|endpoint|\burl) = ")https?://[^/"]+`).ReplaceAllString(text, "${1}"+application)
	text = strings.NewReplacer(
		"smtp.example.com:587", strings.TrimPrefix(application, "http://"), "/var/backups/sluice", t.TempDir(),
		"127.0.0.1:7100", harness.LoopbackAt(peer), "127.0.0.1:7101", harness.LoopbackAt(peer+1),
		"127.0.0.1:7103", harness.LoopbackAt(c.Port+1), "127.0.0.1:1050", harness.LoopbackAt(c.Port+2),
	).Replace(text)
	file, err := harness.CompleteExample(t, text+fmt.Sprintf("\n[admin]\nlisten = %q\n", harness.LoopbackAt(peer+2)))
	if err == nil {
		err = os.Symlink(file, filepath.Join(c.Dir, "node1.toml"))
	}
	if err != nil {
		t.Fatal(err)
	}
	c.URLs = []string{"http://" + harness.LoopbackAt(c.Port)}
	c.StartNode(t, 1)
	return c
}

// TestManual_AllGuidesInRunningNode_Long runs a node with all guides' lines for node.toml. A key passes at each route, and a stranger at none.
func TestManual_AllGuidesInRunningNode_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c, client := startWithAllGuides(t), harness.ClientAt("127.0.0.77")
	harness.Eventually(t, 3*harness.ReadyWithin, "the node is ready", func() error {
		if res, err := harness.Send(c.URLs[0], harness.Request{Path: "/readyz", Client: client}); err != nil || res.Status != http.StatusOK {
			return fmt.Errorf("got %v and %v", res, err)
		}
		return nil
	})
	key := c.CreateKey(t, "first")
	for _, path := range []string{"/orders", "/v1/chat/completions", "/next"} {
		r := harness.Request{Method: "POST", Host: harness.PublicHost, Path: path, Client: client, Key: key}
		if res := harness.Must(t, c.URLs[0], r, http.StatusOK); !strings.HasPrefix(string(res.Body), harness.ApplicationAnswer) {
			t.Errorf("%s with a key: got %v, want the application's response", path, res)
		}
		r.Key = ""
		harness.Must(t, c.URLs[0], r, http.StatusUnauthorized)
		for _, host := range []string{"auth.example.com", "console.example.com"} {
			r.Host = host
			if res, err := harness.Send(c.URLs[0], r); err != nil || res.Status/100 != 4 {
				t.Errorf("a stranger at %s%s: got %v and %v, want a refusal", host, path, res, err)
			}
		}
	}
	harness.Must(t, c.URLs[0], harness.Request{Host: "auth.example.com", Path: "/api/v1/auth/me", Client: client, Key: key}, http.StatusOK)
	harness.Must(t, c.URLs[0], harness.Request{Host: "console.example.com", Path: "/console/", Client: client}, http.StatusOK)
	c.Operate(t, 1, "cluster", "status")
}

// TestManual_AllGuidesInSettingsFile_Long applies all guides' lines for settings.toml at once. A stranger must pass exactly where a
// route's rule says so.
func TestManual_AllGuidesInSettingsFile_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	n := harness.StartInitCluster(t, 1, "SLUICE_TRUSTED_PROXIES=127.0.0.1")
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
