//go:build !race

package price

import (
	"net/http"
	"slices"
	"strings"
	"testing"
)

func TestSheet_AllocatesNoMoreThanTwoFields(t *testing.T) {
	usage := chatFormat.usage(use{100, 2000, 300, 50, 20}, true)
	body := []byte(strings.ReplaceAll(stream(slices.Concat(chatFormat.opening, slices.Repeat(chatFormat.word, 50), chatFormat.closing)...), "USAGE", usage))
	header := http.Header{"Content-Type": {sse}}
	allocations := func(s Source, tagger *Tagger) float64 {
		prices := NewTable(s, nil).At("")
		return testing.AllocsPerRun(20, func() {
			a := Answer{Status: 200, Header: header, Ended: true, Complete: true, Body: NewBody(header, []*Finder{prices.AllFields}, tagger)}
			a.Body.Scan(body)
			a.Body.Close()
			if cost, _ := prices.For(ChooseTag(prices, &a, tagger.Tag(&a), true)).Finder.Judge(&a); cost == 0 {
				t.Error("the response costs nothing")
			}
		})
	}
	tagger, _ := NewTagger("", "model")
	fields := allocations(Source{Fields: []string{"usage.prompt_tokens", "usage.completion_tokens"}, PerMillion: []int64{3e6, 15e6}}, tagger)
	sheet := allocations(Source{Tokens: &Sheet{3e6, 3e5, 4e6, 15e6}}, nil)
	t.Logf("%v allocations with a sheet, and %v with two fields", sheet, fields)
	if sheet > fields {
		t.Errorf("got %v allocations, want at most %v", sheet, fields)
	}
}
