package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
)

// layers is the one table of which package may import which. CONTRIBUTING.md explains it.
var layers = []area{
	{
		folder:   "cmd/sluice",
		uses:     "authapi/... bench bench/balances bench/floor bench/scale limiter/base/durable node/...",
		testsUse: "docs/docstest limiter/calendar limiter/base/longtest limiter/quota raftfsm raftfsm/fsmtest raftfsm/logstore raftfsm/state",
		rows: []string{
			". internal/clitest systemtest systemtest/netfault",
			"systemtest/applications systemtest/contract systemtest/manual systemtest/proxies systemtest/selling systemtest/upgrade",
			"systemtest/internal/harness",
			"internal/cli sluicetest systemtest/checker",
			"internal/clustercli",
			"internal/nodecli internal/probecli internal/requestcli",
			"internal/accountcli internal/backupcli internal/benchcli internal/devcluster internal/keycli internal/limitcli",
			"internal/adminclient internal/preview",
			"internal/shell",
		},
	},
	{
		folder:   "node",
		uses:     "authapi/... limiter limiter/allowance limiter/calendar limiter/base/durable limiter/quota raftfsm raftfsm/logstore raftfsm/shares raftfsm/state",
		testsUse: "docs/docstest limiter/base/longtest raftfsm/fsmtest",
		rows: []string{
			"clustertest nodetest nodetest/acmetest tracing/tracingtest",
			"nodetest/dnstest",
			".",
			"metrics",
			"admin",
			"admin/internal/status",
			"limits/crowding membership/recovery",
			"limits/rates",
			"admin/adminhttp backup limits/departure limits/quotas secret/rotation settings",
			"contents membership settings/impact",
			"config", // above consensus, gossip and peer, which have their own small Config
			"consensus admin/consolesession admin/diagnosis gossip metrics/history trust webhook",
			"internal/certificates issuers limits peer privilege config/routes",
			"adminapi",
			"datadir config/netname tomlfile",
			"accesslog backupfile clustertime internal/finding internal/span leaktest logging problem secret timeouts tracing wait",
		},
	},
	{
		folder: "authapi",
		uses:   "limiter limiter/quota/balance limiter/calendar limiter/base/checksum limiter/base/durable limiter/quota raftfsm/state",
		// Test doubles apply the real rules, and the tests of effects read settings as users write them.
		testsUse: "limiter/base/longtest node/config raftfsm/batch raftfsm/record raftfsm/recordtest raftfsm/rules",
		rows: []string{
			"apitest",
			"apitest/contract apitest/authtest apitest/authtest/idp apitest/authtest/issuertest grpcapi",
			".",
			"explain openapi/print",
			"account/oauth operator",
			"operator/internal/transfer",
			"owner",
			"prepaid",
			"usage",
			"account internal/consequence",
			"effects keycheck organization ratelimit",
			"gateway edge/idempotency internal/mailing",
			"gateway/chatusage gateway/internal/readahead internal/testhook",
			"edge",
			"edge/browser edge/internal/http2 refusal",
			"edge/callers edge/conn credential policy/advice usage/period",
			"apiconfig policy",
			"cluster edge/identity operator/importfile issuer account/password policy/route requestlog",
			"policy/param",
			"internal/header internal/mail internal/mail/mailtest internal/waiting",
			"console console/renew gubernatorpb account/hashworker histogram usage/meter policy/price internal/queue duration openapi textfile tick warning web",
		},
	},
	{
		folder: "limiter",
		rows: []string{
			". internal/sim internal/table/simulated",
			"allowance internal/debt internal/doubt internal/standin",
			"internal/ledger quota",
			"internal/tokenbucket internal/window",
			"internal/table",
			"internal/arena internal/clock internal/mapped internal/room internal/roster internal/stamps internal/wire",
			"internal/rule",
			"balance calendar checksum durable longtest",
		},
	},
	{
		folder:   "raftfsm",
		uses:     "limiter/calendar limiter/base/durable limiter/quota",
		testsUse: "limiter limiter/allowance limiter/base/longtest", // they make the IDs of quotas, and the log of real nodes
		rows: []string{
			"fsmtest",
			". recordtest",
			"rules",
			"rules/internal/notice rules/storage rules/usage",
			"batch",
			"record shares",
			"logstore state state/flatgen",
		},
	},
	{
		folder:   "bench", // it sees a cluster only through HTTP
		testsUse: "limiter/base/longtest",
		rows: []string{
			". balances floor scale",
			"internal/compare",
			"internal/capacity",
			"internal/accuracy internal/load internal/local",
			"internal/fixture internal/wire",
			"internal/apiclient",
			"internal/option internal/report internal/stats",
		},
	},
	{
		folder:   "docs",
		testsUse: "authapi/web/openapi",
		rows:     []string{"docstest"},
	},
}

// area is a folder of the module with the packages below it.
type area struct {
	folder string
	// uses are the packages of other areas that this area may import. A name that ends with "/..." includes all below it.
	uses string
	// testsUse are the packages that tests and test helpers may import in addition.
	testsUse string
	// rows are the area's packages from top to bottom, relative to folder. A package may import only those in lower rows.
	rows []string
}

// position returns the area of a package and the index of its row. The area is nil if the table lacks the package.
func position(dir string) (*area, int) {
	for i := range layers {
		for row, names := range layers[i].rows {
			for name := range strings.FieldsSeq(names) {
				if path.Join(layers[i].folder, name) == dir {
					return &layers[i], row
				}
			}
		}
	}
	return nil, 0
}

// matches reports whether one of the space-separated patterns names the package.
func matches(patterns, dir string) bool {
	return slices.ContainsFunc(strings.Fields(patterns), func(pattern string) bool {
		folder, all := strings.CutSuffix(pattern, "/...")
		return dir == folder || all && strings.HasPrefix(dir, folder+"/")
	})
}

func TestLayers_ListEveryPackage(t *testing.T) {
	t.Parallel()
	packages := modulePackages(t)
	for dir := range packages {
		if a, _ := position(dir); a == nil {
			t.Errorf("%s is not in the table of layers: add it in cmd/sluice/layers_test.go, in a row above all that it imports", dir)
		}
	}
	for _, a := range layers {
		for name := range strings.FieldsSeq(strings.Join(a.rows, " ")) {
			if dir := path.Join(a.folder, name); packages[dir] == nil {
				t.Errorf("%s does not exist: remove it from the table of layers in cmd/sluice/layers_test.go", dir)
			}
		}
	}
}

func TestLayers_ImportsPointDown(t *testing.T) {
	t.Parallel()
	const cure = "move the shared code down, or let the lower package declare a small interface"
	for dir, files := range modulePackages(t) {
		from, fromRow := position(dir)
		for _, file := range files {
			for _, spec := range file.syntax.Imports {
				imported, own := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), "sluice/")
				to, toRow := position(imported)
				switch {
				case !own || from == nil || to == nil: // TestLayers_ListEveryPackage reports missing packages
				case !file.test && !isTestHelper(dir) && isTestHelper(imported):
					t.Errorf("%s imports %s, which is only for tests", file.name, imported)
				case to == from:
					// A test may start the whole area around its package.
					if !file.test && toRow <= fromRow {
						t.Errorf("%s imports %s, which is not in a lower row of the table of layers: %s", file.name, imported, cure)
					}
				case !matches(from.uses, imported) && !((file.test || isTestHelper(dir)) && matches(from.testsUse, imported)):
					t.Errorf("%s imports %s, but %s may use only %q: %s", file.name, imported, from.folder, from.uses, cure)
				}
			}
		}
	}
}

// TestLayers_HarnessLinksNoNode keeps the system tests quick to link: each of their folders imports the harness.
func TestLayers_HarnessLinksNoNode(t *testing.T) {
	t.Parallel()
	packages, seen := modulePackages(t), map[string]bool{}
	var visit func(dir string)
	visit = func(dir string) {
		for _, file := range packages[dir] {
			for _, spec := range file.syntax.Imports {
				switch imported, own := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), "sluice/"); {
				case !own || file.test || seen[imported]:
				case imported == "node":
					t.Errorf("the harness of the system tests imports node through %s: keep that code in the folder that needs it", file.name)
				default:
					seen[imported] = true
					visit(imported)
				}
			}
		}
	}
	visit("cmd/sluice/systemtest/internal/harness")
	if len(seen) == 0 {
		t.Error("found no imports of the harness")
	}
}

// isTestHelper reports whether only tests use the package. The name of such a package, or of its folder, ends with "test".
// The limiter's simulator is one too.
func isTestHelper(dir string) bool {
	return strings.Contains(dir+"/", "test/") || dir == "limiter/internal/sim"
}

// goFile is a parsed file of the module. Of a test file only the imports are parsed.
type goFile struct {
	name   string // relative to the module's root
	test   bool
	syntax *ast.File
}

// modulePackages returns the module's Go files by their directory, for all build tags. It leaves out nested modules.
func modulePackages(t *testing.T) map[string][]goFile {
	t.Helper()
	packages, err := parseModule()
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

var parseModule = sync.OnceValues(func() (map[string][]goFile, error) {
	packages := map[string][]goFile{}
	return packages, fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entry.IsDir() {
			_, err := fs.Stat(repository, name+"/go.mod")
			if base := entry.Name(); err == nil || base[0] == '.' || base == "testdata" || base == "node_modules" {
				return fs.SkipDir
			}
			return nil
		}
		if path.Ext(name) != ".go" {
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			return err
		}
		file, mode := goFile{name: name, test: strings.HasSuffix(name, "_test.go")}, parser.ParseComments|parser.SkipObjectResolution
		if file.test {
			mode |= parser.ImportsOnly
		}
		if file.syntax, err = parser.ParseFile(token.NewFileSet(), name, text, mode); err != nil {
			return err
		}
		packages[path.Dir(name)] = append(packages[path.Dir(name)], file)
		return nil
	})
})
