package requestlog

import (
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"
)

// Terms come back whole or not at all, because a part of them would give a wrong prediction.
func FuzzPackedTerms(f *testing.F) {
	f.Add(int64(100), int64(-1), "POST", "gpt", "a:read", "b:write")
	f.Add(int64(1<<62), int64(1<<62), "GET", strings.Repeat("t", 90), "a:read", strings.Repeat("s", 200))
	f.Fuzz(func(t *testing.T, cost, length int64, method, tag, scopes, added string) {
		want := &Terms{Via: ViaService, Cost: cost, Hold: cost / 2, ContentLength: length, Method: []byte(method), Tag: tag, Scopes: scopes}
		var p PackedTerms
		p.Pack(want)
		p.AddScope([]byte(added))
		p.AddFlags(Trusted)
		want.Scopes, want.Flags = scopes+" "+added, Trusted
		fits := added != "" && len(method) <= maxMethod && len(tag+want.Scopes) <= 64
		switch got := p.Unpack(); {
		case got == nil && !fits, !utf8.ValidString(tag + " " + want.Scopes):
		case !reflect.DeepEqual(got, want):
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
