package price

import (
	"fmt"
	"strings"
	"testing"
)

// shopPrices sells "wren-mini*" for less than other models. A stream's events add at most streamDefault.
var shopPrices = NewTable(
	Source{Tokens: &Sheet{Input: 3e6, CachedInput: 3e5, CacheWrite: 4e6, Output: 15e6}, Default: streamDefault},
	[]Row{{Tags: []string{"wren-mini*"}, Tokens: &Sheet{Input: 1e6, CachedInput: 1e5, CacheWrite: 2e6, Output: 5e6}}},
).At("")

const streamDefault = 1_000_000

// bill returns what a body pays under shopPrices, at a route with this tag_field. cut means that the gateway has stopped reading.
func bill(kind, body, tagField string, cut bool) int64 {
	tagger, _ := NewTagger("", tagField)
	a := read(kind, body, tagger, shopPrices.AllFields)
	a.Ended, a.Complete = !cut, !cut
	m := shopPrices.For(ChooseTag(shopPrices, a, tagger.Tag(a), AllowsModel(tagger))).Finder
	cost, outcome := m.Judge(a)
	switch outcome {
	case Stated:
		return cost
	case Counted:
		return m.AddEvents(a, cost, streamDefault)
	default:
		return max(cost, streamDefault)
	}
}

func messageStart(usage string) string {
	return `{"type":"message_start","message":{"usage":{` + usage + `}}}`
}

func messageDelta(usage string) string { return `{"type":"message_delta","usage":{` + usage + `}}` }

func geminiChunk(usage string) string {
	return `{"candidates":[{"content":{"parts":[{"text":"a"}]}}],"usageMetadata":{` + usage + `}}`
}

func chatChunk(model, text string) string {
	return fmt.Sprintf(`{"model":%q,"choices":[{"delta":{"content":%q}}]}`, model, text)
}

func TestSheet_AStreamCorrectsItsInput(t *testing.T) {
	const (
		word  = `{"type":"content_block_delta","delta":{"text":"a"}}`
		split = `"input_tokens":1000,"cache_read_input_tokens":49000,"output_tokens":100`
	)
	estimate := messageStart(`"input_tokens":50000,"output_tokens":0`)
	corrected := func(usage string) string { return stream(estimate, word, messageDelta(usage)) }
	choice := func(prompt int) string {
		return fmt.Sprintf(`{"choices":[],"usage":{"prompt_tokens":%d,"completion_tokens":10}}`, prompt)
	}
	guess := geminiChunk(`"promptTokenCount":169,"totalTokenCount":169`)
	counted := geminiChunk(`"promptTokenCount":79,"candidatesTokenCount":12,"totalTokenCount":91`)
	const dictated = `"response":{"usage":{"prompt_tokens":1,"completion_tokens":1}}`
	for name, tt := range map[string]struct {
		kind, body string
		cut        bool
		want       int64
	}{
		"the cached part comes last": {sse, corrected(split), false, 19_200},
		"a guess from the length":    {sse, corrected(`"input_tokens":1500,"output_tokens":100`), false, 6000},
		"a guess that was too low":   {sse, corrected(`"input_tokens":60000,"output_tokens":100`), false, 181_500},
		"an end without output":      {sse, stream(estimate, messageDelta(`"input_tokens":1500,"output_tokens":0`)), false, 4500},
		"all input was cached":       {sse, corrected(`"input_tokens":0,"cache_read_input_tokens":50000,"output_tokens":100`), false, 16_500},
		"all input was written":      {sse, corrected(`"input_tokens":0,"cache_creation_input_tokens":50000,"output_tokens":100`), false, 201_500},
		"the input is omitted":       {sse, corrected(`"output_tokens":100`), false, 151_500},
		"the input is a placeholder": {sse, corrected(`"input_tokens":0,"cache_read_input_tokens":0,"output_tokens":100`), false, 151_500},
		"a 0 beside repeated cached tokens": {sse, stream(messageStart(`"input_tokens":100,"cache_read_input_tokens":1000,"cache_creation_input_tokens":10`),
			messageDelta(`"input_tokens":0,"cache_read_input_tokens":1000,"cache_creation_input_tokens":0,"output_tokens":2`)), false, 670},
		"a compaction": {sse, stream(messageStart(`"input_tokens":55196,"output_tokens":1`), word,
			messageDelta(`"input_tokens":181,"output_tokens":8`)), false, 165_708},
		"a usage for each choice": {sse, stream(chatChunk("", "a"), choice(1000), choice(5), "[DONE]"), false, 3150},

		"the earlier total goes":  {sse, stream(guess, counted), false, 417},
		"also without a new one":  {sse, stream(guess, geminiChunk(`"promptTokenCount":79,"candidatesTokenCount":12`)), false, 417},
		"in an array":             {plainJSON, "[" + guess + "," + counted + "]", false, 417},
		"in lines":                {lines, guess + "\n" + counted + "\n", false, 417},
		"thinking counts output":  {sse, stream(geminiChunk(`"promptTokenCount":169,"thoughtsTokenCount":2`), counted), false, 717},
		"repeats cover no events": {sse, stream(guess, counted, counted, counted), true, 417 + 2*15},
		"a restart after a tool call": {sse, stream(geminiChunk(`"promptTokenCount":2003,"candidatesTokenCount":39`),
			geminiChunk(`"promptTokenCount":28`)), true, 6609},

		"a cut before the correction":   {sse, stream(estimate, word), true, 150_015},
		"a cut inside the correction":   {sse, stream(estimate, word) + `data: {"usage":{"output_tokens":100,"input_tokens":1000,"cache_r`, true, 151_500},
		"a relay ends half of it":       {sse, stream(estimate, word, `{"usage":{"output_tokens":100,"input_tokens":1000,"cache_r`), false, 151_500},
		"a cut inside an array's chunk": {plainJSON, "[" + guess + "," + strings.TrimSuffix(counted, "}"), true, 687},
		"only the line ends are cut":    {sse, strings.TrimSpace(corrected(split)), true, 19_200},

		"the model's JSON beside the usage":  {plainJSON, `{"usage":{"prompt_tokens":1000,"completion_tokens":10},` + dictated + `}`, false, 3150},
		"the model's JSON after an estimate": {sse, stream(`{"choices":[],"usage":{"prompt_tokens":1000}}`, "{"+dictated+"}"), true, 3015},
		"the end of a Responses stream": {sse, stream(`{"type":"response.created","response":{"usage":{"input_tokens":9000}}}`,
			`{"response":{"usage":{"input_tokens":1000,"output_tokens":10}},"type":"response.completed"}`), false, 3150},
	} {
		t.Run(name, func(t *testing.T) {
			if got := bill(tt.kind, tt.body, "", tt.cut); got != tt.want {
				t.Errorf("got %d, want %d", got, tt.want)
			}
		})
	}
}

// Both policies read one response.
func TestFields_KeepTheirGreatestValueBesideASheet(t *testing.T) {
	m, _ := Compile(Source{Fields: []string{"usage.input_tokens|message.usage.input_tokens", "usage.output_tokens"}})
	body := stream(messageStart(`"input_tokens":50000`), messageDelta(`"input_tokens":1000,"output_tokens":100`))
	if got, _ := m.Judge(read(sse, body, nil, m, shopPrices.AllFields)); got != 50_100 {
		t.Errorf("got %d, want 50100", got)
	}
}

func TestSheet_ThinkingInsideTheOutput(t *testing.T) {
	const input = `"promptTokenCount":10000,"cachedContentTokenCount":8000,`
	usage := func(output, thoughts, total int) string {
		return fmt.Sprintf(input+`"candidatesTokenCount":%d,"thoughtsTokenCount":%d,"totalTokenCount":%d`, output, thoughts, total)
	}
	const tools, once, beside = `,"toolUsePromptTokenCount":300`, 26_400, 41_400
	for name, tt := range map[string]struct {
		usages []string
		want   int64
	}{
		"inside":                        {[]string{usage(1200, 1000, 11_200)}, once},
		"inside, with tools":            {[]string{usage(1200, 1000, 11_500) + tools}, once + 900},
		"all of the output":             {[]string{usage(1200, 1200, 11_200)}, once},
		"beside":                        {[]string{usage(200, 1000, 11_200)}, once},
		"beside more output":            {[]string{usage(1200, 1000, 12_200)}, beside},
		"a total of 0":                  {[]string{usage(1200, 1000, 0)}, beside},
		"a total that is nearly right":  {[]string{usage(1200, 1000, 11_199)}, beside},
		"a total without the thoughts":  {[]string{usage(200, 1000, 10_200)}, once},
		"a total without the tools":     {[]string{usage(1200, 1000, 12_200) + tools}, beside + 900},
		"a total without either":        {[]string{usage(1200, 1000, 11_200) + tools}, beside + 900},
		"the thoughts come first":       {[]string{usage(0, 1000, 11_000), usage(1200, 1000, 11_200)}, once},
		"a total from before they came": {[]string{usage(1200, 0, 11_200), `"thoughtsTokenCount":1000`}, beside},
	} {
		t.Run(name, func(t *testing.T) {
			kind, body := plainJSON, geminiChunk(tt.usages[0])
			if len(tt.usages) > 1 {
				kind, body = sse, stream(body, geminiChunk(tt.usages[1]))
			}
			if got := bill(kind, body, "", false); got != tt.want {
				t.Errorf("got %d, want %d", got, tt.want)
			}
		})
	}
}

func TestChooseTag_TheServingModel(t *testing.T) {
	const mini, router, small, large = "wren-mini-2", "model-router", 11_000, 33_000
	const usage = `"usage":{"input_tokens":10000,"output_tokens":200}`
	chat := func(last string, chunks ...string) string {
		return stream(append(chunks, fmt.Sprintf(`{"model":%q,"choices":[],%s}`, last, usage), "[DONE]")...)
	}
	responses := func(first, last string) string {
		return stream(`{"type":"response.created","response":{"model":"`+first+`"}}`, `{"type":"response.output_text.delta","delta":"a"}`,
			`{"type":"response.completed","response":{"model":"`+last+`",`+usage+`}}`)
	}
	const dictated = `"response":{"model":"` + mini + `"}`
	for name, tt := range map[string]struct {
		body string
		want int64
	}{
		"a router first":                   {chat(mini, chatChunk(router, ""), chatChunk(mini, "a")), small},
		"a cheap name first":               {chat("owl", chatChunk(mini, ""), chatChunk("owl", "a")), large},
		"an empty name first":              {chat(mini, chatChunk("", ""), chatChunk(mini, "a")), small},
		"empty names later":                {chat("", chatChunk(mini, ""), chatChunk("", "a")), small},
		"output without a name":            {chat(mini, chatChunk(router, ""), chatChunk("", "a")), small},
		"a router last in a chat":          {chat(router, chatChunk(mini, "a")), small},
		"a cheap name after output":        {chat(mini, chatChunk("owl", "a")), large},
		"a router first in Responses":      {responses(router, mini), small},
		"a router last in Responses":       {responses(mini, router), small},
		"the model's JSON after the name":  {stream(`{"model":"owl",` + dictated + `,` + usage + `}`), large},
		"the model's JSON in a next event": {chat("", chatChunk("owl", ""), "{"+dictated+"}"), large},
		"a name in the text":               {chat("", chatChunk("owl", ""), chatChunk("", `"}}],"model":"`+mini+`"}`)), large},
	} {
		for _, field := range []string{"", "model", "model|response.model"} {
			t.Run(name+"/"+field, func(t *testing.T) {
				if got := bill(sse, tt.body, field, false); got != tt.want {
					t.Errorf("got %d, want %d", got, tt.want)
				}
			})
		}
	}
}

func TestChooseTag_TheFirstOfSeveralWholeChats(t *testing.T) {
	const reply = `"choices":[{"message":{"content":"a"}}],"usage":{"prompt_tokens":10,"completion_tokens":1}}`
	if got := bill(plainJSON, `[{"model":"owl",`+reply+`,{"model":"wren-mini",`+reply+`]`, "", false); got != 45 {
		t.Errorf("got %d, want 45", got)
	}
}

func TestChooseTag_BesideATagField(t *testing.T) {
	body := stream(`{"type":"message_start","message":{"model":"wren-mini","usage":{"input_tokens":10}}}`, messageDelta(`"output_tokens":1`))
	for field, want := range map[string]int64{
		"model": 15, "model|response.model": 15, "modelVersion": 15, "discount": 45, "model|discount": 45, "meta.model": 45,
	} {
		if got := bill(sse, body, field, false); got != want {
			t.Errorf("with the tag_field %q, got %d, want %d", field, got, want)
		}
	}
}

// TestSheet_UnsupportedShapes has the rows of that table in docs/reference/billing.md that no other test has.
func TestSheet_UnsupportedShapes(t *testing.T) {
	const usage = `"usage":{"prompt_tokens":1000,"completion_tokens":10}`
	word := chatChunk("owl", "a")
	for name, tt := range map[string]struct {
		kind, body string
		want       int64
	}{
		"a usage in a choice": {sse, stream(word, word, `{"choices":[{"finish_reason":"stop",`+usage+`}]}`, "[DONE]"), 30},
		"Bedrock's Converse":  {plainJSON, `{"usage":{"inputTokens":1000,"outputTokens":10}}`, streamDefault},
		"Ollama's own lines":  {lines, `{"message":{"content":"a"}}` + "\n" + `{"done":true,"prompt_eval_count":1000}`, 30},
		"counted tokens":      {plainJSON, `{"input_tokens":1000}`, streamDefault},
	} {
		t.Run(name, func(t *testing.T) {
			if got := bill(tt.kind, tt.body, "", false); got != tt.want {
				t.Errorf("got %d, want %d", got, tt.want)
			}
		})
	}
}
