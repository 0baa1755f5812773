package manual

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// claim says which file tests a page's blocks of one language. Blocks of console and toml need no claim.
type claim struct {
	page, language, file string
	blocks               int // how many the file tests; 0 if it takes all that it finds
}

var claims = []claim{
	{"README.md", "", ".ci/run", 1},
	{"README.md", "sh", "deploy/check/installed", 1},
	{"README.md", "text", "cmd/sluice/docs_test.go", 1},
	{"docs/protect/from-code.md", "python", "cmd/sluice/systemtest/manual/python_test.go", 1},
	{"docs/protect/from-code.md", "go", "deploy/clients/go/manual_test.go", 0},
	{"docs/protect/from-code.md", "sh", "deploy/clients/go/manual_test.go", 1},
	{"docs/protect/from-code.md", "js", "deploy/clients/typescript/test/package.test.ts", 0},
	{"docs/protect/gateway.md", "js", "docs/examples/webapp/check/tasks.js", 1},
	{"docs/protect/envoy.md", "yaml", "deploy/check/envoydocs_test.go", 5},
	{"docs/start/cluster.md", "sh", "deploy/check/installed", 0},
	{"docs/start/one-node.md", "sh", "deploy/check/installed", 0},
	{"docs/start/one-node.md", "console", "deploy/check/installed", 0},
	{"docs/protect/proxies.md", "console", "cmd/sluice/systemtest/manual/nginx_test.go", 0},
	{"docs/protect/probe.md", "console", "cmd/sluice/systemtest/manual/nginx_test.go", 0},
	{"docs/protect/nginx.md", "diff", "cmd/sluice/systemtest/manual/nginx_test.go", 3},
	{"docs/protect/other-proxies.md", "diff", "cmd/sluice/systemtest/proxies/forwardauth_https_test.go", 4},
	{"docs/protect/proxies.md", "nginx", "cmd/sluice/systemtest/manual/nginx_test.go", 1},
	{"docs/protect/proxies.md", "caddyfile", "cmd/sluice/systemtest/manual/nginx_test.go", 1},
	{"docs/protect/nginx.md", "nginx", "cmd/sluice/systemtest/proxies/forwardauth_recipes_test.go", 2},
	{"docs/protect/nginx.md", "yaml", "cmd/sluice/systemtest/proxies/forwardauth_hosts_test.go", 1},
	{"docs/reference/forward-auth.md", "haproxy", "cmd/sluice/systemtest/proxies/balancers_test.go", 1},
	{"docs/operate/https.md", "sh", "deploy/check/systemd", 1},
	{"docs/operate/install.md", "sh", "deploy/check/containers", 7},
	{"docs/operate/install.md", "yaml", "deploy/check/containers", 1},
	{"docs/operate/containers.md", "sh", "deploy/check/containers", 10},
	{"docs/identify/accounts.md", "console", "cmd/sluice/systemtest/manual/access_test.go", 0},
	{"docs/identify/sign-in.md", "console", "cmd/sluice/systemtest/manual/access_test.go", 0},
	{"docs/protect/gateway.md", "console", "cmd/sluice/systemtest/manual/access_test.go", 0},
	{"docs/operate/mail.md", "console", "cmd/sluice/systemtest/manual/mail_test.go", 0},
	{"docs/operate/secure.md", "console", "cmd/sluice/systemtest/manual/access_test.go", 0},
	{"docs/identify/issuers.md", "console", "cmd/sluice/systemtest/manual/access_test.go", 0},
	{"docs/identify/issuers.md", "nginx", "cmd/sluice/systemtest/applications/platform_setup_test.go", 1},
	{"docs/reference/providers.md", "yaml", "deploy/check/chart", 1},
	{"docs/operate/requests.md", "ini", "cmd/sluice/systemtest/accesslog_test.go", 1},
	{"docs/operate/runbook.md", "sh", "cmd/sluice/systemtest/runbook_test.go", 0},
	{"docs/sell/prices.md", "text", "cmd/sluice/systemtest/selling/resale_test.go", 1},
	{"docs/examples/shop/README.md", "console", "cmd/sluice/systemtest/selling/shop_test.go", 0},
}

// readManual returns all pages except those of the two APIs, whose examples are generated from the OpenAPI documents.
func readManual(t *testing.T) (pages []harness.ManualPage) {
	t.Helper()
	for _, pattern := range []string{"docs/*/*.md", "docs/examples/*/*.md", "README.md", "docs/README.md"} {
		names, err := fs.Glob(os.DirFS(harness.Repository), pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("found no pages at %s: %v", pattern, err)
		}
		for _, name := range names {
			pages = append(pages, harness.ReadPage(t, name))
		}
	}
	return pages
}

// isClaimed reports whether the page's blocks of one language have their own test.
func isClaimed(p harness.ManualPage, language string) bool {
	return slices.ContainsFunc(claims, func(c claim) bool { return c.page == p.Name && c.language == language })
}

func TestManual_EveryExampleHasATest(t *testing.T) {
	t.Parallel()
	for _, page := range readManual(t) {
		for _, f := range page.Fences {
			if !isClaimed(page, f.Language) && f.Language != "console" && f.Language != "toml" {
				t.Errorf("%s: no test runs this block: mark it as console or toml, or add its test to claims", f.Place)
			}
		}
	}
	for _, c := range claims {
		if n := len(harness.ReadPage(t, c.page).Blocks(c.language)); n == 0 || c.blocks != 0 && n != c.blocks {
			t.Errorf("%+v: the page has %d such blocks", c, n)
		}
		if !strings.Contains(harness.RepositoryFile(t, c.file), path.Base(c.page)) {
			t.Errorf("%s does not read %s", c.file, c.page)
		}
	}
}

// TestManual_EditsNoFileWithSed keeps the guides readable: an operator edits a file by hand, and needs to see the result.
func TestManual_EditsNoFileWithSed(t *testing.T) {
	t.Parallel()
	inPlace := regexp.MustCompile(`\bsed\b.* (-[a-zA-Z]*i|--in-place).*`)
	for _, page := range readManual(t) {
		for _, command := range inPlace.FindAllString(harness.RepositoryFile(t, page.Name), -1) {
			t.Errorf("%s has `%s`: show the finished lines in a block of toml that begins with `# In FILE`", page.Name, command)
		}
	}
}
