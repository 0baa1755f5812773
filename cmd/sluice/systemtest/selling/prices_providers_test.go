package selling

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// modelProvider is the API of a hosted model. The answers follow the types in openai 7.79, @anthropic-ai/sdk 1.25 and
// @google/genai 2.32.
type modelProvider struct {
	example          string // in docs/sell/prices.md
	path, streamPath string
	keyHeader        string
	unsold           string // a path that states no cost
	cheapModel       string // its tokens cost a third

	usage, plain string // USAGE and MODEL are replaced in plain and events
	events       []string
	tokens, fees int // what the answer costs with the expensive model
}

// cachedPrompt is the cost of 1,000 input tokens, 20,000 read from the cache, 200 of output and 800 of thinking.
const cachedPrompt = 1000*3 + 20000*0.3 + (200+800)*15

var modelProviders = []modelProvider{
	chatProvider(`{"prompt_tokens":25000,"completion_tokens":1000,"total_tokens":26000,"completion_tokens_details":{"reasoning_tokens":800},`+
		`"prompt_tokens_details":{"cached_tokens":20000,"cache_write_tokens":4000}}`, cachedPrompt+4000*3.75),
	chatProvider(`{"prompt_tokens":20,"completion_tokens":100,"total_tokens":8120}`, 20*3+8100*15), // thinking is only in the total
	{
		example: oneBalance, path: "/v1/responses", unsold: "/v1/responses/resp_1/cancel", cheapModel: "gpt-5-mini",
		usage: `{"input_tokens":25000,"input_tokens_details":{"cached_tokens":20000,"cache_write_tokens":4000},` +
			`"output_tokens":1000,"output_tokens_details":{"reasoning_tokens":800},"total_tokens":26000}`,
		plain: `{"object":"response","error":null,"model":"MODEL","output":[],"usage":USAGE}`,
		events: []string{
			`{"type":"response.created","response":{"error":null,"model":"MODEL","usage":null}}`,
			`{"type":"response.output_text.delta","delta":"Hello"}`,
			`{"type":"response.completed","response":{"error":null,"model":"MODEL","usage":USAGE}}`,
		},
		tokens: cachedPrompt + 4000*3.75,
	},
	{
		example: oneBalance, path: "/v1/messages", unsold: "/v1/messages/batches", cheapModel: "claude-haiku-4-5",
		usage: `"input_tokens":1000,"cache_read_input_tokens":20000,"cache_creation_input_tokens":150000,` +
			`"cache_creation":{"ephemeral_5m_input_tokens":100000,"ephemeral_1h_input_tokens":50000}`,
		plain: `{"type":"message","model":"MODEL","content":[],"usage":{USAGE,` + anthropicOutput + `}}`,
		events: []string{
			`{"type":"message_start","message":{"model":"MODEL","content":[],"usage":{USAGE,"output_tokens":1}}}`,
			`{"type":"content_block_delta","index":0,"delta":{"type":"thinking_delta","thinking":"Hm"}}`,
			`{"type":"message_delta","usage":{"input_tokens":1000,"cache_read_input_tokens":null,` + anthropicOutput + `}}`,
			`{"type":"message_stop"}`,
		},
		tokens: cachedPrompt + 100000*3.75 + 50000*6, fees: 2 * 10000,
	},
	{
		example: "gemini", path: geminiModel + ":generateContent", streamPath: geminiModel + ":streamGenerateContent?alt=sse",
		keyHeader: "X-Goog-Api-Key", unsold: geminiModel + ":batchGenerateContent", cheapModel: "gemini-2.5-flash",
		usage: `{"promptTokenCount":21000,"cachedContentTokenCount":20000,"toolUsePromptTokenCount":70,` +
			`"candidatesTokenCount":200,"thoughtsTokenCount":800,"totalTokenCount":22070}`,
		plain: `{"candidates":[{"finishReason":"STOP"}],"usageMetadata":USAGE,"modelVersion":"MODEL"}`,
		events: []string{
			`{"candidates":[{}],"usageMetadata":{"promptTokenCount":21000,"candidatesTokenCount":5},"modelVersion":"MODEL"}`,
			`{"candidates":[{"finishReason":"STOP"}],"usageMetadata":USAGE,"modelVersion":"MODEL"}`,
		},
		tokens: cachedPrompt + 70*3,
	},
}

const (
	anthropicOutput = `"output_tokens":1000,"output_tokens_details":{"thinking_tokens":800},"server_tool_use":{"web_search_requests":2}`
	geminiModel     = "/v1beta/models/gemini-2.5-flash"
)

func chatProvider(usage string, cost int) modelProvider {
	return modelProvider{
		example: oneBalance, path: "/v1/chat/completions", unsold: "/v1/chat/completions/chatcmpl-1", cheapModel: "gpt-5-mini-2025-08-07",
		usage: usage, tokens: cost,
		plain: `{"model":"MODEL","choices":[{"message":{"content":"Hello"}}],"usage":USAGE}`,
		events: []string{
			`{"model":"MODEL","choices":[{"delta":{"content":"Hello"}}],"usage":null}`, `{"model":"MODEL","choices":[],"usage":USAGE}`, `[DONE]`,
		},
	}
}

// ServeHTTP answers any request, in the format and with the model that its headers name.
func (p modelProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	fill := strings.NewReplacer("USAGE", p.usage, "MODEL", r.Header.Get("X-Model"))
	w.Header().Set("Content-Type", r.Header.Get("Accept"))
	if r.Header.Get("Accept") == "application/json" {
		fill.WriteString(w, p.plain)
		return
	}
	for _, data := range p.events {
		fmt.Fprintf(w, "data: %s\n\n", fill.Replace(data))
		w.(http.Flusher).Flush()
	}
}

// resell buys a plain answer and a stream from a cheap model and from an unknown one.
func (s *weatherShop) resell(p modelProvider) {
	upstream := httptest.NewServer(p)
	defer upstream.Close()
	s.applyPrices(p.example, upstream.URL)
	customer := harness.Unique("cus")
	key, balance := s.prepay(customer)
	header, want := map[string]string{cmp.Or(p.keyHeader, "X-Api-Key"): key}, map[string]int{}
	harness.Must(s.T, s.front, harness.Request{Path: p.path, Header: header}, http.StatusMethodNotAllowed)
	harness.Must(s.T, s.front, harness.Request{Method: "POST", Path: p.unsold, Header: header, Raw: "{}"}, http.StatusNotFound)
	for format, path := range map[string]string{"application/json": p.path, "text/event-stream": cmp.Or(p.streamPath, p.path)} {
		for model, cost := range map[string]int{p.cheapModel: p.tokens/3 + p.fees, "unknown": p.tokens + p.fees} {
			header["Accept"], header["X-Model"] = format, model
			harness.Must(s.T, s.front, harness.Request{Method: "POST", Path: path, Header: header, Raw: "{}"}, http.StatusOK)
			want[model] += cost
		}
		s.checkCredits(customer, balance, want)
	}
}

// resellExtras makes the other calls of the example oneBalance. Only the embeddings cost something, whichever model they name.
func (s *weatherShop) resellExtras() {
	upstream := harness.Serve(s.T, modelProvider{plain: `{"model":"MODEL","usage":{"prompt_tokens":1000,"total_tokens":1000}}`})
	s.applyPrices(oneBalance, upstream.URL)
	key, balance := s.prepay("searcher")
	header := map[string]string{"Accept": "application/json", "X-Model": "gpt-5-mini"}
	harness.Must(s.T, s.front, harness.Request{Path: "/v1/models", Key: key, Header: header}, http.StatusOK)
	harness.Must(s.T, s.front, harness.Request{Method: "DELETE", Path: "/v1/models/tuned", Key: key}, http.StatusNotFound)
	for _, path := range []string{"/v1/messages/count_tokens", "/v1/embeddings"} {
		harness.Must(s.T, s.front, harness.Request{Method: "POST", Path: path, Key: key, Header: header, Raw: "{}"}, http.StatusOK)
	}
	s.checkCredits("searcher", balance, map[string]int{"gpt-5-mini": 130})
}
