package selling

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// firstGuess is what a seller writes without the manual.
const firstGuess = `[[limits.policies]]
name = "credits"
algorithm = "balance"
by = ["owner"]
routes = ["v1"]
cost_default = 20000
cost_per_event = 15
` + firstPrices + `

[[routes]]
name = "v1"
path = "/v1"
upstream = "UPSTREAM"
tag_field = "model"
rules = [{ methods = ["*"] }]
`

const firstPrices = `cost_fields = ["usage.prompt_tokens", "usage.completion_tokens"]
prices = [{ tags = ["gpt-4o"], cost_per_million = [10_000_000, 40_000_000] }]`

// chatApplication lists one model, and responds to chats with 100 tokens of input and 50 of output. A stream states them only on request.
func chatApplication(w http.ResponseWriter, r *http.Request) {
	var asked struct {
		Model   string
		Stream  bool
		Options map[string]bool `json:"stream_options"`
	}
	const usage = `"usage":{"prompt_tokens":100,"completion_tokens":50}`
	w.Header().Set("Content-Type", "application/json")
	switch {
	case r.Method == http.MethodGet:
		fmt.Fprint(w, `{"object":"list","data":[{"id":"gpt-4o"}]}`)
	case json.NewDecoder(r.Body).Decode(&asked) != nil:
		w.WriteHeader(http.StatusBadRequest)
	case !asked.Stream:
		fmt.Fprintf(w, `{"model":%q,"choices":[{"message":{"content":"Hello"}}],%s}`, asked.Model, usage)
	default:
		var events []string
		for _, letter := range "Hello" {
			events = append(events, fmt.Sprintf(`{"model":%q,"choices":[{"delta":{"content":"%c"}}]}`, asked.Model, letter))
		}
		if asked.Options["include_usage"] {
			events = append(events, fmt.Sprintf(`{"model":%q,"choices":[],%s}`, asked.Model, usage))
		}
		sendEvents(w, append(events, "[DONE]")...)
	}
}

// startPlainShop starts one node from `sluice init`.
func startPlainShop(t *testing.T) *weatherShop {
	c := harness.StartInitCluster(t, 1, "SLUICE_LIMITS__API_KEY__LIMIT=100000", "SLUICE_LIMITS__ANONYMOUS__LIMIT=100000")
	made := harness.Response{Body: []byte(c.Operate(t, 1, "key", "create", "backend", "--scope", "*", "--output", "json"))}
	return &weatherShop{Control: harness.Control{Cluster: c, T: t}, front: c.URLs[0], key: made.Field(t, "key"), org: made.Field(t, "organization_id")}
}

// tryToApply replaces the live settings, and returns all that the command prints.
func (s *weatherShop) tryToApply(text string) (said string, err error) {
	name := filepath.Join(s.Dir, "settings.toml")
	harness.WriteExample(s.T, name, text)
	stdout, stderr, err := s.Command(s.T, 1, "settings", "apply", name, "--yes", "--prune")
	return stdout + stderr, err
}

// TestPrices_FollowingOnlyTheMessages_Long edits firstGuess as the refusals say, and then buys with OpenAI's client.
func TestPrices_FollowingOnlyTheMessages_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script, s := harness.InstallPrograms(t, "testdata/models"), startPlainShop(t)
	upstream := harness.Serve(t, http.HandlerFunc(chatApplication)).URL
	settings := firstGuess
	for _, step := range []struct{ message, old, new string }{
		{
			"write token_prices = { input = …, output = … } in place of cost_fields and cost_per_million, in the policy and in its rows",
			firstPrices, `token_prices = { input = 20_000_000, output = 80_000_000 }
prices = [{ tags = ["gpt-4o"], token_prices = { input = 10_000_000, output = 40_000_000 } }]`,
		},
		{
			`Admit only POST in the route's rules. Give each free path its own route, with exact = true and rules = [{ methods = ["GET"], cost = 0 }]`,
			`rules = [{ methods = ["*"] }]`, `rules = [{ methods = ["POST"] }]

[[routes]]
name = "models"
path = "/v1/models"
upstream = "UPSTREAM"
exact = true
rules = [{ methods = ["GET"], cost = 0 }]`,
		},
	} {
		said, err := s.tryToApply(strings.ReplaceAll(settings, "UPSTREAM", upstream))
		if err == nil || !strings.Contains(said, step.message) {
			t.Fatalf("got %v and %s\nwant a refusal with %q", err, said, step.message)
		}
		settings = strings.Replace(settings, step.old, step.new, 1)
	}
	if said, err := s.tryToApply(strings.ReplaceAll(settings, "UPSTREAM", upstream)); err != nil {
		t.Fatalf("after following the messages: %v\n%s", err, said)
	}

	want := map[string]map[string]int{"chat": {"gpt-4o": 3000}, "stream": {"gpt-4o": 3000}, "unknown": {"gpt-4o-2024-08-06": 6000}, "list": {}}
	keys, balances := map[string]string{}, map[string]string{}
	for customer := range want {
		keys[customer], balances[customer] = s.prepay(customer)
	}
	cmd := script("seller.test.js")
	cmd.Env = []string{"HOME=" + t.TempDir()} // the library must not find a developer's own keys and addresses
	harness.RunNodeTests(t, cmd, harness.Object{"node": s.front, "keys": keys})
	for customer, units := range want {
		s.checkCredits(customer, balances[customer], units)
	}
}
