package selling

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// modelAnswers has, by path, an answer of 100 input and 50 output tokens: first as a document, then as the events of a stream.
var modelAnswers = map[string][]string{
	"/v1/chat/completions": {
		`{"model":"small","choices":[{"message":{"content":"Hello"}}],"usage":{"prompt_tokens":100,"completion_tokens":50}}`,
		`{"id":"1","model":"small","choices":[{"index":0,"delta":{"role":"assistant","content":"Hel"}}],"usage":null}`,
		`{"id":"1","choices":[{"index":0,"delta":{"content":"lo"},"finish_reason":"stop"}]}`,
		`{"id":"1","choices":[],"usage":{"prompt_tokens":100,"completion_tokens":50}}`,
		`[DONE]`,
	},
	"/v1/messages": {
		`{"model":"small","content":[{"type":"text","text":"Hello"}],"usage":{"input_tokens":100,"output_tokens":50}}`,
		`{"type":"message_start","message":{"model":"small","role":"assistant","content":[],"usage":{"input_tokens":100,"output_tokens":1}}}`,
		`{"type":"content_block_start","index":0,"content_block":{"type":"text","text":""}}`,
		`{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"Hello"}}`,
		`{"type":"content_block_stop","index":0}`,
		`{"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":50}}`,
		`{"type":"message_stop"}`,
	},
}

// hostedModel answers requests that have the seller's second secret and no other credential.
func hostedModel(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	switch answers := modelAnswers[r.URL.Path]; {
	case strings.Join(r.Header.Values("Authorization"), ",") != "Bearer provider-secret-2" || r.Header.Get("X-Api-Key") != "":
		w.WriteHeader(http.StatusUnauthorized)
	case answers == nil:
		w.WriteHeader(http.StatusNoContent)
	case bytes.Contains(body, []byte("crash")):
		panic(http.ErrAbortHandler)
	case bytes.Contains(body, []byte(`"stream":true`)):
		sendEvents(w, answers[1:]...)
	default:
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, answers[0])
	}
}

// sendEvents sends server-sent events at once. If the data has a type, that is the event's name.
func sendEvents(w http.ResponseWriter, events ...string) {
	w.Header().Set("Content-Type", "text/event-stream")
	for _, data := range events {
		var event struct{ Type string }
		if json.Unmarshal([]byte(data), &event) == nil && event.Type != "" {
			fmt.Fprintf(w, "event: %s\n", event.Type)
		}
		fmt.Fprintf(w, "data: %s\n\n", data)
		w.(http.Flusher).Flush()
	}
}

// TestModelClients_Long lets the libraries openai and @anthropic-ai/sdk call a model through the gateway.
func TestModelClients_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script, model := harness.InstallPrograms(t, "testdata/models"), httptest.NewServer(http.HandlerFunc(hostedModel))
	defer model.Close()
	headers := filepath.Join(t.TempDir(), "model.headers")
	useSecret := func(secret string) {
		if err := os.WriteFile(headers, []byte("Authorization: Bearer "+secret), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	useSecret("provider-secret-1")
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Variables: []string{
		"SLUICE_LIMITS__ANONYMOUS__LIMIT=1000", "SLUICE_LIMITS__API_KEY__LIMIT=10000",
		fmt.Sprintf(`SLUICE_ROUTES=[{ name = "chat", path = "/v1", upstream = %q, upstream_headers = %q, errors = "openai",
			tag_field = "model|message.model", credentials = ["authorization", "x-api-key", "query:key"],
			rules = [{ methods = ["POST"], scopes = ["events:write"] }, { methods = ["GET"] }] }]`, model.URL, headers),
		`SLUICE_LIMITS__POLICIES=[{ name = "tokens", by = ["key"], routes = ["chat"], methods = ["POST"], limit = 2000, window = "168h",
			cost_fields = ["usage.prompt_tokens|usage.input_tokens|message.usage.input_tokens", "usage.completion_tokens|usage.output_tokens"],
			cost_per_million = [3000000, 15000000], cost_default = 100 }]`,
	}})
	node := c.URLs[0]
	a := c.RegisterSeller(t, 1)
	reader := a.NewKey(t, node, 0, "events:read").Secret

	harness.Must(t, node, harness.Request{Path: "/v1/models?key=" + reader}, http.StatusUnauthorized)
	useSecret("provider-secret-2")
	if err := syscall.Kill(c.PID(t, 1), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, harness.ReadyWithin, "the upstream gets the new secret", func() error {
		res, err := harness.Send(node, harness.Request{Path: "/v1/models?key=" + reader})
		if err == nil && res.Status != http.StatusNoContent {
			err = fmt.Errorf("got %v", res)
		}
		return err
	})
	harness.Must(t, node, harness.Request{Method: "POST", Path: "/v1/messages?key=" + reader}, http.StatusForbidden)

	keys := harness.Object{"reader": reader}
	for _, name := range []string{"openai", "anthropic", "unlucky"} {
		keys[name] = a.NewKey(t, node, 0, "events:write").Secret
	}
	cmd := script("clients.test.js")
	cmd.Env = []string{"HOME=" + t.TempDir()} // the libraries must not find a developer's own keys and addresses
	harness.RunNodeTests(t, cmd, harness.Object{"node": node, "keys": keys})

	usage := harness.Must(t, node, harness.Request{Path: "/api/v1/organizations/" + a.Organization + "/usage?by=tag&policy=tokens&format=csv", Token: a.Token}, 200)
	if !strings.Contains(usage.String(), "small,4,0,0,4200") {
		t.Errorf("want four answers of 1,050 units, got %v", usage)
	}
	if logs := c.Logs(); strings.Contains(logs, "provider-secret") || strings.Contains(logs, reader) {
		t.Error("a secret was logged")
	}
}

// TestModelLimit_Long follows the guide's limits for models, with a smaller quota.
func TestModelLimit_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := harness.InstallPrograms(t, "testdata/models")
	model := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Authorization", "Bearer provider-secret-2")
		hostedModel(w, r)
	}))
	edits := strings.NewReplacer("http://127.0.0.1:9000", model.URL, "limit = 1000", "limit = 3")
	c, newKey := harness.StartSelling(t, edits.Replace(harness.SettingsOfGuide(t, "docs/protect/tools.md", "each-model")))
	harness.RunNodeTests(t, script("modellimit.test.js"), harness.Object{"nodes": c.URLs, "key": newKey("acme")})
	if why := c.Operate(t, 2, "why", "acme"); !strings.Contains(why, `policy each-model for json:model="small": 60 of 60 used`) {
		t.Errorf("why does not name the model:\n%s", why)
	}
}
