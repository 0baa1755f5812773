package systemtest

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// repository is the top of the checkout.
const repository = "../../.."

// claim says which file tests a page's blocks of one language. Blocks of console and toml need no claim.
type claim struct {
	page, language, file string
	blocks               int // how many the file tests; 0 if it takes all that it finds
}

var claims = []claim{
	{"README.md", "", ".ci/run", 1},
	{"README.md", "sh", "deploy/check/installed", 1},
	{"README.md", "text", "cmd/sluice/docs_test.go", 1},
	{"docs/protect/from-code.md", "python", "cmd/sluice/systemtest/check_test.go", 1},
	{"docs/protect/from-code.md", "go", "deploy/clients/go/manual_test.go", 0},
	{"docs/protect/from-code.md", "sh", "deploy/clients/go/manual_test.go", 1},
	{"docs/protect/from-code.md", "js", "deploy/clients/typescript/test/package.test.ts", 0},
	{"docs/protect/envoy.md", "yaml", "deploy/check/envoydocs_test.go", 4},
	{"docs/start/cluster.md", "sh", "deploy/check/installed", 0},
	{"docs/start/one-node.md", "sh", "deploy/check/installed", 0},
	{"docs/start/one-node.md", "console", "deploy/check/installed", 0},
	{"docs/protect/proxies.md", "console", "cmd/sluice/systemtest/manual_nginx_test.go", 0},
	{"docs/protect/probe.md", "console", "cmd/sluice/systemtest/manual_nginx_test.go", 0},
	{"docs/protect/nginx.md", "diff", "cmd/sluice/systemtest/manual_nginx_test.go", 3},
	{"docs/protect/other-proxies.md", "diff", "cmd/sluice/systemtest/forwardauth_https_test.go", 4},
	{"docs/protect/proxies.md", "nginx", "cmd/sluice/systemtest/manual_nginx_test.go", 1},
	{"docs/protect/proxies.md", "caddyfile", "cmd/sluice/systemtest/manual_nginx_test.go", 1},
	{"docs/protect/nginx.md", "yaml", "cmd/sluice/systemtest/forwardauth_hosts_test.go", 1},
	{"docs/operate/https.md", "sh", "deploy/check/systemd", 1},
	{"docs/operate/install.md", "sh", "deploy/check/containers", 7},
	{"docs/operate/install.md", "yaml", "deploy/check/containers", 1},
	{"docs/operate/containers.md", "sh", "deploy/check/containers", 10},
	{"docs/identify/accounts.md", "console", "cmd/sluice/systemtest/manual_access_test.go", 0},
	{"docs/identify/sign-in.md", "console", "cmd/sluice/systemtest/manual_access_test.go", 0},
	{"docs/protect/gateway.md", "console", "cmd/sluice/systemtest/manual_access_test.go", 0},
	{"docs/operate/mail.md", "console", "cmd/sluice/systemtest/manual_mail_test.go", 0},
	{"docs/operate/secure.md", "console", "cmd/sluice/systemtest/manual_access_test.go", 0},
	{"docs/identify/issuers.md", "console", "cmd/sluice/systemtest/manual_access_test.go", 0},
	{"docs/identify/issuers.md", "nginx", "cmd/sluice/systemtest/platform_setup_test.go", 1},
	{"docs/identify/issuers.md", "yaml", "deploy/check/chart", 1},
	{"docs/operate/requests.md", "ini", "cmd/sluice/systemtest/accesslog_test.go", 1},
	{"docs/operate/runbook.md", "sh", "cmd/sluice/systemtest/runbook_test.go", 0},
	{"docs/sell/prices.md", "text", "cmd/sluice/systemtest/resale_test.go", 1},
	{"docs/examples/shop/README.md", "console", "cmd/sluice/systemtest/shop_test.go", 0},
}

// manualPage is a Markdown file, named by its path in the repository.
type manualPage struct {
	root   string // of the checkout, or of a release's files
	name   string
	fences []fence
}

// fence is a block of code.
type fence struct {
	place, language, text string
}

func repositoryFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func readPage(t *testing.T, name string) manualPage {
	t.Helper()
	return readPageIn(t, repository, name)
}

func readPageIn(t *testing.T, root, name string) manualPage {
	t.Helper()
	page := manualPage{root: root, name: name}
	var open *fence
	var indent string
	for i, line := range strings.Split(string(read(t, filepath.Join(root, name))), "\n") {
		before, language, found := strings.Cut(line, "```")
		border := found && strings.TrimSpace(before) == ""
		switch {
		case border && open == nil:
			open, indent = &fence{place: fmt.Sprintf("%s:%d", name, i+1), language: language}, before
		case border:
			page.fences, open = append(page.fences, *open), nil
		case open != nil:
			open.text += strings.TrimPrefix(line, indent) + "\n"
		}
	}
	if open != nil {
		t.Fatalf("%s: the block does not end", open.place)
	}
	return page
}

// readManual returns all pages except those of the two APIs, whose examples are generated from the OpenAPI documents.
func readManual(t *testing.T) (pages []manualPage) {
	t.Helper()
	for _, pattern := range []string{"docs/*/*.md", "docs/examples/*/*.md", "README.md", "docs/README.md"} {
		names, err := fs.Glob(os.DirFS(repository), pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("found no pages at %s: %v", pattern, err)
		}
		for _, name := range names {
			pages = append(pages, readPage(t, name))
		}
	}
	return pages
}

// blocks returns the page's blocks of one language.
func (p manualPage) blocks(language string) []fence {
	return slices.DeleteFunc(slices.Clone(p.fences), func(f fence) bool { return f.language != language })
}

// claimed reports whether the page's blocks of one language have their own test.
func (p manualPage) claimed(language string) bool {
	return slices.ContainsFunc(claims, func(c claim) bool { return c.page == p.name && c.language == language })
}

func TestManual_EveryExampleHasATest(t *testing.T) {
	t.Parallel()
	for _, page := range readManual(t) {
		for _, f := range page.fences {
			if !page.claimed(f.language) && f.language != "console" && f.language != "toml" {
				t.Errorf("%s: no test runs this block: mark it as console or toml, or add its test to claims", f.place)
			}
		}
	}
	for _, c := range claims {
		if n := len(readPage(t, c.page).blocks(c.language)); n == 0 || c.blocks != 0 && n != c.blocks {
			t.Errorf("%+v: the page has %d such blocks", c, n)
		}
		if !strings.Contains(repositoryFile(t, c.file), path.Base(c.page)) {
			t.Errorf("%s does not read %s", c.file, c.page)
		}
	}
}

// TestManual_EditsNoFileWithSed keeps the guides readable: an operator edits a file by hand, and needs to see the result.
func TestManual_EditsNoFileWithSed(t *testing.T) {
	t.Parallel()
	inPlace := regexp.MustCompile(`\bsed\b.* (-[a-zA-Z]*i|--in-place).*`)
	for _, page := range readManual(t) {
		for _, command := range inPlace.FindAllString(repositoryFile(t, page.name), -1) {
			t.Errorf("%s has `%s`: show the finished lines in a block of toml that begins with `# In FILE`", page.name, command)
		}
	}
}
