package param

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// FuzzDocument_AgreesWithEncodingJSON uses a struct, for which encoding/json ignores the case and merges repeated objects.
func FuzzDocument_AgreesWithEncodingJSON(f *testing.F) {
	for _, seed := range []string{`{"a":{"b":"x"}}`, `{"a":{"b":"x"},"A":{"c":1}}`, ` {"c":[{"a":1}],"\u0061":{"b":"\ud800\n"}} `, `{"a":{"b":"x",}}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		got := new(Document).Find(body, "a.b")
		var want struct{ A struct{ B any } }
		err := json.Unmarshal(body, &want)
		if text, ok := want.A.B.(string); got.Unclear == nil && err == nil && ok && string(got.Text) != text[:min(len(text), MaxValue)] {
			t.Errorf("got %q, want %q", got.Text, text)
		}
		if got.Unclear == nil && len(body) > 0 && !json.Valid([]byte(strings.TrimPrefix(string(body), "\ufeff"))) {
			t.Error("it is no JSON")
		}
	})
}

func chat(size int) []byte {
	const message = `{"role":"user","content":"When is the next high tide,\nand how high will it be?"},`
	return []byte(`{"messages":[` + strings.Repeat(message, size/len(message)) + `{}],"model":"small"}`)
}

func TestFind_AllocatesNothing(t *testing.T) {
	var d Document
	body, query, room := chat(1<<10), []byte("a=1&q=high+tide"), make([]byte, 0, 64)
	if n := testing.AllocsPerRun(100, func() {
		if d.Reset(); string(d.Find(body, "model").Text) != "small" || string(InQuery(room, query, "q").Text) != "high tide" {
			t.Error("a value is missing")
		}
	}); n != 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}

func BenchmarkFind(b *testing.B) {
	for _, size := range []int{1 << 10, 1 << 20, 32 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			var d Document
			body := chat(size)
			b.SetBytes(int64(len(body)))
			for b.Loop() {
				d.Reset()
				d.Find(body, "model")
			}
		})
	}
}
