package price

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// digits has prices from which a cost shows each count: thousands of millions are input, millions cached, thousands written, the rest output.
var digits = Sheet{Input: 1e9 * million, CachedInput: 1e6 * million, CacheWrite: 1e3 * million, Output: million}

func TestSheet_BillsEachTokenOnce(t *testing.T) {
	const noCost = -1
	m, _ := Compile(Source{Tokens: &digits, Fields: []string{"usage.searches"}, PerMillion: []int64{100 * million}})
	for name, tt := range map[string]struct {
		body string
		want int64
	}{
		"chat":                    {`"usage":{"prompt_tokens":10,"completion_tokens":4,"prompt_tokens_details":{"cached_tokens":2,"cache_write_tokens":3}}`, 5_002_003_004},
		"reasoning is included":   {`"usage":{"prompt_tokens":1,"completion_tokens":4,"total_tokens":5,"completion_tokens_details":{"reasoning_tokens":3}}`, 1_000_000_004},
		"thinking in the total":   {`"usage":{"prompt_tokens":3,"completion_tokens":4,"total_tokens":16,"prompt_tokens_details":{"cached_tokens":2}}`, 1_002_000_013},
		"too small a total":       {`"usage":{"prompt_tokens":3,"completion_tokens":4,"total_tokens":0}`, 3_000_000_004},
		"embeddings":              {`"usage":{"prompt_tokens":7,"total_tokens":7}`, 7_000_000_000},
		"responses":               {`"usage":{"input_tokens":10,"output_tokens":4,"input_tokens_details":{"cached_tokens":2,"cache_write_tokens":3}}`, 5_002_003_004},
		"messages":                {`"usage":{"input_tokens":10,"output_tokens":4,"cache_read_input_tokens":2,"cache_creation_input_tokens":3}`, 10_002_003_004},
		"messages with a total":   {`"usage":{"input_tokens":1,"output_tokens":4,"cache_read_input_tokens":2,"total_tokens":7}`, 1_002_000_004},
		"details that are null":   {`"usage":{"input_tokens":10,"input_tokens_details":null,"cache_read_input_tokens":2}`, 10_002_000_000},
		"a relay with both names": {`"usage":{"prompt_tokens":10,"input_tokens":5,"prompt_tokens_details":{"cached_tokens":2},"cache_read_input_tokens":2,"cache_creation_input_tokens":3}`, 5_002_003_000},
		"more cached than input":  {`"usage":{"prompt_tokens":1,"completion_tokens":4,"prompt_tokens_details":{"cached_tokens":9}}`, 9_000_004},
		"gemini":                  {`"usageMetadata":{"promptTokenCount":10,"cachedContentTokenCount":2,"toolUsePromptTokenCount":1,"candidatesTokenCount":4,"thoughtsTokenCount":3,"totalTokenCount":18}`, 9_002_000_007},
		"DeepSeek's cache":        {`"usage":{"prompt_tokens":10,"prompt_cache_hit_tokens":9,"prompt_cache_miss_tokens":1,"completion_tokens":4}`, 1_009_000_004},
		"Groq's stream":           {`"choices":[],"x_groq":{"usage":{"prompt_tokens":3,"completion_tokens":4,"total_tokens":7}}`, 3_000_000_004},
		"iterations":              {`"usage":{"input_tokens":1,"output_tokens":4,"iterations":[{"input_tokens":20,"output_tokens":3},{"input_tokens":1,"output_tokens":4}]}`, 21_000_000_007},
		"a surcharge":             {`"usage":{"input_tokens":1,"output_tokens":4,"searches":2}`, 1_000_000_204},
		"huge counts":             {`"usage":{"input_tokens":1e999,"output_tokens":1e30,"cache_read_input_tokens":1e18,"searches":1e999}`, maxCost},
		"no tokens":               {`"usage":{"prompt_tokens":0}`, 0},
		"only a surcharge":        {`"usage":{"searches":2}`, noCost},
		"only a total":            {`"usage":{"total_tokens":7}`, noCost},
		"only output":             {`"usage":{"output_tokens":7}`, noCost},
		"a negative input":        {`"usage":{"prompt_tokens":-1,"completion_tokens":7}`, noCost},
		"another format":          {`"prompt_eval_count":3,"x":{"usage":{"prompt_tokens":3}}`, noCost},
	} {
		t.Run(name, func(t *testing.T) {
			want, wantOutcome := tt.want, Stated
			if want == noCost {
				want, wantOutcome = 0, Unpriced
			}
			if got, outcome := m.Judge(read(plainJSON, "{"+tt.body+"}", nil, m)); got != want || outcome != wantOutcome {
				t.Errorf("got the cost %d and the outcome %d, want %d and %d", got, outcome, want, wantOutcome)
			}
		})
	}
}

// use is what a model has done. Each token is in one field.
type use struct{ input, cached, written, output, thinking int64 }

// modelFormat writes a use as a provider does.
type modelFormat struct {
	name   string
	states func(use) bool
	usage  func(u use, withTotal bool) string
	plain  string // MODEL and USAGE are replaced
	// A stream has its opening, one word for each token of output, and its closing. OPENING is the usage before any output.
	opening, word, closing []string
}

func totalOf(u use, withTotal bool, name string) string {
	if !withTotal {
		return ""
	}
	return fmt.Sprintf(`,%q:%d`, name, u.input+u.cached+u.written+u.output+u.thinking)
}

func openAIUsage(input, output string) func(use, bool) string {
	return func(u use, withTotal bool) string {
		return fmt.Sprintf(`{%q:%d,"%[1]s_details":{"cached_tokens":%[3]d,"cache_write_tokens":%d},%q:%d,"%[5]s_details":{"reasoning_tokens":%[7]d}%s}`,
			input, u.input+u.cached+u.written, u.cached, u.written, output, u.output+u.thinking, u.thinking, totalOf(u, withTotal, "total_tokens"))
	}
}

func anyUse(use) bool { return true }

var chatFormat = modelFormat{
	name: "chat", states: anyUse, usage: openAIUsage("prompt_tokens", "completion_tokens"),
	plain:   `{"model":"MODEL","choices":[{"message":{"content":"a"}}],"usage":USAGE}`,
	opening: []string{`{"model":"MODEL","choices":[{"delta":{"role":"assistant"}}],"usage":null}`},
	word:    []string{`{"choices":[{"delta":{"content":"a"}}],"usage":null}`},
	closing: []string{`{"choices":[{"delta":{},"finish_reason":"stop"}]}`, `{"choices":[],"usage":USAGE}`, "[DONE]"},
}

var modelFormats = []modelFormat{
	chatFormat,
	{
		name: "chat with thinking only in the total", states: anyUse,
		usage: func(u use, _ bool) string {
			return fmt.Sprintf(`{"prompt_tokens":%d,"prompt_tokens_details":{"cached_tokens":%d,"cache_write_tokens":%d},"completion_tokens":%d%s}`,
				u.input+u.cached+u.written, u.cached, u.written, u.output, totalOf(u, true, "total_tokens"))
		},
		plain: chatFormat.plain, opening: chatFormat.opening, word: chatFormat.word, closing: chatFormat.closing,
	},
	{
		name: "responses", states: anyUse, usage: openAIUsage("input_tokens", "output_tokens"), plain: `{"model":"MODEL","usage":USAGE}`,
		opening: []string{`{"type":"response.created","response":{"model":"MODEL","usage":null}}`},
		word:    []string{`{"type":"response.output_text.delta","delta":"a"}`},
		closing: []string{`{"type":"response.completed","response":{"usage":USAGE}}`},
	},
	{
		name: "embeddings", states: func(u use) bool { return u == use{input: u.input} }, plain: `{"data":[],"model":"MODEL","usage":USAGE}`,
		usage: func(u use, withTotal bool) string {
			return fmt.Sprintf(`{"prompt_tokens":%d%s}`, u.input, totalOf(u, withTotal, "total_tokens"))
		},
	},
	{
		name: "messages", states: anyUse, plain: `{"type":"message","model":"MODEL","usage":USAGE}`,
		usage: func(u use, _ bool) string {
			return fmt.Sprintf(`{"input_tokens":%d,"cache_read_input_tokens":%d,"cache_creation_input_tokens":%d,"output_tokens":%d}`,
				u.input, u.cached, u.written, u.output+u.thinking)
		},
		opening: []string{`{"type":"message_start","message":{"model":"MODEL","usage":OPENING}}`},
		word:    []string{`{"type":"content_block_delta","delta":{"text":"a"}}`},
		closing: []string{`{"type":"message_delta","usage":USAGE}`, `{"type":"message_stop"}`},
	},
	{
		name: "gemini", states: func(u use) bool { return u.written == 0 }, plain: `{"candidates":[],"usageMetadata":USAGE,"modelVersion":"MODEL"}`,
		usage: func(u use, withTotal bool) string {
			tool := u.input / 3
			return fmt.Sprintf(`{"promptTokenCount":%d,"toolUsePromptTokenCount":%d,"cachedContentTokenCount":%d,"candidatesTokenCount":%d,"thoughtsTokenCount":%d%s}`,
				u.input-tool+u.cached, tool, u.cached, u.output, u.thinking, totalOf(u, withTotal, "totalTokenCount"))
		},
		opening: []string{`{"usageMetadata":OPENING,"modelVersion":"MODEL"}`},
		word:    []string{`{"candidates":[{"content":{"parts":[{"text":"a"}]}}]}`},
		closing: []string{`{"candidates":[{"finishReason":"STOP"}],"usageMetadata":USAGE}`},
	},
}

// sale is a generated request under generated prices.
type sale struct {
	sheets    [2]Sheet // of the policy, and of the row for "small-*"
	model     string
	use       use
	withTotal bool
	streamed  bool
	broken    bool // the stream ends after its words
}

const saleDefault = 50_000

// pays returns the bill in one format.
func (s sale) pays(t *testing.T, f modelFormat) int64 {
	t.Helper()
	prices := NewTable(Source{Tokens: &s.sheets[0], Default: saleDefault}, []Row{{Tags: []string{"small-*"}, Tokens: &s.sheets[1]}}).At("")
	kind, body := plainJSON, f.plain
	if s.streamed {
		events := slices.Concat(f.opening, slices.Repeat(f.word, int(s.use.output)))
		if !s.broken {
			events = append(events, f.closing...)
		}
		kind, body = sse, stream(events...)
	}
	opening := use{input: s.use.input, cached: s.use.cached, written: s.use.written}
	fill := strings.NewReplacer("MODEL", s.model, "USAGE", f.usage(s.use, s.withTotal), "OPENING", f.usage(opening, s.withTotal))
	a := read(kind, fill.Replace(body), nil, prices.AllFields)
	a.Complete, a.MustState = !s.broken, true
	m := prices.For(ChooseTag(prices, a, "", true)).Finder
	cost, outcome := m.Judge(a)
	switch {
	case s.broken && outcome == Counted:
		return m.AddEvents(a, cost, saleDefault)
	case s.broken || outcome != Stated:
		t.Fatalf("%s: %+v has the outcome %d", f.name, s, outcome)
	}
	return cost
}

// worth is the bill by the seller's own books.
func (s sale) worth(f modelFormat) int64 {
	sheet, u := s.sheets[0], s.use
	if strings.HasPrefix(s.model, "small-") {
		sheet = s.sheets[1]
	}
	input, output := u.input*sheet.Input+u.cached*sheet.CachedInput+u.written*sheet.CacheWrite, (u.output+u.thinking)*sheet.Output
	if s.broken {
		output = min(u.output*sheet.Output, saleDefault*million)
		if !strings.Contains(f.opening[0], "OPENING") {
			input = 0
		}
	}
	return (input + output + million - 1) / million
}

func TestSheet_GeneratedSales(t *testing.T) {
	for seed := range uint64(400) {
		r := rand.New(rand.NewPCG(seed, 0))
		upTo := func(bounds ...int64) int64 { return r.Int64N(bounds[r.IntN(len(bounds))]) }
		s := sale{model: []string{"small-1", "large"}[r.IntN(2)], withTotal: r.IntN(2) == 0, streamed: r.IntN(3) > 0}
		s.broken = s.streamed && r.IntN(2) == 0
		s.use = use{1 + upTo(1, 9, 1e5), upTo(1, 1, 1e5), upTo(1, 1, 1e4), upTo(1, 20), upTo(1, 1e4)}
		if s.broken {
			s.use.output++ // a stream without output may end like an error
		}
		var prices []*int64
		for i := range s.sheets {
			sheet := &s.sheets[i]
			prices = append(prices, &sheet.Input, &sheet.CachedInput, &sheet.CacheWrite, &sheet.Output)
		}
		for _, price := range prices {
			*price = upTo(1, 1e3, 2e6, 1e10)
		}
		for _, f := range modelFormats {
			if !f.states(s.use) || s.streamed && f.word == nil {
				continue
			}
			paid := s.pays(t, f)
			if want := s.worth(f); paid != want {
				t.Errorf("seed %d, %s: %+v pays %d, want %d", seed, f.name, s, paid, want)
			}
			for _, price := range prices {
				was := *price
				*price = upTo(1, was+1)
				if got := s.pays(t, f); got > paid {
					t.Errorf("seed %d, %s: %+v pays %d, but only %d with the higher price %d", seed, f.name, s, got, paid, was)
				}
				*price = was
			}
			for _, tokens := range []*int64{&s.use.input, &s.use.cached, &s.use.written, &s.use.output, &s.use.thinking} {
				*tokens++
				if f.states(s.use) && s.pays(t, f) < paid {
					t.Errorf("seed %d, %s: %+v pays %d, but %d with one token less", seed, f.name, s, s.pays(t, f), paid)
				}
				*tokens--
			}
		}
	}
}

func TestRow_MixesNoSheetWithOtherPrices(t *testing.T) {
	const body = `{"usage":{"prompt_tokens":3,"prompt_tokens_details":{"cached_tokens":2},"searches":1,"pages":7}}`
	withSheet := Source{Tokens: &digits, Fields: []string{"usage.searches"}, PerMillion: []int64{100 * million}}
	withFields := Source{Fields: []string{"usage.prompt_tokens"}, PerMillion: []int64{100 * million}}
	for name, tt := range map[string]struct {
		policy Source
		row    Row
		want   int64
	}{
		"an estimate":          {withSheet, Row{Default: 9}, 1_002_000_100},
		"another surcharge":    {withSheet, Row{PerMillion: []int64{5 * million}}, 1_002_000_005},
		"another sheet":        {withSheet, Row{Tokens: &Sheet{Input: million}}, 1},
		"only fields":          {withSheet, Row{Fields: []string{"usage.pages"}}, 7},
		"a sheet below fields": {withFields, Row{Tokens: &Sheet{Input: million}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := tt.row.Compile(tt.policy)
			if err != nil {
				t.Fatal(err)
			}
			if got, _ := p.Finder.Judge(read(plainJSON, body, nil, p.Finder)); got != tt.want {
				t.Errorf("got %d, want %d", got, tt.want)
			}
		})
	}
}

func TestSheet_AWrittenPriceOfEventsStands(t *testing.T) {
	m, _ := Compile(Source{Tokens: &digits, PerEvent: 7})
	a := read(sse, stream(slices.Repeat(chatFormat.word, 3)...), nil, m)
	if got := m.AddEvents(a, 0, 100); got != 21 {
		t.Errorf("got %d, want 21", got)
	}
}

// An upstream that ignores the request for the usage must not make the input free, unless the seller has chosen that.
func TestSheet_AStreamWithoutItsUsage(t *testing.T) {
	const text, stop = `{"choices":[{"delta":{"content":"a"}}],"usage":null}`, `{"choices":[{"delta":{},"finish_reason":"stop"}],"usage":null}`
	for name, tt := range map[string]struct {
		perEvent        int64
		asked, complete bool
		want            Outcome
	}{
		"asked":                   {0, true, true, Unpriced},
		"broken before its usage": {0, true, false, Counted},
		"include_usage = false":   {0, false, true, Counted},
		"cost_per_event":          {7, true, true, Counted},
	} {
		m, _ := Compile(Source{Tokens: &digits, PerEvent: tt.perEvent})
		a := read(sse, stream(text, stop), nil, m)
		a.Asked, a.Complete = tt.asked, tt.complete
		if _, got := m.Judge(a); got != tt.want {
			t.Errorf("%s: got the outcome %d, want %d", name, got, tt.want)
		}
	}
}
