package policy

import (
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/policy/price"
)

// This file finds the negative prices of cost_per_million that can make a response free.

// includingCounts returns the paths of the counts that include the tokens at a path. ok is false if that is not known.
func includingCounts(path string) (paths []string, ok bool) {
	object, name := "", path
	if i := strings.LastIndexByte(path, '.'); i >= 0 {
		object, name = path[:i+1], path[i+1:]
	}
	if whole, isDetail := strings.CutSuffix(object, "_tokens_details."); isDetail {
		paths, _ = includingCounts(whole + "_tokens")
		return append(paths, whole+"_tokens"), true
	}
	switch name {
	case "prompt_tokens", "input_tokens", "completion_tokens", "output_tokens":
		return []string{object + "total_tokens"}, true
	case "cache_read_input_tokens", "cache_creation_input_tokens": // Anthropic's input_tokens leaves them out
		return []string{object + "prompt_tokens", object + "total_tokens"}, true
	case "promptTokenCount", "toolUsePromptTokenCount", "candidatesTokenCount", "thoughtsTokenCount":
		return []string{object + "totalTokenCount"}, true
	case "cachedContentTokenCount":
		return []string{object + "promptTokenCount", object + "totalTokenCount"}, true
	}
	return nil, false
}

// discountNotes returns a warning for each field whose discount can exceed the price that it belongs to.
func discountNotes(s price.Source) (notes []string) {
	if len(s.PerMillion) != len(s.Fields) {
		return nil
	}
	priceOf := map[string]int64{}
	for i, field := range s.Fields {
		for path := range strings.SplitSeq(field, "|") {
			priceOf[path] += s.PerMillion[i]
		}
	}
	var lowest int64 // an unknown field may be a part of any other
	if positive := slices.DeleteFunc(slices.Clone(s.PerMillion), func(p int64) bool { return p <= 0 }); len(positive) > 0 {
		lowest = slices.Min(positive)
	}
	for i, field := range s.Fields {
		for path := range strings.SplitSeq(field, "|") {
			including, known := includingCounts(path)
			var paid int64
			if !known {
				paid = lowest
			}
			for _, whole := range including {
				paid += priceOf[whole]
			}
			if s.PerMillion[i] < 0 && paid+priceOf[path] < 0 {
				notes = append(notes, fmt.Sprintf("the discount of %d for %s can exceed the price of %d that it belongs to, and so make a whole response free: "+
					"write token_prices = { input = …, cached_input = …, output = … } in place of cost_fields and cost_per_million, or lower the discount",
					-s.PerMillion[i], path, max(paid, 0)))
				break
			}
		}
	}
	return notes
}
