package gateway_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/gateway/chatusage"
)

const (
	chatText  = "data: {\"choices\":[{\"delta\":{\"content\":\"a\"}}],\"usage\":null}\n\n"
	chatUsage = "data: {\"choices\":[],\"usage\":{\"total_tokens\":30}}\n\n"
	chatDone  = "data: [DONE]\n\n"
)

// chatModel states the usage of a stream only on request. It echoes a body that asks for no stream.
func chatModel(w http.ResponseWriter, r *http.Request) {
	var question struct {
		Stream  bool
		Options map[string]bool `json:"stream_options"`
	}
	body, _ := io.ReadAll(r.Body)
	switch {
	case json.Unmarshal(body, &question) != nil || !question.Stream:
		w.Header().Set("X-Cost", "30")
		w.Write(body)
	case question.Options["include_usage"]:
		w.Header().Set("X-Accepted", r.Header.Get("Accept-Encoding"))
		answerAs("text/event-stream", chatText+chatUsage+chatDone)(w, r)
	default:
		answerAs("text/event-stream", chatText+chatDone)(w, r)
	}
}

func TestIncludeUsage(t *testing.T) {
	t.Parallel()
	rule := apitest.Window(1e6, 3600)
	e := apitest.StartGateway(t, chatModel, func(c *authapi.Config, r *authapi.Route) {
		r.IncludeUsage = true
		tokens := apitest.PolicyBy("tokens", rule, authapi.ByOrganization)
		tokens.Routes = []string{r.Name}
		tokens.Cost = authapi.CostSource{Header: "X-Cost", Fields: []string{"usage.total_tokens"}, Default: defaultCost}
		c.Limit.Policies = []authapi.Policy{tokens}
	})
	key, picture := e.PutKey(nil, "events:write"), strings.Repeat("x", 100_000)
	for name, tt := range map[string]struct{ body, want string }{
		"not asked":     {`{"stream":true}`, chatText + chatDone},
		"declined":      {`{"stream_options":{"include_usage":false},"stream":true}`, chatText + chatDone},
		"asked":         {`{"stream":true,"stream_options":{"include_usage":true}}`, chatText + chatUsage + chatDone},
		"a picture":     {`{"picture":"` + picture + `","stream":true}`, chatText + chatDone},
		"no stream":     {`{"stream":false}`, `{"stream":false}`},
		"a long upload": {picture, picture},
	} {
		for _, length := range []int{len(tt.body), -1} {
			before := e.Spent("tokens", rule, "org_1")
			req, _ := http.NewRequest("POST", "http://"+e.Addr+"/api/v1/events", strings.NewReader(tt.body))
			req.ContentLength, req.Header = int64(length), http.Header{"X-Api-Key": {key}, "Accept-Encoding": {"gzip"}}
			res, err := e.Client.Do(req)
			if err != nil {
				t.Fatalf("%s, length %d: %v", name, length, err)
			}
			got, err := io.ReadAll(res.Body)
			res.Body.Close()
			if err != nil || string(got) != tt.want {
				t.Errorf("%s, length %d: got %.200q and %v, want %.200q", name, length, got, err, tt.want)
			}
			if accepted := res.Header.Get("X-Accepted"); tt.want == chatText+chatDone && accepted != "identity" {
				t.Errorf("%s, length %d: the upstream was offered %q, want identity", name, length, accepted)
			}
			if paid := e.Spent("tokens", rule, "org_1") - before; paid != statedCost {
				t.Errorf("%s, length %d: paid %d, want %d", name, length, paid, statedCost)
			}
		}
	}
}

func TestIncludeUsage_HidesOnlyTheUsage(t *testing.T) {
	t.Parallel()
	for _, kept := range []string{
		chatText,
		": waiting\n",
		"data: {\"choices\":[],\"prompt_filter_results\":[]}\r\n\r\n",
		strings.Replace(chatUsage, "[]", `[{"finish_reason":"stop"}]`, 1),
		strings.Replace(chatUsage, "[]", `[],"error":{}`, 1),
		"data: " + strings.Repeat("x", 10*4096-len("data: ")) + "\n" + chatUsage,
	} {
		hidden := "id: 7\r\n" + strings.ReplaceAll(chatUsage, "\n", "\r\n")
		rest := hidden + "data: {"
		src := strings.NewReader(kept + rest)
		stream := chatusage.Hide(io.NopCloser(iotest.OneByteReader(src)))
		got := make([]byte, len(kept))
		if _, err := io.ReadFull(stream, got); err != nil || string(got) != kept || src.Len() != len(rest) {
			t.Errorf("got %.100q and %v, %d bytes late; want %.100q at once", got, err, len(rest)-src.Len(), kept)
		}
		if got, err := io.ReadAll(stream); err != nil || string(got) != "data: {" {
			t.Errorf("after %.100q: got %q and %v, want only the broken event", kept, got, err)
		}
	}
}

// Some servers take each of these for a request to stream. Without its usage, the input would be free.
func TestIncludeUsage_DisguisedStream(t *testing.T) {
	t.Parallel()
	spaces := strings.Repeat(" ", 4093)
	for _, member := range []string{
		`"stream":1`, `"stream":"true"`, `"Stream":true`, `"stream":true,"Stream":false`,
		`"stream":` + spaces + `true`, `"stream"` + spaces + `:true`, spaces + spaces + `"stream":true`, spaces + `"stream":true`,
	} {
		edited, err := io.ReadAll(chatusage.NewRequest(strings.NewReader(`{"n":1,` + member + `}`)))
		if err != nil || !json.Valid(edited) || !bytes.Contains(edited, []byte(`"include_usage":true`)) {
			t.Errorf("got %q and %v, want a request for the usage", bytes.Join(bytes.Fields(edited), []byte(" ")), err)
		}
	}
}

// FuzzIncludeUsage compares the edit of a request with encoding/json. It also reads each input as an answer.
func FuzzIncludeUsage(f *testing.F) {
	for _, seed := range []string{
		``, `{}`, `[{"stream":true}]`, `{"stream":true`, `{"stream":true,}`, chatText + chatUsage,
		" {\n\"stream\" : true }\n",
		`{"str\u0065am":true,"stream_options":null}`,
		`{"stream_options":{"include_obfuscation":false},"a":[1,{"b":"},\"\\"}],"stream":true}`,
		`{"stream":true,"stream_options":{"include_usage":true},"stream_options":{}}`,
		`{"stream":true,"stream_options":{"<<<<<<<<<<<<":1}}`,
		`{"stream":true,"stream_options":5}`,
		`{"stream":true,"stream":false,"stream_options":{},"tools":{"stream":true}}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		shown, _ := io.ReadAll(chatusage.Hide(io.NopCloser(bytes.NewReader(body))))
		if !bytes.Contains(body, []byte("_tokens")) && !bytes.Equal(shown, body) {
			t.Fatalf("the answer is %q, want it unchanged", shown)
		}

		request := chatusage.NewRequest(iotest.OneByteReader(bytes.NewReader(body)))
		length := len(body) + int(request.FixGrowth())
		edited, err := io.ReadAll(request)
		if err != nil || len(edited) != length {
			t.Fatalf("got %d bytes and %v, want %d", len(edited), err, length)
		}
		var got, want map[string]any
		if json.Unmarshal(body, &want) != nil || len(body) > 4096 { // longer members pass unread
			return
		}
		for name := range want {
			if name != "stream" && strings.EqualFold(name, "stream") { // a map forgets which came last
				return
			}
		}
		options, isObject := want["stream_options"].(map[string]any)
		editable := isObject || want["stream_options"] == nil
		adds := want["stream"] != nil && want["stream"] != false && editable && options["include_usage"] != true
		if err := json.Unmarshal(edited, &got); err != nil || request.Added() != adds {
			t.Fatalf("got %q, %v and added %v, want added %v", edited, err, request.Added(), adds)
		}
		if adds {
			sent, _ := got["stream_options"].(map[string]any)
			lostOption := len(options) == 1 && options["include_obfuscation"] == false && sent["include_obfuscation"] != false
			if sent["include_usage"] != true || lostOption {
				t.Fatalf("got the options %v, want %v and include_usage", sent, options)
			}
			want["stream_options"] = sent
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}
