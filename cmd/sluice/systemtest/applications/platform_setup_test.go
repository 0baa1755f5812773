package applications

import (
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// The pages that a platform team reads, and the names in their examples.
const (
	issuersGuide = "docs/identify/issuers.md"
	routesGuide  = "docs/protect/routes.md"
	limitsGuide  = "docs/protect/limits.md"

	guidesCustomers = "https://login.example.com/"
	guidesStaff     = "https://staff.example.com"
	guidesCI        = "https://token.actions.githubusercontent.com"
	apiAudience     = "https://api.example.com"
)

// platform is an application, three nodes from `sluice init`, and an oidc-provider each for customers and staff.
type platform struct {
	*harness.Protected
	customers, staff *oidcProvider // the staff's provider also stands in for CI
	entrances        []string      // three URLs that clients call: each node's, or always nginx's
	proxied          bool
}

// onPlatforms runs test at the gateway, and behind nginx's forward auth. Each way has its own nodes and providers.
func onPlatforms(t *testing.T, application *harness.App, test func(*testing.T, *platform)) {
	t.Run("gateway", func(t *testing.T) { test(t, startPlatform(t, application)) })
	t.Run("nginx", func(t *testing.T) {
		p := startPlatform(t, application)
		const location = "location / {\n"
		site := edited(t, harness.ManualSite(t), location, location+harness.ReadPage(t, issuersGuide).Blocks("nginx")[0].Text)
		p.entrances = slices.Repeat([]string{harness.StartSite(t, p.Protected, site)}, 3)
		p.proxied = true
		test(t, p)
	})
}

func startPlatform(t *testing.T, application *harness.App) *platform {
	t.Helper()
	c, script := harness.NewInitCluster(t, "SLUICE_TRUSTED_PROXIES=127.0.0.1"), harness.InstallPrograms(t, "testdata/oauth")
	provider := func() *oidcProvider {
		return &oidcProvider{t: t, issuer: harness.StartListening(t, script("provider.js", "http://"+harness.LoopbackAt(c.Port)))}
	}
	p := &platform{Protected: &harness.Protected{Cluster: c, App: application}, customers: provider(), staff: provider()}
	// An entry with a secret goes into node.toml first.
	harness.WriteExample(t, filepath.Join(c.Dir, "introspection.secret"), oidcSecret)
	c.InitNodes(t, 3, p.localize(t, recipe(t, issuersGuide, "introspection.url")))
	p.entrances = c.URLs
	return p
}

// recipe returns the first toml block of a page that contains text, with edits.
func recipe(t *testing.T, page, text string, edits ...string) string {
	t.Helper()
	return edited(t, harness.SettingsOfGuide(t, page, text), edits...) + "\n"
}

// edited applies pairs of an old and a new string to text. Each old string must occur.
func edited(t *testing.T, text string, edits ...string) string {
	t.Helper()
	for pair := range slices.Chunk(edits, 2) {
		if !strings.Contains(text, pair[0]) {
			t.Fatalf("want %q in:\n%s", pair[0], text)
		}
	}
	return strings.NewReplacer(edits...).Replace(text)
}

var remoteIssuer = regexp.MustCompile(`(issuer|url) = "https:.*`)

// localize puts the test's servers and files in the place of the manual's.
func (p *platform) localize(t *testing.T, settings string) string {
	t.Helper()
	settings = strings.NewReplacer(
		guidesCustomers+"oauth2/introspect", p.customers.issuer+"/token/introspection",
		guidesCustomers, p.customers.issuer, strings.TrimSuffix(guidesCustomers, "/"), p.customers.issuer,
		guidesStaff, p.staff.issuer, guidesCI, p.staff.issuer, "127.0.0.1:9000", p.App.Address, "/etc/sluice", p.Cluster.Dir,
	).Replace(settings)
	if line := remoteIssuer.FindString(settings); line != "" {
		t.Fatalf("got %s, want only issuers on loopback", line)
	}
	return settings
}

// apply adds settings to the manual's first settings file, and returns once all nodes use them.
func (p *platform) apply(t *testing.T, settings string) {
	t.Helper()
	p.Cluster.ApplySettings(t, harness.FirstSettings(t, "http://"+p.App.Address)+"\n"+p.localize(t, settings))
	p.catchUp(t)
}

// catchUp makes the changes through the first node visible on the others. A node catches up before it shows its settings.
func (p *platform) catchUp(t *testing.T) {
	t.Helper()
	for _, node := range []int{2, 3} {
		harness.Must(t, p.Cluster.AdminURL(t, node), harness.Request{Path: "/v1/settings", Header: map[string]string{"Sluice-Operator": "1"}}, http.StatusOK)
	}
}
