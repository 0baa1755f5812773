package selling

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// oneBalance is the example that sells all of OpenAI's and Anthropic's formats.
const oneBalance = "openai-anthropic"

// TestPrices_Long sells by each example of docs/sell/prices.md.
func TestPrices_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	shop := startPriceShop(t)
	for _, p := range modelProviders {
		t.Run(path.Base(p.path), func(t *testing.T) { shop(t).resell(p) })
	}
	t.Run("embeddings and free calls", func(t *testing.T) { shop(t).resellExtras() })
	t.Run("the shop across a rolling restart", func(t *testing.T) { shop(t).sellAcrossRestart() })
}

// startPriceShop starts three nodes. The function that it returns gives a subtest the seller's view of them.
func startPriceShop(t *testing.T) func(*testing.T) *weatherShop {
	// The delay lets the clients leave a node that stops.
	c := harness.StartInitCluster(t, 3, "SLUICE_HTTP__DRAIN_DELAY=500ms", "SLUICE_LIMITS__API_KEY__LIMIT=100000", "SLUICE_LIMITS__ANONYMOUS__LIMIT=1000")
	made := harness.Response{Body: []byte(c.Operate(t, 1, "key", "create", "backend", "--scope", "*", "--output", "json"))}
	key, org := made.Field(t, "key"), made.Field(t, "organization_id")
	return func(t *testing.T) *weatherShop {
		return &weatherShop{Control: harness.Control{Cluster: c, T: t}, front: c.URLs[0], key: key, org: org, log: filepath.Join(c.Dir, "sales.txt")}
	}
}

// priceExample returns one of the page's examples, with another upstream.
func priceExample(t *testing.T, example, upstream string) string {
	t.Helper()
	for _, f := range harness.ReadPage(t, "docs/sell/prices.md").Blocks("toml") {
		if strings.HasPrefix(f.Text, "# Example: "+example+"\n") {
			return regexp.MustCompile(`https?://[^"]+`).ReplaceAllString(f.Text, upstream)
		}
	}
	t.Fatalf("the page has no example %s", example)
	return ""
}

func (s *weatherShop) applyPrices(example, upstream string) {
	s.applySettings(priceExample(s.T, example, upstream))
}

// applySettings applies live settings. Those cannot bring a file of headers, which TestResale_Long covers.
func (s *weatherShop) applySettings(text string) {
	name := filepath.Join(s.Dir, "settings.toml")
	harness.WriteExample(s.T, name, strings.ReplaceAll(text, "upstream_headers", "# upstream_headers"))
	s.Run(1, "settings", "apply", name, "--yes", "--prune")
}

// prepay gives a new customer credits. It returns the customer's key, and the path of the balance.
func (s *weatherShop) prepay(customer string) (key, balance string) {
	post := func(path, body string) harness.Response {
		return harness.Must(s.T, s.front, harness.Request{Method: "POST", Path: path, Key: s.key, Raw: body}, http.StatusCreated)
	}
	balance = "/api/v1/balances/" + post("/api/v1/balances", fmt.Sprintf(`{"policy":"credits","owner":%q}`, customer)).Field(s.T, "id")
	post(balance+"/grants", `{"amount":100000000000,"reference":"payment"}`)
	return post("/api/v1/api-keys", fmt.Sprintf(`{"organization_id":%q,"name":"API","owner":%q}`, s.org, customer)).Field(s.T, "key"), balance
}

// checkCredits compares a customer's balance and usage with the units by tag in want.
func (s *weatherShop) checkCredits(customer, balance string, want map[string]int) {
	s.T.Helper()
	harness.Eventually(s.T, harness.UsagePatience, "the balance and the report agree with the upstream", func() error {
		var report struct {
			Data []struct {
				Tag   string
				Units int
			}
			Gaps []any
		}
		s.get("/usage?by=tag&policy=credits&owner="+customer, &report)
		got, sum := map[string]int{}, 0
		for _, row := range report.Data {
			if row.Units > 0 {
				got[row.Tag] = row.Units
				sum += row.Units
			}
		}
		var b struct {
			Granted, Spent, Remaining int
			Complete                  bool
		}
		if err := json.Unmarshal(harness.Must(s.T, s.front, harness.Request{Path: balance, Key: s.key}, http.StatusOK).Body, &b); err != nil {
			return err
		}
		if !maps.Equal(got, want) || len(report.Gaps) > 0 || b.Spent != sum || b.Remaining != b.Granted-sum || !b.Complete {
			return fmt.Errorf("the report has %+v and the balance %+v, want %v", report, b, want)
		}
		return nil
	})
}

// sellAcrossRestart restarts each node while OpenAI's client buys from docs/examples/shop.
func (s *weatherShop) sellAcrossRestart() {
	script := harness.InstallPrograms(s.T, "testdata/models")
	harness.GoBuild(s.T, "docs/examples/shop", "-o", filepath.Join(s.Dir, "shop"))
	harness.WriteExample(s.T, filepath.Join(s.Dir, "shop.key"), s.key)
	harness.WriteExample(s.T, filepath.Join(s.Dir, "webhook.secret"), harness.ExampleWebhookSecret)
	port, err := sluicetest.Ports(1)
	if err != nil {
		s.T.Fatal(err)
	}
	address := fmt.Sprint("127.0.0.1:", port)
	s.back = "http://" + address
	s.reopen(address)
	s.applyPrices("two-models", s.back)
	key, balance := s.prepay("acme")
	s.forecasts(key, "atlantis", 3, http.StatusBadGateway)

	cmd, stopFile := script("shop.test.js"), filepath.Join(s.Dir, "stop")
	cmd.Env = []string{"HOME=" + s.T.TempDir()} // the libraries must not find a developer's own keys and addresses
	var clients sync.WaitGroup
	s.T.Cleanup(clients.Wait)
	clients.Go(func() {
		harness.RunNodeTests(s.T, cmd, harness.Object{"nodes": s.URLs, "apiKey": key, "stopFile": stopFile})
	})
	s.awaitSales()
	for node := 1; node <= len(s.URLs); node++ {
		s.Restart(node)
		s.awaitSales()
	}
	harness.WriteExample(s.T, stopFile, "")
	clients.Wait()

	want := map[string]int{"": 40000 * s.served()[product{"acme", "forecasts"}]}
	for line := range strings.Lines(s.read(s.log)) {
		var model string
		var tokens, worth int
		if _, err := fmt.Sscanf(line, "served acme tokens %d of %s worth %d", &tokens, &model, &worth); err == nil {
			want[model] += worth
		}
	}
	s.T.Logf("%d sales are worth %v", s.sales(), want)
	s.checkCredits("acme", balance, want)
}

func (s *weatherShop) sales() int { return strings.Count(s.read(s.log), "served") }

func (s *weatherShop) awaitSales() {
	want := s.sales() + 60
	harness.Eventually(s.T, harness.UsagePatience, "the shop sells", func() error {
		if n := s.sales(); n < want {
			return fmt.Errorf("%d sales are missing", want-n)
		}
		return nil
	})
}
