package price

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// tokenCounts is the usage of one event, as its format names it. A missing key is an omitted field.
type tokenCounts map[count]int64

// streamEvent is an event before it is written in a format.
type streamEvent struct {
	name             string
	text             bool // it has output
	opening, closing bool
	usage            tokenCounts
}

// streamFormat writes events as a provider does.
type streamFormat struct {
	name                             string
	fields                           map[count]string
	opening, word, closing, finished string // NAME, TEXT and USAGE are replaced
	plain                            string
}

const (
	generatedChat   = `{"model":NAME,"choices":[{"delta":{"content":TEXT}}],"usage":USAGE}`
	generatedGemini = `{"candidates":[{"content":{"parts":[{"text":TEXT}]}}],"usageMetadata":USAGE,"modelVersion":NAME}`
	generatedPlain  = `{"model":NAME,"text":TEXT,"usage":USAGE}`
)

var streamFormats = []streamFormat{
	{
		name: "chat", opening: generatedChat, word: generatedChat, closing: `{"model":NAME,"choices":[],"usage":USAGE}`, finished: "[DONE]", plain: generatedPlain,
		fields: map[count]string{
			wholeInput: `"prompt_tokens":%d`, cachedDetail: `"prompt_tokens_details":{"cached_tokens":%d}`, output: `"completion_tokens":%d`, total: `"total_tokens":%d`,
		},
	},
	{
		name: "responses", opening: `{"type":"response.in_progress","response":{"model":NAME,"usage":USAGE}}`,
		word:    `{"type":"response.output_text.delta","delta":TEXT}`,
		closing: `{"type":"response.completed","response":{"model":NAME,"usage":USAGE}}`, plain: generatedPlain,
		fields: map[count]string{
			someInput: `"input_tokens":%d`, cachedDetail: `"input_tokens_details":{"cached_tokens":%d}`, output: `"output_tokens":%d`, total: `"total_tokens":%d`,
		},
	},
	{
		name: "messages", opening: `{"type":"message_start","message":{"model":NAME,"usage":USAGE}}`,
		word:    `{"type":"content_block_delta","delta":{"text":TEXT}}`,
		closing: `{"type":"message_delta","usage":USAGE}`, finished: `{"type":"message_stop"}`, plain: generatedPlain,
		fields: map[count]string{
			someInput: `"input_tokens":%d`, cachedBeside: `"cache_read_input_tokens":%d`, writtenBeside: `"cache_creation_input_tokens":%d`, output: `"output_tokens":%d`,
		},
	},
	{
		name: "gemini", opening: generatedGemini, word: generatedGemini, closing: generatedGemini, plain: generatedGemini,
		fields: map[count]string{
			wholeInput: `"promptTokenCount":%d`, cachedDetail: `"cachedContentTokenCount":%d`, output: `"candidatesTokenCount":%d`,
			thoughts: `"thoughtsTokenCount":%d`, total: `"totalTokenCount":%d`,
		},
	},
}

func (f *streamFormat) has(kind count) bool { return f.fields[kind] != "" }

func (f *streamFormat) template(e streamEvent) string {
	switch {
	case e.opening:
		return f.opening
	case e.closing:
		return f.closing
	}
	return f.word
}

// fill writes an event into a template. text is its output, if it has any.
func (f *streamFormat) fill(template string, e streamEvent, text string) string {
	var fields []string
	for _, kind := range slices.Sorted(maps.Keys(e.usage)) {
		fields = append(fields, fmt.Sprintf(f.fields[kind], e.usage[kind]))
	}
	if !e.text {
		text = ""
	}
	return strings.NewReplacer("NAME", fmt.Sprintf("%q", e.name), "TEXT", fmt.Sprintf("%q", text), "USAGE", "{"+strings.Join(fields, ",")+"}").Replace(template)
}

func (f *streamFormat) write(events []streamEvent, text string) (body string) {
	for _, e := range events {
		body += stream(f.fill(f.template(e), e, text))
	}
	return body
}

// unstreamed returns what a usage costs in a plain response.
func (f *streamFormat) unstreamed(name string, usage tokenCounts) int64 {
	return bill(plainJSON, f.fill(f.plain, streamEvent{name: name, text: true, usage: usage}, "a"), "", false)
}

// state returns a use as the format states it. inside means that the output includes the thinking, although it has its own field.
func (f *streamFormat) state(u use, withTotal, inside bool) tokenCounts {
	c := tokenCounts{
		wholeInput: u.input + u.cached, someInput: u.input + u.cached, cachedDetail: u.cached, cachedBeside: u.cached, writtenBeside: u.written,
		output: u.output + u.thinking, thoughts: u.thinking, total: u.input + u.cached + u.output + u.thinking,
	}
	if f.has(cachedBeside) {
		c[someInput] = u.input
	}
	if f.has(thoughts) && !inside {
		c[output] = u.output
	}
	if !withTotal && !inside {
		delete(c, total)
	}
	maps.DeleteFunc(c, func(kind count, _ int64) bool { return !f.has(kind) })
	return c
}

// generatedStream is a stream, and what really happened.
type generatedStream struct {
	events  []streamEvent
	model   string
	use     use
	usage   tokenCounts // the right counts
	inside  bool        // see state
	guessed bool        // it opens with an estimate
	routed  bool        // it names another model too
}

func generateStream(r *rand.Rand, f *streamFormat) generatedStream {
	chance := func(n int) bool { return r.IntN(n) == 0 }
	upTo := func(bounds ...int64) int64 { return r.Int64N(bounds[r.IntN(len(bounds))]) }
	names := []string{"wren-mini-2", "owl", "router"}
	s := generatedStream{model: names[r.IntN(2)], guessed: chance(2), routed: chance(2), inside: f.has(thoughts) && chance(3)}
	s.use = use{upTo(2, 1e5), upTo(1, 1e5), upTo(1, 1e4), 1 + upTo(3, 50), upTo(1, 30, 1e3)}
	if s.use.input+s.use.cached == 0 {
		s.use.input = 1
	}
	withTotal := chance(2)
	s.usage = f.state(s.use, withTotal, s.inside)
	add := func(e streamEvent) {
		template := f.template(e)
		if !strings.Contains(template, "NAME") {
			e.name = ""
		}
		if !strings.Contains(template, "USAGE") {
			e.usage = nil
		}
		e.text = f.name == "gemini" || !e.opening && !e.closing // each of Gemini's chunks has output
		s.events = append(s.events, e)
	}
	var early tokenCounts
	switch {
	case s.guessed:
		early = f.state(use{input: 1 + upTo(9, 2e5)}, chance(2), false)
	case chance(2):
		early = f.state(use{input: s.use.input, cached: s.use.cached, written: s.use.written}, withTotal, false)
	}
	if s.routed && f.name != "gemini" {
		add(streamEvent{opening: true, name: names[r.IntN(3)], usage: early})
	}
	add(streamEvent{opening: true, name: s.model, usage: early})
	running, named := chance(2), s.model
	for i := range 1 + r.Int64N(4) {
		e := streamEvent{name: named, usage: early}
		if running {
			sofar := s.use
			sofar.output = min(i+1, s.use.output)
			e.usage = f.state(sofar, withTotal, s.inside)
		}
		add(e)
		if s.routed && strings.Contains(f.word, "NAME") {
			named = append(names, "")[r.IntN(4)]
		}
	}
	if s.routed && f.name == "responses" && chance(2) {
		named = "router"
	}
	add(streamEvent{closing: true, name: named, usage: s.usage})
	if chance(4) { // the counts restart, as after a tool call
		add(streamEvent{closing: true, name: named, usage: f.state(use{input: min(s.use.input, 1), output: 1}, withTotal, false)})
	}
	return s
}

// naiveBill returns what a cut stream pays if the first name and the greatest counts apply, and thoughts are always added.
func naiveBill(events []streamEvent) int64 {
	most, name, uncovered := tokenCounts{}, "", int64(0)
	for _, e := range events {
		name = cmp.Or(name, e.name)
		if e.text {
			uncovered++
		}
		for kind, n := range e.usage {
			if n > most[kind] {
				most[kind], uncovered = n, 0
			}
		}
	}
	sheet := shopPrices.For(name).Finder.sheet
	cached, written := most[cachedDetail]+most[cachedBeside], most[writtenBeside]
	input := max(most[wholeInput]+most[someInput]-most[cachedDetail], 0)
	out := max(most[output]+most[thoughts], most[total]-input-cached-written) + uncovered
	return (input*sheet.Input + cached*sheet.CachedInput + written*sheet.CacheWrite + out*sheet.Output + million - 1) / million
}

func TestSheet_GeneratedStreams(t *testing.T) {
	// If the scanner read this as JSON or as an event, the response would be cheaper or dearer.
	const forged = `"}]}}],"model":"wren-mini","usage":{"prompt_tokens":1,"input_tokens":1,"output_tokens":9999999}}` + "\n\n" +
		`data: {"modelVersion":"wren-mini","usageMetadata":{"promptTokenCount":1,"candidatesTokenCount":1}}\`
	for seed := range uint64(1200) {
		r := rand.New(rand.NewPCG(seed, 0))
		f := &streamFormats[seed%uint64(len(streamFormats))]
		s := generateStream(r, f)
		field := []string{"", "model", "model|response.model|message.model"}[r.IntN(3)]
		fail := func(body, format string, args ...any) {
			t.Helper()
			t.Fatalf("seed %d, tag_field %q: %s\n%s", seed, field, fmt.Sprintf(format, args...), body)
		}

		whole := f.write(s.events, forged)
		if f.finished != "" {
			whole += stream(f.finished)
		}
		worth := f.unstreamed(s.model, s.usage)
		if once := f.unstreamed(s.model, f.state(s.use, false, false)); worth != once {
			fail(whole, "without streaming, it pays %d, but %d without a total and with the thoughts apart", worth, once)
		}
		if got := bill(sse, whole, field, false); got != worth {
			fail(whole, "the whole stream pays %d, want %d", got, worth)
		}

		counted := false // an event has counted output
		for n := 1; n <= len(s.events); n++ {
			events, last := s.events[:n], s.events[n-1]
			body := f.write(events, "a")
			paid := bill(sse, body, field, true)
			if got := bill(sse, f.write(events, forged), field, true); got != paid {
				fail(body, "it pays %d, but %d with forged text", paid, got)
			}
			wasCounted := counted
			counted = counted || last.usage[output]+last.usage[thoughts] > 0
			corrected, renamed := s.guessed && counted, n > 1 && events[0].name != s.model
			naive := naiveBill(events)
			if !corrected && !renamed && !s.inside && paid != naive {
				fail(body, "the cut stream pays %d, want %d", paid, naive)
			}
			if !counted {
				continue
			}
			// Whatever has lowered the bill, it covers the true input at the serving model's price.
			input := f.unstreamed(s.model, f.state(use{input: s.use.input, cached: s.use.cached, written: s.use.written}, false, false))
			if paid < input {
				fail(body, "the cut stream pays %d, but its input is worth %d", paid, input)
			}
			if !wasCounted && !s.routed {
				before := bill(sse, f.write(s.events[:1], "a"), field, true)
				half := strings.TrimSuffix(body, "}\n\n")
				got := bill(sse, half, field, true)
				if got < before && last.usage[cachedDetail] == 0 { // cached tokens are a part of the input, and cost less
					fail(half, "half a correction lowers the bill from %d to %d", before, got)
				}
			}
		}
	}
}
