package selling

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// oneSheet sells every format at one route. It needs an upstream, and the price of input.
const oneSheet = `[[routes]]
name = "models"
path = "/"
upstream = %q
credentials = ["authorization", "x-api-key", "header:x-goog-api-key"]
rules = [{ methods = ["POST"] }]

[[limits.policies]]
name = "credits"
algorithm = "balance"
by = ["owner"]
routes = ["models"]
cost_default = 4000
hold = 100
token_prices = { input = %d, cached_input = 310_000, cache_write = 3_750_000, output = 15_000_001 }
prices = [{ tags = ["small*"], token_prices = { input = 150_000, output = 600_000 } }]
`

// sheetAnswers has, by the last segment of a path, a plain response and then the events of a stream.
var sheetAnswers = func() map[string][]string {
	const (
		chat      = `"usage":{"prompt_tokens":10103,"completion_tokens":1007,"prompt_tokens_details":{"cached_tokens":10000,"cache_write_tokens":41}}`
		responses = `{"object":"response","model":"MODEL","output":[],"usage":{"input_tokens":211,"output_tokens":53,"total_tokens":264,` +
			`"input_tokens_details":{"cached_tokens":101,"cache_write_tokens":13},"output_tokens_details":{"reasoning_tokens":20}}}`
		message = `"type":"message","role":"assistant","model":"MODEL","content":[],"usage":{"input_tokens":17,` +
			`"cache_read_input_tokens":3001,"cache_creation_input_tokens":509,"output_tokens":`
		gemini = `{"candidates":[{"content":{"parts":[{"text":"Hello"}]},"finishReason":"STOP"}],"modelVersion":"MODEL","usageMetadata":{"promptTokenCount":907,` +
			`"cachedContentTokenCount":700,"toolUsePromptTokenCount":31,"candidatesTokenCount":11,"thoughtsTokenCount":97,"totalTokenCount":1046}}`
	)
	return map[string][]string{
		"completions": {
			`{"model":"MODEL","choices":[{"message":{"content":"Hello"}}],` + chat + `}`,
			`{"id":"1","model":"MODEL","choices":[{"index":0,"delta":{"role":"assistant","content":"Hello"},"finish_reason":"stop"}]}`,
			`{"id":"1","choices":[],` + chat + `}`, `[DONE]`,
		},
		"responses": {
			responses, `{"type":"response.created","response":{"model":"MODEL","usage":null}}`,
			`{"type":"response.output_text.delta","delta":"Hello"}`, `{"type":"response.completed","response":` + responses + `}`,
		},
		"embeddings": {`{"model":"MODEL","data":[],"usage":{"prompt_tokens":1009,"total_tokens":1009}}`},
		"messages": {
			`{` + message + `67}}`, `{"type":"message_start","message":{` + message + `1}}}`,
			`{"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":67}}`, `{"type":"message_stop"}`,
		},
		"generateContent":       {gemini},
		"streamGenerateContent": {"", `{"candidates":[{"content":{"parts":[{"text":"Hm"}]}}],"usageMetadata":{"promptTokenCount":907},"modelVersion":"MODEL"}`, gemini},
	}
}()

// allProviders responds with sheetAnswers. A chat stream states its usage only on request.
func allProviders(w http.ResponseWriter, r *http.Request) {
	var asked struct {
		Model   string
		Stream  bool
		Options map[string]bool `json:"stream_options"`
	}
	json.NewDecoder(r.Body).Decode(&asked)
	last := path.Base(r.URL.Path)
	model, call, _ := strings.Cut(last, ":") // Gemini has both in the path
	var answers []string
	for _, text := range sheetAnswers[cmp.Or(call, last)] {
		if unasked := strings.Contains(text, `"choices":[],`) && !asked.Options["include_usage"]; !unasked {
			answers = append(answers, strings.ReplaceAll(text, "MODEL", cmp.Or(asked.Model, model)))
		}
	}
	if asked.Stream || call == "streamGenerateContent" {
		sendEvents(w, answers[1:]...)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	io.WriteString(w, answers[0])
}

// TestPrices_OneSheetForAllClients_Long sells to the clients of OpenAI, Anthropic and Gemini. The script keeps
// its own books. Then the seller cuts the price of input to less than the discount for cached tokens was.
func TestPrices_OneSheetForAllClients_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script, s := harness.InstallPrograms(t, "testdata/models"), startPriceShop(t)(t)
	upstream, books := harness.Serve(t, http.HandlerFunc(allProviders)).URL, filepath.Join(t.TempDir(), "books.json")
	for _, input := range []int{3_000_000, 500_000} {
		s.applySettings(fmt.Sprintf(oneSheet, upstream, input))
		owners, keys, balances := map[string]string{}, map[string]string{}, map[string]string{}
		for _, kind := range []string{"chat", "responses", "embeddings", "messages", "gemini"} {
			owners[kind] = harness.Unique(kind)
			keys[kind], balances[kind] = s.prepay(owners[kind])
		}
		cmd := script("sheet.test.js")
		cmd.Env = []string{"HOME=" + t.TempDir()} // the libraries must not find a developer's own keys and addresses
		harness.RunNodeTests(t, cmd, harness.Object{"node": s.front, "keys": keys, "books": books, "prices": harness.Object{
			"large":   harness.Object{"input": input, "cached": 310_000, "written": 3_750_000, "output": 15_000_001},
			"small-1": harness.Object{"input": 150_000, "cached": 150_000, "written": 150_000, "output": 600_000},
		}})
		var owed map[string]map[string]int
		if err := json.Unmarshal(harness.ReadFile(t, books), &owed); err != nil || len(owed) != len(owners) {
			t.Fatalf("the books have %v: %v", owed, err)
		}
		for kind, owner := range owners {
			s.checkCredits(owner, balances[kind], owed[kind])
		}
	}
}
