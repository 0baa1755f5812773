package main

import (
	"strconv"
	"strings"
)

// profile says what each function has executed, by its name.
type profile map[string]executed

// executed has a function's own instructions, without those of the functions that it calls, and how often it was called.
type executed struct{ instructions, calls float64 }

// parseProfile reads callgrind's format with --compress-strings=no: https://valgrind.org/docs/manual/cl-format.html.
func parseProfile(text string) profile {
	p := profile{}
	add := func(function string, instructions, calls float64) {
		p[function] = executed{p[function].instructions + instructions, p[function].calls + calls}
	}
	number := func(text string) float64 {
		n, _ := strconv.ParseFloat(text, 64) // a cost of 0 may be left out
		return n
	}
	var function, callee, previous string
	for line := range strings.SplitSeq(text, "\n") {
		key, value, _ := strings.Cut(line, "=")
		switch {
		case key == "fn":
			function = value
		case key == "cfn":
			callee = value
		case key == "calls":
			calls, _, _ := strings.Cut(value, " ")
			add(callee, 0, number(calls))
		case previous == "calls": // this line has the whole cost of those calls
		case strings.IndexAny(line, "0123456789+-*") == 0: // a position in the source, and its cost
			_, cost, _ := strings.Cut(line, " ")
			add(function, number(cost), 0)
		}
		previous = key
	}
	return p
}

// perRequest returns the instructions for one of the requests in p. It leaves out the node's background work, of which idle is a
// sample. That work grows with the time that the requests took, and so with the machine's load.
func (p profile) perRequest(requests int, idle profile) int64 {
	// Most functions of idle run only in the background, so the median of their ratios says how many such samples p holds.
	var ratios []float64
	for function, sample := range idle {
		ratios = append(ratios, p[function].instructions/max(sample.instructions, 1))
	}
	samples := median(ratios)

	var sum float64
	for function, all := range p {
		// The estimate is rough, and idle lacks rare work. So a function counts only if the requests clearly call it: about once each,
		// and more often than the background does.
		background := samples * idle[function].calls
		if all.calls-background >= max(0.9*float64(requests), background) {
			sum += all.instructions - samples*idle[function].instructions
		}
	}
	return int64(sum) / int64(requests)
}
