package systemtest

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
	"sluice/limiter/longtest"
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
	c := startInitCluster(t, 3, "SLUICE_HTTP__DRAIN_DELAY=500ms", "SLUICE_LIMITS__API_KEY__LIMIT=100000", "SLUICE_LIMITS__ANONYMOUS__LIMIT=1000")
	made := response{body: []byte(c.operate(t, 1, "key", "create", "backend", "--scope", "*", "--output", "json"))}
	key, org := made.field(t, "key"), made.field(t, "organization_id")
	return func(t *testing.T) *weatherShop {
		return &weatherShop{control: control{c, t}, front: c.urls[0], key: key, org: org, log: filepath.Join(c.dir, "sales.txt")}
	}
}

// priceExample returns one of the page's examples, with another upstream.
func priceExample(t *testing.T, example, upstream string) string {
	t.Helper()
	for _, f := range readPage(t, "docs/sell/prices.md").blocks("toml") {
		if strings.HasPrefix(f.text, "# Example: "+example+"\n") {
			return regexp.MustCompile(`https?://[^"]+`).ReplaceAllString(f.text, upstream)
		}
	}
	t.Fatalf("the page has no example %s", example)
	return ""
}

func (s *weatherShop) applyPrices(example, upstream string) {
	s.applySettings(priceExample(s.t, example, upstream))
}

// applySettings applies live settings. Those cannot bring a file of headers, which TestResale_Long covers.
func (s *weatherShop) applySettings(text string) {
	name := filepath.Join(s.dir, "settings.toml")
	writeExample(s.t, name, strings.ReplaceAll(text, "upstream_headers", "# upstream_headers"))
	s.run(1, "settings", "apply", name, "--yes")
}

// prepay gives a new customer credits. It returns the customer's key, and the path of the balance.
func (s *weatherShop) prepay(customer string) (key, balance string) {
	post := func(path, body string) response {
		return must(s.t, s.front, request{method: "POST", path: path, key: s.key, raw: body}, http.StatusCreated)
	}
	balance = "/api/v1/balances/" + post("/api/v1/balances", fmt.Sprintf(`{"policy":"credits","owner":%q}`, customer)).field(s.t, "id")
	post(balance+"/grants", `{"amount":100000000000,"reference":"payment"}`)
	return post("/api/v1/api-keys", fmt.Sprintf(`{"organization_id":%q,"name":"API","owner":%q}`, s.org, customer)).field(s.t, "key"), balance
}

// checkCredits compares a customer's balance and usage with the units by tag in want.
func (s *weatherShop) checkCredits(customer, balance string, want map[string]int) {
	s.t.Helper()
	eventually(s.t, usagePatience, "the balance and the report agree with the upstream", func() error {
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
		if err := json.Unmarshal(must(s.t, s.front, request{path: balance, key: s.key}, http.StatusOK).body, &b); err != nil {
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
	script := installPrograms(s.t, "testdata/models")
	goBuild(s.t, "docs/examples/shop", "-o", filepath.Join(s.dir, "shop"))
	writeExample(s.t, filepath.Join(s.dir, "shop.key"), s.key)
	writeExample(s.t, filepath.Join(s.dir, "webhook.secret"), exampleWebhookSecret)
	port, err := sluicetest.Ports(1)
	if err != nil {
		s.t.Fatal(err)
	}
	address := fmt.Sprint("127.0.0.1:", port)
	s.back = "http://" + address
	s.reopen(address)
	s.applyPrices("two-models", s.back)
	key, balance := s.prepay("acme")
	s.forecasts(key, "atlantis", 3, http.StatusBadGateway)

	cmd, stopFile := script("shop.test.js"), filepath.Join(s.dir, "stop")
	cmd.Env = []string{"HOME=" + s.t.TempDir()} // the libraries must not find a developer's own keys and addresses
	var clients sync.WaitGroup
	s.t.Cleanup(clients.Wait)
	clients.Go(func() { runNodeTests(s.t, cmd, object{"nodes": s.urls, "apiKey": key, "stopFile": stopFile}) })
	s.awaitSales()
	for node := 1; node <= len(s.urls); node++ {
		s.restart(node)
		s.awaitSales()
	}
	writeExample(s.t, stopFile, "")
	clients.Wait()

	want := map[string]int{"": 40000 * s.served()[product{"acme", "forecasts"}]}
	for line := range strings.Lines(s.read(s.log)) {
		var model string
		var tokens, worth int
		if _, err := fmt.Sscanf(line, "served acme tokens %d of %s worth %d", &tokens, &model, &worth); err == nil {
			want[model] += worth
		}
	}
	s.t.Logf("%d sales are worth %v", s.sales(), want)
	s.checkCredits("acme", balance, want)
}

func (s *weatherShop) sales() int { return strings.Count(s.read(s.log), "served") }

func (s *weatherShop) awaitSales() {
	want := s.sales() + 60
	eventually(s.t, usagePatience, "the shop sells", func() error {
		if n := s.sales(); n < want {
			return fmt.Errorf("%d sales are missing", want-n)
		}
		return nil
	})
}
