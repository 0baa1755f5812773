package effects

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/authapi/edge"
	"sluice/authapi/gateway"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

// This file makes up responses, and lets the gateway's billing price them.

// The amounts in made-up responses.
const (
	sampleTokens = 1000 // of input, and of output
	sampleCached = 10000
	sampleEvents = 10 // with output, in a stream
)

// usage is what a made-up response states.
type usage int

const (
	statesTokens  usage = iota // sampleTokens of input and of output
	statesCached               // sampleCached more
	statesIfAsked              // a chat stream whose client does not ask for the usage
	streamWithout              // a stream that states nothing
	statesFields               // sampleTokens in each of a policy's own fields
	statesNothing
	statesError // a failure that is not refunded, and states no usage
)

// response identifies a made-up response.
type response struct {
	tag      string // as a row of prices lists it; "" for one that no row has
	usage    usage
	format   string // the name of a format; for statesFields, the fields with commas between them
	streamed bool
}

// quote is the price of a response under one policy.
type quote struct {
	response
	units int64
	basis string
}

// name names the response in JSON.
func (r *response) name() string {
	stated := [...]string{"tokens", "cached", "unasked", "no_usage", "fields", "no_cost", "error"}[r.usage]
	return stated + prefixed(" ", r.format) + either(r.streamed, " stream", "") + prefixed(" tag=", r.tag)
}

// format is how a provider states its usage. In its texts, [1] is the model, [2] the input without cached tokens, [3] the output,
// [4] the cached tokens, [5] the input with them, and [6] the total.
type format struct {
	name, path string // the end of its path
	plain      string
	// A stream is first, sampleEvents times output, and last.
	first, output, last []string
}

const (
	chatUsage      = `"usage":{"prompt_tokens":%[5]d,"completion_tokens":%[3]d,"total_tokens":%[6]d,"prompt_tokens_details":{"cached_tokens":%[4]d}}`
	responsesUsage = `"usage":{"input_tokens":%[5]d,"output_tokens":%[3]d,"total_tokens":%[6]d,"input_tokens_details":{"cached_tokens":%[4]d}}`
	messagesInput  = `"input_tokens":%[2]d,"cache_read_input_tokens":%[4]d,"cache_creation_input_tokens":0`
	geminiUsage    = `"usageMetadata":{"promptTokenCount":%[5]d,"candidatesTokenCount":%[3]d,"cachedContentTokenCount":%[4]d,"totalTokenCount":%[6]d}`
	chatEnd        = `{"model":%[1]s,"choices":[{"delta":{},"finish_reason":"stop"}]}`
)

var chat = format{
	name: "chat", path: "/completions",
	plain:  `{"model":%[1]s,"choices":[{"message":{"content":"x"},"finish_reason":"stop"}],` + chatUsage + `}`,
	output: []string{`{"model":%[1]s,"choices":[{"delta":{"content":"x"}}]}`},
	last:   []string{chatEnd, `{"model":%[1]s,"choices":[],` + chatUsage + `}`, "[DONE]"},
}

var formats = []*format{&chat, {
	name: "Responses", path: "/responses",
	plain:  `{"model":%[1]s,"status":"completed",` + responsesUsage + `}`,
	first:  []string{`{"type":"response.created","response":{"model":%[1]s}}`},
	output: []string{`{"type":"response.output_text.delta","delta":"x"}`},
	last:   []string{`{"type":"response.completed","response":{"model":%[1]s,` + responsesUsage + `}}`},
}, {
	name: "Anthropic", path: "/messages",
	plain:  `{"type":"message","model":%[1]s,"usage":{` + messagesInput + `,"output_tokens":%[3]d}}`,
	first:  []string{`{"type":"message_start","message":{"model":%[1]s,"usage":{` + messagesInput + `,"output_tokens":1}}}`},
	output: []string{`{"type":"content_block_delta","delta":{"text":"x"}}`},
	last:   []string{`{"type":"message_delta","usage":{"output_tokens":%[3]d}}`, `{"type":"message_stop"}`},
}, {
	name: "Gemini", path: "enerateContent",
	plain:  `{"modelVersion":%[1]s,"candidates":[{"content":{"parts":[{"text":"x"}]},"finishReason":"STOP"}],` + geminiUsage + `}`,
	output: []string{`{"modelVersion":%[1]s,"candidates":[{"content":{"parts":[{"text":"x"}]}}]}`},
	last:   []string{`{"modelVersion":%[1]s,"candidates":[{"finishReason":"STOP"}],` + geminiUsage + `}`},
}}

// formatsOf returns the formats that a request may get.
func formatsOf(s *sampled) []*format {
	i := slices.IndexFunc(formats, func(f *format) bool { return strings.HasSuffix(s.area.Path, f.path) })
	switch {
	case s.method != http.MethodPost:
		return nil
	case i >= 0:
		return formats[i : i+1]
	}
	return formats
}

// responses returns the responses that a policy prices. They are the same for both versions.
func (c *comparison) responses(s *sampled, stored string) (list []response) {
	tags, fieldLists := []string{""}, []string(nil)
	for _, v := range c.versions {
		p := v.configured(stored)
		if p == nil {
			continue
		}
		fields := slices.Clone(p.Cost.Fields)
		if p.Cost.Header != "" {
			fields = append(fields, p.Cost.Header+":")
		}
		for _, row := range p.Prices {
			tags, fields = distinct.Append(tags, row.Tags...), distinct.Append(fields, row.Fields...)
		}
		if fields != nil {
			fieldLists = distinct.Append(fieldLists, strings.Join(fields, ", "))
		}
	}
	for _, tag := range tags {
		for _, f := range formatsOf(s) {
			for _, u := range []usage{statesTokens, statesCached} {
				list = append(list, response{tag, u, f.name, false}, response{tag, u, f.name, true})
			}
			if f == &chat {
				list = append(list, response{tag, statesIfAsked, f.name, true})
			}
		}
		if s.method == http.MethodPost {
			list = append(list, response{tag: tag, usage: streamWithout, streamed: true})
		}
		for _, fields := range fieldLists {
			list = append(list, response{tag: tag, usage: statesFields, format: fields})
		}
		list = append(list, response{tag: tag, usage: statesNothing})
	}
	return append(list, response{usage: statesError})
}

// quote prices the responses to an admitted request.
func (c *comparison) quote(d *edge.Sampled, s *sampled, p *policy.Policy) (quotes []quote) {
	stored := cmp.Or(p.OriginalName, p.Name)
	for _, r := range c.responses(s, stored) {
		cost := gateway.Quote(d, stored, r.path(s.area), r.status(p), func(asked bool) (http.Header, string) { return r.write(d.Route, asked) })
		quotes = append(quotes, quote{r, cost.Units, cost.Basis})
	}
	return quotes
}

// The statuses that a policy can refund.
const firstError, lastError = 400, 599

// status returns the response's status. An error has one that the policy does not refund, if there is one.
func (r *response) status(p *policy.Policy) int {
	status := either(r.usage == statesError, firstError, http.StatusOK)
	for status < lastError && policy.Refunds(p, status) {
		status++
	}
	return status
}

// path returns the path of the request that gets the response. Below a prefix, each format has its own.
func (r *response) path(a *area) string {
	if r.format == chat.name && !a.Exact && !strings.HasSuffix(a.SamplePath, chat.path) {
		return strings.TrimSuffix(a.SamplePath, "/") + chat.path
	}
	return a.SamplePath
}

// write returns the response as an upstream of the route would send it. asked means that the gateway has asked for the usage.
func (r *response) write(at *route.CompiledRoute, asked bool) (http.Header, string) {
	tag, header := "unlisted", http.Header{"Content-Type": {"application/json"}}
	if r.tag != "" {
		tag = matching(r.tag)
	}
	if at.Settings.TagHeader != "" {
		header.Set(at.Settings.TagHeader, tag)
	}
	if r.usage >= statesFields {
		return header, r.writeFields(header, at.Settings.TagField, tag)
	}
	f := chat
	if i := slices.IndexFunc(formats, func(f *format) bool { return f.name == r.format }); i >= 0 {
		f = *formats[i]
	}
	if r.usage == streamWithout || (r.usage == statesIfAsked && !asked) {
		f.last = []string{chatEnd, "[DONE]"}
	}
	text := f.plain
	if r.streamed {
		header.Set("Content-Type", "text/event-stream")
		text = "data: " + strings.Join(slices.Concat(f.first, slices.Repeat(f.output, sampleEvents), f.last), "\n\ndata: ") + "\n\n"
	}
	cached := 0
	if r.usage == statesCached {
		cached = sampleCached
	}
	model, _ := json.Marshal(tag) // a string cannot fail
	return header, fmt.Sprintf(text, model, sampleTokens, sampleTokens, cached, sampleTokens+cached, 2*sampleTokens+cached)
}

// writeFields returns a JSON object with the tag and the response's fields. A field that ends with a colon goes into the header.
func (r *response) writeFields(header http.Header, tagField, tag string) string {
	root := map[string]any{"model": tag}
	set := func(field string, value any) {
		path, _, _ := strings.Cut(field, "|")
		object, names := root, strings.Split(path, ".")
		for _, name := range names[:len(names)-1] {
			inner, ok := object[name].(map[string]any)
			if !ok {
				inner = map[string]any{}
				object[name] = inner
			}
			object = inner
		}
		object[names[len(names)-1]] = value
	}
	if tagField != "" {
		set(tagField, tag)
	}
	for field := range strings.SplitSeq(r.format, ", ") {
		if name, isHeader := strings.CutSuffix(field, ":"); isHeader {
			header.Set(name, fmt.Sprint(sampleTokens))
		} else if field != "" {
			set(field, sampleTokens)
		}
	}
	text, _ := json.Marshal(root) // it has only strings and numbers
	return string(text)
}
