package price

import "math"

// This file joins the tokens that the messages of a response state. "Tokens" in docs/reference/billing.md says the same to users.

// count is a kind of number that a model's response states.
type count uint8

const (
	wholeInput count = iota // it includes the cached and the written tokens
	someInput               // it includes them only if they are stated as its details
	toolInput
	cachedDetail
	writtenDetail
	cachedBeside
	writtenBeside
	output   // the kinds before it are input
	thoughts // usually not included in output
	total
	countKinds
)

// countPaths has the fields of OpenAI's chat, Responses and embeddings, of Anthropic's messages, and of Gemini.
var countPaths = func() map[string]count {
	paths := map[string]count{}
	add := func(object string, names map[string]count) {
		for name, kind := range names {
			paths[scannedPath(object+"."+name)] = kind
		}
	}
	// Streams of Responses, of messages and of Groq nest the object.
	for _, object := range []string{"usage", "response.usage", "message.usage", "x_groq.usage"} {
		add(object, map[string]count{
			"prompt_tokens": wholeInput, "prompt_tokens_details.cached_tokens": cachedDetail, "prompt_tokens_details.cache_write_tokens": writtenDetail,
			"input_tokens": someInput, "input_tokens_details.cached_tokens": cachedDetail, "input_tokens_details.cache_write_tokens": writtenDetail,
			"cache_read_input_tokens": cachedBeside, "cache_creation_input_tokens": writtenBeside,
			"completion_tokens": output, "output_tokens": output, "total_tokens": total, "prompt_cache_hit_tokens": cachedDetail,
		})
	}
	add("usage.iterations", map[string]count{
		"input_tokens": someInput, "cache_read_input_tokens": cachedBeside, "cache_creation_input_tokens": writtenBeside, "output_tokens": output,
	})
	add("usageMetadata", map[string]count{
		"promptTokenCount": wholeInput, "cachedContentTokenCount": cachedDetail, "toolUsePromptTokenCount": toolInput,
		"candidatesTokenCount": output, "thoughtsTokenCount": thoughts, "totalTokenCount": total,
	})
	return paths
}()

// iterationsPath is Anthropic's list of the steps of one response, such as a compaction. The counts beside it have only the last step.
const iterationsPath = string(separator) + "usage" + string(separator) + "iterations" + string(separator)

// counts is what a response has stated of each kind.
type counts [countKinds]number

// statement has the greatest count of each kind in one message, or -1.
type statement [countKinds]float64

var noStatement = statement{-1, -1, -1, -1, -1, -1, -1, -1, -1, -1}

// known reports whether the response has a known format. Each of them states its input, which would otherwise be free.
func (c *counts) known() bool { return c[wholeInput].value >= 0 || c[someInput].value >= 0 }

// tokens returns the greatest count of these kinds, or 0.
func (c *counts) tokens(kinds ...count) (most int64) {
	for _, kind := range kinds {
		most = max(most, int64(math.Ceil(c[kind].value)))
	}
	return most
}

// input returns the tokens of input. Each is in exactly one of the results.
func (c *counts) input() (uncached, cached, written int64) {
	uncached, cached, written = c.tokens(wholeInput, someInput), c.tokens(cachedDetail, cachedBeside), c.tokens(writtenDetail, writtenBeside)
	inputIncludesCache := c[wholeInput].value >= 0 || c[cachedDetail].value >= 0 || c[writtenDetail].value >= 0
	if inputIncludesCache {
		uncached = max(uncached-cached-written, 0)
	}
	return uncached + c.tokens(toolInput), cached, written
}

// countsOutput reports whether the message states tokens of output. The input of earlier messages is only an estimate.
func (s *statement) countsOutput() bool { return s[output] > 0 || s[thoughts] > 0 }

// correct lowers the estimated input to what a message states, and drops the total that included the estimate. A 0 is a placeholder,
// unless the message has moved all of the input to the cache.
func (c *counts) correct(s *statement) {
	raises := func(detail, beside count) bool { return max(s[detail], s[beside]) > float64(c.tokens(detail, beside)) }
	if s[someInput] == 0 && (raises(cachedDetail, cachedBeside) || raises(writtenDetail, writtenBeside)) {
		c[someInput].value = 0
	}
	for kind := range output {
		if s[kind] > 0 {
			c[kind].value = min(c[kind].value, s[kind])
		}
	}
	c[total].value = -1
}

// raise takes the counts of a message that are greater, so a stream that restarts its counts pays no less. outputs is as in number.
func (c *counts) raise(s *statement, outputs int64) {
	for kind, n := range s {
		if n > c[kind].value {
			c[kind] = number{n, outputs}
		}
	}
	// Some of Gemini's responses count the thoughts in the output too. An outdated total cannot show that.
	uncached, cached, written := c.input()
	addsUp := s[total] == c[total].value && c.tokens(total) == uncached+cached+written+c.tokens(output)
	if addsUp && c[thoughts].value <= c[output].value {
		c[thoughts].value = -1
	}
}
