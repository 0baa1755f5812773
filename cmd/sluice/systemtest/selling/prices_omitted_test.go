package selling

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node/config"
)

// silentOmissions are the fields whose absence changes a bill without a refusal or a warning. An example is named by its comment,
// or else by its first route.
var silentOmissions = []struct{ field, examples, reason string }{
	{"policies.prices", "render convert translate transcribe", "the policy then counts requests, as a policy without prices should"},
	{"policies.prices", "openai-anthropic gemini", "all requests then pay the policy's price, which is written"},
	{
		"policies.refund", "render translate summarize two-models openai-anthropic gemini",
		"an error then pays the fixed price or the route's cost: only the seller knows whether it has caused work",
	},
	{"policies.prices.token_prices", "two-models openai-anthropic gemini", "a row takes what it leaves out from the policy"},
	{"policies.prices.cost_default", "openai-anthropic gemini", "a row takes what it leaves out from the policy"},
	{"policies.routes", "render convert translate transcribe", "all routes then pay the written price"},
	{"routes.exact", "summarize two-models gemini", "the paths below the route then have its written price"},
	{"routes.rules", "summarize", "the route then pays its parent's written prices"},
	{"routes.rules.cost", "summarize", "the route then pays its parent's written prices"},
	{"routes.parent", "convert", "the route then has no upstream, so the gateway responds with 404, and serves nothing"},
	{"routes.rules", "convert", "the route then has its parent's rules, so test keys pay too"},
	{"routes.rules.environments", "convert", "test keys then pay too. The command that creates such a key warns"},
}

// TestPrices_LeavingOutAField_Long leaves out each field of the manual's price examples in turn. The settings must
// be refused, get a new warning, or bill as before.
func TestPrices_LeavingOutAField_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := startPlainShop(t)
	upstream := harness.Serve(t, http.HandlerFunc(anyProvider)).URL
	expected := map[string]bool{} // true once it has occurred
	for _, o := range silentOmissions {
		for example := range strings.FieldsSeq(o.examples) {
			expected[o.field+" of "+example] = false
		}
	}
	for _, e := range priceExamples(t) {
		warned, err := e.findings(e.text)
		if err != nil {
			t.Fatalf("%s: %v", e.name, err)
		}
		before, outcomes := s.billOf(e, e.text, upstream), map[string]int{}
		for _, v := range e.variants(t) {
			warnings, err := e.findings(v.text)
			isNew := func(warning string) bool { return !slices.Contains(warned, warning) }
			switch {
			case err != nil:
				outcomes["refused"]++
				continue
			case slices.ContainsFunc(warnings, isNew):
				outcomes["warned"]++
				continue
			}
			difference := billsDiffer(before, s.billOf(e, v.text, upstream))
			if difference == "" {
				outcomes["billed as before"]++
				continue
			}
			outcomes["silent"]++
			key := regexp.MustCompile(`\[\d+\]`).ReplaceAllString(v.field, "") + " of " + e.name
			if _, listed := expected[key]; !listed {
				t.Errorf("%s: without %s, %s", e.name, v.field, difference)
				continue
			}
			expected[key] = true
		}
		t.Logf("%s: %v", e.name, outcomes)
	}
	for key, occurred := range expected {
		if !occurred {
			t.Errorf("%s is no exception: remove it from silentOmissions", key)
		}
	}
}

// pricedExample is a block of the manual that has prices.
type pricedExample struct {
	name, text string
	node       config.Config // has the example's routes with their files of headers
}

func priceExamples(t *testing.T) (examples []pricedExample) {
	headers := filepath.Join(t.TempDir(), "model.headers")
	harness.WriteExample(t, headers, "Authorization: Bearer secret")
	for _, page := range []string{"tutorial", "customers", "balances", "invoices", "charges", "prices"} {
		for _, f := range harness.ReadPage(t, "docs/sell/"+page+".md").Blocks("toml") {
			if !regexp.MustCompile(`(?m)^(prices|token_prices|cost_fields|cost_header) =`).MatchString(f.Text) {
				continue
			}
			e := pricedExample{
				name: regexp.MustCompile(`(?:# Example: |name = ")([\w-]+)`).FindStringSubmatch(f.Text)[1],
				text: regexp.MustCompile(`/etc/sluice/\w+\.headers`).ReplaceAllLiteralString(f.Text, headers),
			}
			if strings.Contains(e.text, `parent = "app"`) {
				e.text += harness.FirstSettings(t, "http://127.0.0.1:9000")
			}
			file := filepath.Join(t.TempDir(), "node.toml")
			harness.WriteExample(t, file, e.text)
			var err error
			if e.node, err = config.LoadUnchecked(file, nil); err != nil {
				t.Fatal(err)
			}
			examples = append(examples, e)
		}
	}
	return examples
}

// findings returns the warnings about settings in place of the example, or why they are refused.
func (e pricedExample) findings(text string) (warnings []string, err error) {
	live, err := e.node.WithSettings("settings.toml", text)
	if err != nil {
		return nil, err
	}
	for _, f := range config.Check(config.Inputs{Live: &live}) {
		if f.Refused {
			return nil, fmt.Errorf("refused: %s", f)
		}
		warnings = append(warnings, f.String())
	}
	return warnings, nil
}

type omission struct{ field, text string }

// variants returns the example without each field of its routes and policies, and of their rules and prices.
func (e pricedExample) variants(t *testing.T) (list []omission) {
	var document harness.Object
	if err := toml.Unmarshal([]byte(e.text), &document); err != nil {
		t.Fatal(err)
	}
	var omitIn func(key string, value any)
	omitIn = func(key string, value any) {
		entries, _ := value.([]any)
		for i, entry := range entries {
			table, _ := entry.(harness.Object)
			if table["name"] == "app" { // the parent is not a part of the example
				continue
			}
			for _, name := range slices.Sorted(maps.Keys(table)) {
				field, kept := fmt.Sprintf("%s[%d].%s", key, i, name), table[name]
				delete(table, name)
				text, err := toml.Marshal(document)
				if err != nil {
					t.Fatal(err)
				}
				list = append(list, omission{field, string(text)})
				table[name] = kept
				omitIn(field, kept)
			}
		}
	}
	omitIn("routes", document["routes"])
	omitIn("policies", document["limits"].(harness.Object)["policies"])
	return list
}

// anyProvider responds in the format of the request's path, and otherwise like a chat. The header X-Scene says what goes wrong.
func anyProvider(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	serves := func(p modelProvider) bool {
		return r.URL.Path == p.path || strings.HasPrefix(p.streamPath, r.URL.Path+"?")
	}
	p := modelProviders[max(slices.IndexFunc(modelProviders, serves), 0)]
	if path.Base(r.URL.Path) == "completions" && !bytes.Contains(body, []byte(`"include_usage":true`)) {
		p.events = []string{p.events[0], "[DONE]"}
	}
	switch r.Header.Get("X-Scene") {
	case "no cost":
		p.plain = `{"model":"MODEL","modelVersion":"MODEL"}`
	case "a broken stream":
		p.events = []string{`{"model":"MODEL","modelVersion":"MODEL","choices":[{"delta":{"content":"Hel"}}]}`}
	case "an error":
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	p.ServeHTTP(w, r)
}

// samples returns requests by their description: good and bad ones for each route and model.
func (e pricedExample) samples(liveKey, testKey string) map[string]harness.Request {
	models := []string{"unknown"}
	for _, row := range e.node.Limits.Policies[0].Prices {
		for _, tag := range row.Tags {
			models = append(models, strings.ReplaceAll(tag, "*", "1"))
		}
	}
	samples := map[string]harness.Request{}
	for _, r := range e.node.Routes {
		add := func(scene, model, method, below, key string) {
			streams, format := strings.HasSuffix(scene, "stream"), "application/json"
			if streams {
				format = "text/event-stream"
			}
			// The key is in both places, so that the route's credentials play no part.
			header := map[string]string{"X-Scene": scene, "X-Model": model, "Accept": format, "X-Goog-Api-Key": key}
			samples[fmt.Sprintf("%s of %s at %s", scene, model, r.Name)] = harness.Request{
				Method: method, Path: r.Path + below, Key: key, Header: header, Body: harness.Object{"stream": streams},
			}
		}
		sold := strings.Replace(r.Rules[0].Methods[0], "*", "POST", 1)
		for _, model := range models {
			for _, scene := range []string{"a response", "a stream", "a broken stream", "no cost"} {
				add(scene, model, sold, "", liveKey)
			}
		}
		add("an error", "unknown", sold, "", liveKey)
		add("another method", "unknown", "PUT", "", liveKey)
		add("another path", "unknown", sold, "/other", liveKey)
		add("a test key", "unknown", sold, "", testKey)
	}
	return samples
}

// billOf applies settings, and returns what a new customer pays for each of the example's samples, and for all of them.
func (s *weatherShop) billOf(e pricedExample, text, upstream string) map[string]int64 {
	t, policy := s.T, e.node.Limits.Policies[0]
	text = regexp.MustCompile(`https?://[^"']+`).ReplaceAllString(text, upstream)
	if said, err := s.tryToApply(strings.ReplaceAll(text, "upstream_headers", "# upstream_headers")); err != nil {
		t.Fatalf("%s: %v\n%s", e.name, err, said)
	}
	owner := harness.Unique("cus")
	call := func(method, path string, body any, status int) harness.Response {
		return harness.Must(t, s.front, harness.Request{Method: method, Path: "/api/v1" + path, Key: s.key, Body: body}, status)
	}
	books := "/organizations/" + s.org + "/usage/periods?owner=" + owner + "&policy=" + policy.Name
	if policy.Algorithm == "balance" {
		books = "/balances/" + call("POST", "/balances", harness.Object{"policy": policy.Name, "owner": owner}, http.StatusCreated).Field(t, "id")
		call("POST", books+"/grants", harness.Object{"amount": int64(1e11), "reference": "payment"}, http.StatusCreated)
	}
	newKey := func(environment string) string {
		fields := harness.Object{"organization_id": s.org, "name": "API", "owner": owner, "environment": environment}
		return call("POST", "/api-keys", fields, http.StatusCreated).Field(t, "key")
	}

	served := map[string]string{} // the samples that were not refused, by their request id
	for name, r := range e.samples(newKey("live"), newKey("test")) {
		res, err := harness.Send(s.front, r)
		if err != nil {
			t.Fatalf("%s: %s: %v", e.name, name, err)
		}
		if res.Status == http.StatusOK || res.Status == http.StatusInternalServerError {
			served[res.Header.Get("X-Request-Id")] = name
		}
	}
	bill := map[string]int64{}
	harness.Eventually(t, harness.UsagePatience, "each served request has a record", func() error {
		clear(bill)
		for line := range strings.Lines(s.Operate(t, 1, "requests", "--owner", owner, "--limit", "1000", "--output", "json")) {
			var r requestlog.Record
			if err := json.Unmarshal([]byte(line), &r); err != nil {
				return err
			}
			if name, ok := served[r.RequestID]; ok {
				bill[name] = 0
				for _, cost := range r.Costs {
					if cost.Policy == policy.Name {
						bill[name] = cost.Units
					}
				}
			}
		}
		if len(bill) != len(served) {
			return fmt.Errorf("got %d records, want %d", len(bill), len(served))
		}
		return nil
	})
	var spent struct {
		Spent int64
		Data  []struct{ Spent int64 }
	}
	if err := json.Unmarshal(call("GET", books, nil, http.StatusOK).Body, &spent); err != nil {
		t.Fatal(err)
	}
	bill[wholeBill] = spent.Spent
	for _, period := range spent.Data {
		bill[wholeBill] += period.Spent
	}
	return bill
}

const wholeBill = "the balance or invoice"

// billsDiffer describes the first difference between two bills, or returns "". A refused request pays nothing.
func billsDiffer(before, after map[string]int64) string {
	names := slices.Concat(slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(after)))
	slices.Sort(names)
	for _, name := range names {
		if before[name] != after[name] {
			return fmt.Sprintf("%s has %d units in place of %d", name, after[name], before[name])
		}
	}
	return ""
}
