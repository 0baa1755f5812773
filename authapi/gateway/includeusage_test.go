package gateway_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/gateway/chatusage"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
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
		respondAs("text/event-stream", chatText+chatUsage+chatDone)(w, r)
	default:
		respondAs("text/event-stream", chatText+chatDone)(w, r)
	}
}

func TestIncludeUsage(t *testing.T) {
	t.Parallel()
	rule := apitest.Window(1e6, 3600)
	e := apitest.StartGateway(t, chatModel, func(c *authapi.Config, r *route.Route) {
		r.IncludeUsage = true
		tokens := apitest.PolicyBy("tokens", rule, policy.ByOrganization)
		tokens.Routes = []string{r.Name}
		tokens.Cost = price.Source{Header: "X-Cost", Fields: []string{"usage.total_tokens"}, Default: defaultCost}
		c.Limit.Policies = []policy.Policy{tokens}
	})
	key, picture := e.PutKey(nil, "events:write"), strings.Repeat("x", 100_000)
	for name, tt := range map[string]struct{ body, want string }{
		"not asked":     {`{"stream":true}`, chatText + chatDone},
		"declined":      {`{"stream_options":{"include_usage":false},"stream":true}`, chatText + chatDone},
		"no object":     {`{"stream":true,"stream_options":false}`, chatText + chatDone},
		"respelled":     {`{"stream":true,"stream_options":{"include_usage":true},"Stream_options":null}`, chatText + chatDone},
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

func TestIncludeUsage_ByPath(t *testing.T) {
	t.Parallel()
	fields := price.Source{Fields: []string{"usage.total_tokens"}, Default: defaultCost, PerEvent: eventCost}
	header := price.Source{Header: "X-Cost", Default: defaultCost, PerEvent: eventCost}
	sheet := price.Source{Tokens: &price.Sheet{Input: 3e6, Output: 15e6}, Default: defaultCost}
	for name, tt := range map[string]struct {
		byPath   bool
		source   price.Source
		path     string
		upstream http.HandlerFunc
		paid     int64
		cure     string // in the status; "" if the stream is not counted there
	}{
		"a chat":                   {true, fields, "/chat/completions", chatModel, statedCost, ""},
		"another spelling":         {true, fields, "/chat/%43ompletions/", chatModel, statedCost, ""},
		"another path":             {true, fields, "/chat", chatModel, defaultCost, "exact = true and include_usage = true"},
		"a broken stream":          {true, fields, "/chat", events(chatText), eventCost, ""},
		"a cost in a header":       {true, header, "/completions", chatModel, eventCost, "Compare token_prices, cost_fields or cost_header"},
		"an upstream that ignores": {true, fields, "/completions", events(chatText + chatDone), eventCost, "may not support stream_options"},
		"ignored, by token prices": {true, sheet, "/completions", events(chatText + chatDone), defaultCost, "may not support stream_options"},
		"without the default":      {false, fields, "/chat/completions", chatModel, eventCost, "exact = true and include_usage = true"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rule := apitest.Window(1e6, 3600)
			e := apitest.StartGateway(t, tt.upstream, func(c *authapi.Config, r *route.Route) {
				r.IncludeUsageByPath = tt.byPath
				tokens := apitest.PolicyBy("tokens", rule, policy.ByOrganization)
				tokens.Routes, tokens.Cost = []string{r.Name}, tt.source
				c.Limit.Policies = []policy.Policy{tokens}
			})
			a := e.Send("POST", "/api/v1/events"+tt.path, e.PutKey(nil, "events:write"), apitest.Object{"stream": true})
			if a.Status != http.StatusOK || strings.Contains(a.Body, "total_tokens") {
				t.Errorf("got %d %s, want a stream without its usage", a.Status, a.Body)
			}
			apitest.Eventually(t, "the end of the request", func() bool { return e.Server.Gateway.DefaultCosts() != nil })
			if paid := e.Spent("tokens", rule, "org_1"); paid != tt.paid {
				t.Errorf("paid %d, want %d", paid, tt.paid)
			}
			got := e.Server.Gateway.DefaultCosts()[0]
			if (got.UnstatedStreams == 1) != (tt.cure != "") || !strings.Contains(got.StreamCure, tt.cure) {
				t.Errorf("the status has %+v, want the cure %q", got, tt.cure)
			}
		})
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

// The upstream of this test streams without usage, whatever it gets.
func TestIncludeUsage_UnreadableRequest(t *testing.T) {
	t.Parallel()
	const plain, stream = "Content-Type: application/json\r\n", `{"stream":true}`
	sized := func(header, body string) string {
		return fmt.Sprintf("%sContent-Length: %d\r\n\r\n%s", header, len(body), body)
	}
	counted := requestlog.Cost{Policy: "priced_balance", Units: eventCost, Basis: "events"}
	unreadable := requestlog.Cost{Policy: "priced_balance", Units: defaultCost, Basis: "unreadable_request"}
	whole, long := events(chatText+chatDone), strings.Repeat("x", 100_000)
	for name, tt := range map[string]struct {
		request  string
		upstream http.HandlerFunc
		want     requestlog.Cost
	}{
		"readable":          {sized(plain, stream), whole, counted},
		"readable and long": {sized(plain, `{"a":"`+long+`","stream":true}`), whole, counted},
		"no body":           {sized("Content-Type: text/plain\r\n", ""), whole, unreadable},
		"UTF-16":            {sized(plain, "{\x00}\x00"), whole, unreadable},
		"long options":      {sized(plain, `{"stream_options":"`+long+`","stream":true}`), whole, unreadable},
		"in chunks":         {plain + "Transfer-Encoding: chunked\r\n\r\n8\r\nstream=1\r\n0\r\n\r\n", whole, unreadable},
		"compressed":        {sized(plain+"content-encoding: br\r\n", stream), whole, unreadable},
		"a form":            {sized("Content-Type: application/x-www-form-urlencoded\r\n", `{"a":"&stream=1&"}`), whole, unreadable},
		"a broken stream":   {sized(plain, "stream=1"), events(chatText + failure("api_error")), counted},
		"a stated cost": {
			sized(plain, "stream=1"), events(chatText + closing), requestlog.Cost{Policy: "priced_balance", Units: statedCost, Basis: "stated"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newBillingFixture(t)
			s.changePolicies(func(p *policy.Policy) { p.Cost.PerEvent = eventCost })
			s.changeRoute(func(r *route.Route) { r.IncludeUsage = true })
			s.upstream(tt.upstream)
			io.Copy(io.Discard, s.response(s.begin("POST", "/llm", tt.request), "POST").Body)
			if got := s.awaitRecords(1)[0].Costs; !slices.Contains(got, tt.want) {
				t.Errorf("the record has the costs %+v, want %+v among them", got, tt.want)
			}
			if named := s.log.count("was not asked for the usage") > 0; named != (tt.want == unreadable) {
				t.Errorf("the log names the body as the cause: %v, want %v", named, !named)
			}
		})
	}
}
