package keycheck

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/web"
)

// FuzzReadLeaks holds that every failure is a client's error, and that a valid list loses no entry.
func FuzzReadLeaks(f *testing.F) {
	for _, seed := range []string{`[{"token":"a","x":[{}]},7,{"token":"b","url":1}]`, `{"a":{},"leaks":[{"token":"a"}]}`, `[{"token":"a"},`, `{"leaks":null}`, `[]]`, ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, body string) {
		var got, want []leak
		err := readLeaks(strings.NewReader(body), func(l leak) error { got = append(got, l); return nil })
		if p, ok := errors.AsType[*web.Problem](err); err != nil && (!ok || p.Status/100 != 4) {
			t.Errorf("%q: %v", body, err)
		}
		if len(body) < maxLeakBytes && json.Unmarshal([]byte(body), &want) == nil && !slices.Equal(got, want) {
			t.Errorf("%q: entries %v, want %v", body, got, want)
		}
	})
}
