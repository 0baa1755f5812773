package price

import (
	"bytes"
	"compress/flate"
	"math"
	"net/http"
	"strings"
	"testing"
)

const sse, plainJSON, lines = "text/event-stream", "application/json", "application/x-ndjson"

// read returns a complete 200, which it has scanned byte by byte.
func read(kind, body string, tagger *Tagger, finders ...*Finder) *Answer {
	a := &Answer{Status: 200, Header: http.Header{"Content-Type": {kind}}, Trailer: http.Header{}, Ended: true, Complete: true}
	a.Delivered = int64(len(body))
	a.Body = NewBody(a.Header, finders, tagger)
	for i := range len(body) {
		a.Body.Scan([]byte{body[i]})
	}
	a.Body.Close()
	return a
}

func stream(data ...string) string { return "data: " + strings.Join(data, "\n\ndata: ") + "\n\n" }

func TestJudge(t *testing.T) {
	const start, text, usage, failure = `{"type":"message_start","n":101}`, `{"text":"error"}`, `{"n":150}`, `{"error":{"code":400}}`
	const overloaded = `{"type":"error","error":{"type":"overloaded_error"}}`
	m, _ := Compile(Source{Header: "X-Cost", Fields: []string{"n"}})
	for name, tt := range map[string]struct {
		kind, header, body, trailer string
		cost                        int64
		outcome                     Outcome
	}{
		"header of 0 and fields":    {sse, "0", stream(start, usage), "", 150, Stated},
		"greater header":            {sse, "200", stream(usage), "", 200, Stated},
		"header of 0 in a stream":   {sse, "0", stream(text), "", 0, Unpriced},
		"header of 0 before text":   {"text/plain", "0", "words", "", 0, Unpriced},
		"header of 0 in a document": {plainJSON, "0", text, "", 0, Stated},
		"events of 0":               {sse, "", stream(`{"n":0}`, `{"n":0}`), "", 0, Unpriced},
		"lines of 0":                {lines, "", `{"n":0}`, "", 0, Unpriced},
		"higher trailer":            {sse, "1", stream(text), "90", 90, Stated},
		"trailer of 0":              {sse, "90", stream(text), "0", 0, Stated},
		"error first":               {sse, "", ": hello\n\n" + stream(`{"type":"ping"}`, failure, "[DONE]"), "", 0, Unserved},
		"named error":               {sse, "", "event: error\r\ndata: busy\r\n\r\n", "", 0, Unserved},
		"error in a document":       {plainJSON, "", failure, "", 0, Unserved},
		"error after the opening":   {sse, "", stream(start, failure), "", 101, Stated},
		"error late":                {sse, "", stream(start, text, failure, "[DONE]"), "", 101, Unpriced},
		"error without a line end":  {sse, "", stream("words") + "data: " + failure, "", 0, Unpriced},
		"error event in the middle": {sse, "", stream(start, `{"type":"error"}`, text), "", 101, Unpriced},
		"failed response":           {sse, "", stream(start, text, `{"type":"response.failed"}`), "", 101, Unpriced},
		"error in the last line":    {lines, "", usage + "\n" + `{"error":"busy"}`, "", 150, Unpriced},
		"error in the last element": {plainJSON, "", "[" + usage + "," + failure + "]", "", 150, Unpriced},
		"error in an earlier line":  {lines, "", failure + "\n" + usage, "", 150, Stated},
		"no error":                  {sse, "", stream(usage, `{"error":null,"errors":"a","x":{"error":"a","type":"error"}}`), "", 150, Stated},
		"only the opening":          {sse, "", stream(start, text), "", 101, Unpriced},
		"a relay adds the end":      {sse, "", stream(start, text, `{"type":"message_stop"}`, "[DONE]"), "", 101, Unpriced},
		"only input has a price":    {sse, "", stream(start, text, `{"type":"message_delta"}`), "", 101, Stated},
		"half an event":             {sse, "", stream(usage) + `data: {"text":"a`, "", 150, Unpriced},
		"half a document":           {plainJSON, "", `{"n":150,"text":"a`, "", 150, Unpriced},
		"overloaded":                {sse, "", stream(start, text, overloaded), "", 101, ProviderFault},
		"overloaded at once":        {sse, "", stream(overloaded), "", 0, ProviderFault},
		"api_error":                 {sse, "", stream(start, text, `{"error":{"type":"api_error"},"type":"error"}`), "", 101, ProviderFault},
		"server_error in a chat":    {sse, "", stream(text, `{"error":{"type":"server_error","code":null}}`, "[DONE]"), "", 0, ProviderFault},
		"server_error as a code":    {lines, "", text + `{"error":{"code":"server_error"}}`, "", 0, ProviderFault},
		"server_error as an event":  {sse, "", stream(text, `{"type":"error","code":"server_error"}`), "", 0, ProviderFault},
		"a response's own fault":    {sse, "", stream(text, `{"type":"response.failed","response":{"error":{"code":"server_error"}}}`), "", 0, ProviderFault},
		"OpenAI's overload":         {sse, "", stream(text, `{"error":{"type":"x","code":"server_is_overloaded"}}`), "", 0, ProviderFault},
		"Gemini's 503":              {sse, "", stream(usage, `{"error":{"code":503,"message":"a"}}`), "", 150, ProviderFault},
		"Gemini's array":            {plainJSON, "", `[{"candidates":[],"n":150},{"error":{"status":"UNAVAILABLE"}}]`, "", 150, ProviderFault},
		"vLLM's 500":                {sse, "", stream(text, `{"error":{"type":"InternalServerError","code":500}}`, "[DONE]"), "", 0, ProviderFault},
		"llama.cpp's messages":      {sse, "", stream(start, text) + "event: error\n" + stream(`{"type":"server_error"}`), "", 101, ProviderFault},
		"a status as text":          {lines, "", text + `{"error":"a","status":"502"}`, "", 0, ProviderFault},
		"a private code":            {sse, "", stream(text, `{"error":{"code":5001}}`), "", 0, Unpriced},
		"a status in the output":    {sse, "", stream(text, `{"status":500}`), "", 0, Unpriced},
		"output after a fault":      {sse, "", stream(start, overloaded, text), "", 101, Unpriced},
		"an error after a fault":    {sse, "", stream(start, text, overloaded, failure), "", 101, Unpriced},
		"a quoted fault":            {sse, "", stream(text, `{"error":{"message":"server_error","param":"api_error"}}`), "", 0, Unpriced},
		"a code in the output":      {sse, "", stream(text, `{"code":"server_error"}`), "", 0, Unpriced},
		"dictated error":            {"text/plain", "", failure, "", 0, Unpriced},
	} {
		a := read(tt.kind, tt.body, nil, m)
		a.Header.Set("X-Cost", tt.header)
		a.Trailer.Set("X-Cost", tt.trailer)
		if cost, outcome := m.Judge(a); cost != tt.cost || outcome != tt.outcome {
			t.Errorf("%s: cost %d and outcome %d, want %d and %d", name, cost, outcome, tt.cost, tt.outcome)
		}
	}
}

// TestAddEvents has streams that break off. A token of input costs 1,000, one of output 10, and an event 1.
func TestAddEvents(t *testing.T) {
	chunk := func(choice string) string { return `{"model":"m","choices":[{"index":0,` + choice + `}],"usage":null}` }
	named := func(name, rest string) string {
		return "event: " + name + "\n" + stream(`{"type":"`+name+`"`+rest+"}")
	}
	word, role := chunk(`"delta":{"content":"a"}`), chunk(`"delta":{"role":"assistant","content":""}`)
	gemini := func(usage string) string {
		return `{"candidates":[{"content":{"parts":[{"text":"a"}]}}],"usage":{` + usage + `}}`
	}
	m, _ := Compile(Source{
		Fields: []string{"usage.in|message.usage.in", "usage.out|message.usage.out", "usage.cached"}, PerMillion: []int64{1000e6, 10e6, -1e6}, PerEvent: 1,
	})
	const bound = 9
	for name, tt := range map[string]struct {
		kind, body string
		want       int64
	}{
		"chat":                 {sse, stream(`{"choices":[],"id":"a"}`, role, word, word, chunk(`"delta":{},"finish_reason":"stop"`), "[DONE]"), 2},
		"reasoning":            {sse, stream(chunk(`"delta":{"reasoning_content":"a"}`), chunk(`"delta":{"content":null,"reasoning":"a"}`)), 2},
		"a tool call":          {sse, stream(chunk(`"delta":{"tool_calls":[{"function":{"arguments":"{"}}]}`)), 1},
		"completions":          {sse, stream(chunk(`"text":"a"`), chunk(`"text":"","logprobs":{"tokens":["a"]}`), chunk(`"text":""`)), 2},
		"the provider's fault": {sse, stream(word, `{"error":{"code":500,"type":"server_error"}}`), 1},
		"another error":        {sse, stream(word, `{"error":{"code":400}}`), 1},
		"an error first":       {sse, stream(`{"error":"a"}`), 0},
		"keep-alives":          {sse, ": a\n\n" + stream("", "{}", `{"type":"keepalive"}`, word), 1},
		"half an event":        {sse, stream(word) + "data: " + word[:len(word)-1], 1},
		"placeholders":         {sse, stream(gemini(`"out":0`), `{"usage":{"out":0}}`, gemini(`"in":0,"out":0`)), 2},
		"a running cost":       {sse, stream(gemini(`"in":1,"out":4`), gemini(`"in":1,"out":8`)), 1080},
		"a repeated cost":      {sse, stream(gemini(`"in":1`), gemini(`"in":1`), gemini(`"in":1`)), 1002},
		"a discount":           {sse, stream(gemini(`"in":1`), word, gemini(`"cached":100`)), 902},
		"the usage has come":   {sse, stream(word, word, `{"choices":[],"usage":{"in":1,"out":2}}`), 1020},
		"an array":             {plainJSON, "[" + gemini(`"in":1`) + "," + gemini(""), 1001},
		"lines":                {lines, `{"response":"a"}` + "\n" + `{"token":7}` + "\n", 2},
		"plain words":          {sse, stream("a", "b", "c"), 3},
		"the bound":            {sse, stream(gemini(`"in":1`)) + strings.Repeat(stream(word), 20), 1000 + bound},
		"messages": {sse, named("message_start", `,"message":{"usage":{"in":2,"out":1}}`) + named("content_block_start", "") + named("ping", "") +
			named("content_block_delta", `,"delta":{"thinking":"a"}`) + named("content_block_stop", "") +
			named("content_block_delta", `,"delta":{"partial_json":"{"}`) + named("error", `,"code":500`), 2012},
		"responses": {sse, named("response.created", "") + named("response.output_item.added", "") +
			named("response.reasoning_summary_text.delta", `,"delta":"a"`) + named("response.function_call_arguments.delta", `,"delta":"{"`) +
			named("response.output_text.delta", `,"delta":"a"`) + named("response.output_text.done", `,"text":"a"`) + named("response.failed", ""), 3},
	} {
		a := read(tt.kind, tt.body, nil, m)
		a.Ended, a.Complete = false, false
		stated, outcome := m.Judge(a)
		if cost := m.AddEvents(a, stated, bound); cost != tt.want || outcome != Counted {
			t.Errorf("%s: cost %d and outcome %d, want %d and %d", name, cost, outcome, tt.want, Counted)
		}
	}
}

func TestJudge_CountsOnlyReadableStreams(t *testing.T) {
	m, _ := Compile(Source{Header: "X-Cost", PerEvent: 1})
	for _, h := range []http.Header{
		{"Content-Type": {sse}, "Content-Encoding": {"br"}}, {"Content-Type": {"text/plain"}}, {"Content-Type": {plainJSON}, "Content-Length": {"9"}},
	} {
		a := &Answer{Status: 200, Header: h, Body: NewBody(h, []*Finder{m}, nil)}
		a.Body.Scan([]byte(`[{"a":1}]`))
		a.Body.Close()
		if _, outcome := m.Judge(a); outcome != Unpriced {
			t.Errorf("%v: outcome %d, want %d", h, outcome, Unpriced)
		}
	}
	asked := http.Header{"Accept-Encoding": {"br"}}
	NewTable(Source{Header: "X-Cost", PerEvent: 1}, nil).At("").AllFields.Prepare(asked)
	if got := asked.Get("Accept-Encoding"); got != "identity" {
		t.Errorf("the upstream is asked for the encoding %q, want identity", got)
	}
}

// Some servers send deflate without zlib's header. That must cost as much as an encoding that a Body does not know.
func TestJudge_FailedDecompression(t *testing.T) {
	var raw bytes.Buffer
	w, _ := flate.NewWriter(&raw, flate.BestSpeed)
	w.Write([]byte(`{"text":"some words"}`))
	w.Close()
	size := int64(raw.Len())
	for _, tt := range []struct {
		kind     string
		complete bool
		perEvent int64
		want     Outcome
	}{{plainJSON, true, 0, Unpriced}, {plainJSON, false, 0, Unpriced}, {plainJSON, true, 1, Unpriced}, {plainJSON, false, 1, Measured}, {sse, true, 1, Unpriced}} {
		for _, encoding := range []string{"br", "deflate", "gzip"} {
			m, _ := Compile(Source{Header: "X-Cost", PerEvent: tt.perEvent})
			h := http.Header{"Content-Type": {tt.kind}, "Content-Encoding": {encoding}}
			a := &Answer{Status: 200, Header: h, Body: NewBody(h, []*Finder{m}, nil), Ended: true, Complete: tt.complete, Delivered: size}
			a.Body.Scan(raw.Bytes())
			a.Body.Close()
			if _, outcome := m.Judge(a); outcome != tt.want || a.Body.decoded(size) != size {
				t.Errorf("%s, %+v: outcome %d, and %d of %d bytes count", encoding, tt, outcome, a.Body.decoded(size), size)
			}
		}
	}
}

func TestJudge_PerMillion(t *testing.T) {
	for _, tt := range []struct {
		body       string
		a, b, want int64
	}{
		{`{"a":100,"b":50}`, 3e6, 15e6, 1050},
		{`{"a":1,"b":1}`, 150_000, 600_000, 1},
		{`{"a":0.1,"b":0.2}`, 1e12, 1e12, 300_000},
		{`{"a":999999999998,"b":1}`, 1e6, 1, 999_999_999_999},
		{`{"a":1e13}`, 1, 1, 1e7},
		{`{"a":1e999,"b":1e12}`, math.MaxInt64, math.MaxInt64, maxCost},
		{`{"a":7}`, 0, 5, 0},
	} {
		m, _ := Compile(Source{Fields: []string{"a", "b"}, PerMillion: []int64{tt.a, tt.b}})
		if cost, outcome := m.Judge(read(sse, stream(tt.body), nil, m)); cost != tt.want || outcome != Stated {
			t.Errorf("%+v: cost %d and outcome %d", tt, cost, outcome)
		}
	}
}

func TestTag(t *testing.T) {
	tagger, _ := NewTagger("x-model", "model|message.model")
	long := strings.Repeat("m", maxText)
	for _, tt := range []struct{ kind, header, body, want string }{
		{plainJSON, "", `{"x":{"model":"no"},"model":"a\/b"}`, "a/b"},
		{plainJSON, "large", `{"model":"small"}`, "large"},
		{plainJSON, "", `{"model":"` + long + long + `"}`, long},
		{sse, "", stream(`{"model":""}`, `{"message":{"model":"first"}}`, `{"model":"second"}`), "first"},
		{"text/plain", "", `{"model":"dictated"}`, ""},
	} {
		a := read(tt.kind, tt.body, tagger)
		if a.Header.Set("X-Model", tt.header); tagger.Tag(a) != tt.want {
			t.Errorf("%+v: got %q", tt, tagger.Tag(a))
		}
	}
}
