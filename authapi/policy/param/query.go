package param

import (
	"bytes"
	"unicode/utf8"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

// InQuery returns the value of a parameter. Its text is appended to b, so Text begins with b.
func InQuery(b, query []byte, name string) Value {
	found := Value{Text: b}
	for pair := range bytes.SplitSeq(query, []byte("&")) {
		for part := range bytes.SplitSeq(pair, []byte(";")) { // older servers split there too, and Go drops the whole pair
			key, value, _ := bytes.Cut(part, []byte("="))
			var room [128]byte
			key = fasthttp.AppendUnquotedArg(room[:0], key)
			exact := string(key) == name
			switch {
			case !exact && !resemblesParameter(key, name):
				continue
			case !exact:
				return unclear("a query parameter resembles "+name, "spell it so, without brackets")
			case found.Given:
				return unclear("the query parameter "+name+" occurs more than once", "send it once")
			case len(part) < len(pair), bytes.Contains(query, []byte("#")):
				return unclear("servers differ about where the query parameter "+name+" ends", "write ; as %3B, and # as %23")
			case bytes.Count(query, []byte("&")) >= mostParameters:
				return unclear("servers drop the parameters of so long a query, perhaps "+name, "send fewer than 1,000")
			}
			found.Text, found.Given = fasthttp.AppendUnquotedArg(b, value), true
			if !escapesAreWhole(value) || !utf8.Valid(found.Text[len(b):]) {
				return unclear("the query parameter "+name+" has a broken escape", "percent-encode it as UTF-8")
			}
		}
	}
	found.Text = found.Text[:min(len(found.Text), len(b)+MaxValue)]
	return found
}

// mostParameters is the number after which Node.js and PHP ignore the rest of a query.
const mostParameters = 1000

// resemblesParameter is resembles for a query, where name[], name[0] and [name] also give name a value.
func resemblesParameter(key []byte, name string) bool {
	before, _, _ := bytes.Cut(bytes.TrimLeft(key, " []?"), []byte("["))
	return resembles(key, name) || resembles(bytes.TrimRight(before, "]"), name)
}

func escapesAreWhole(text []byte) bool {
	for i, c := range text {
		if c == '%' && (i+2 >= len(text) || !web.IsHex(text[i+1]) || !web.IsHex(text[i+2])) {
			return false
		}
	}
	return true
}
