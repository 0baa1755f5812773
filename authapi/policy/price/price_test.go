package price

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
)

// costOf feeds body byte by byte. It returns -1 for no cost.
func costOf(t *testing.T, h http.Header, body string, fields ...string) int64 {
	t.Helper()
	m, err := Compile(Source{Fields: fields})
	if err != nil {
		t.Fatal(err)
	}
	b := NewBody(h, []*Finder{m}, &Tagger{paths: m.fields[0]})
	for i := range len(body) {
		b.Scan([]byte{body[i]})
	}
	b.Close()
	if millionths, most := m.sum(b); most >= 0 {
		return wholeUnits(millionths)
	}
	return -1
}

var events = http.Header{"Content-Type": {"text/event-stream; charset=utf-8"}}

func TestCost(t *testing.T) {
	for _, tt := range []struct {
		header http.Header
		body   string
		want   int64
	}{
		{nil, `{"u":{"in":3,"out":4.2}}`, 8},
		{nil, `{"u":{"in":0}}`, 0},
		{nil, `{"u":{"in":1e30,"out":5}}`, maxCost},
		{nil, `{"u":{"in":1e999,"out":5}}`, maxCost},
		{nil, `{"u":{"in":-3,"out":null},"u.in":5,"x":{"u":{"in":9}}}`, -1},
		{nil, `{"text":"\"},\"u\":{\"in\":99}\\","u":{"in":1}}`, 1},
		{nil, `[{"u":{"out":1}},{"u":{"out":7}}]`, 7},
		{nil, "{\"u\":{\"out\":9}}\n{\"u\":{\"out\":2}}\n", 9},
		{nil, `{"x":` + strings.Repeat(`{"u":[`, 99) + strings.Repeat("]}", 99) + `,"` + strings.Repeat("n", 999) + `":1,"u":{"in":2}}`, 2},
		{events, "event: start\ndata: {\"m\":{\"u\":{\"in\":25}}}\n\ndata:{\"u\":{\"in\":25,\"out\":15}}\n\ndata: [DONE]\n\n", 40},
		{events, "data: {\"open\r\n\r\n: {\"u\":{\"in\":99}}\r\ndata: {\"u\":\r\nid: \"\r\ndata: {\"in\":6}}\r\n\r\n", 6},
		{http.Header{"Content-Encoding": {"gzip"}}, `{"u":{"in":3},"is":"not compressed"}`, -1},
	} {
		if got := costOf(t, tt.header, tt.body, "u.in|m.u.in", "u.out"); got != tt.want {
			t.Errorf("%.100q costs %d, want %d", tt.body, got, tt.want)
		}
	}
}

func greatest(v any, path ...string) int64 {
	most := int64(-1)
	switch v := v.(type) {
	case []any:
		for _, e := range v {
			most = max(most, greatest(e, path...))
		}
	case map[string]any:
		if len(path) > 0 {
			return greatest(v[path[0]], path[1:]...)
		}
	case float64:
		text, _ := json.Marshal(v)
		if n, ok := parseValue(string(text)); ok && len(path) == 0 {
			return roundUp(n)
		}
	}
	return most
}

// FuzzScanner compares the scanner with encoding/json.
func FuzzScanner(f *testing.F) {
	f.Add(`{"a":[{"b":1.5,"c":"\\"},{"b":[7,true]}],"b":9,"":{"a":{"b":8}}}`)
	f.Add("data: {\"a\":{\"b\":1}}\n\n]}")
	f.Fuzz(func(t *testing.T, body string) {
		costOf(t, nil, body, "a.b")
		costOf(t, events, body, "a.b")
		var v any
		if json.Unmarshal([]byte(body), &v) != nil || strings.Count(body, "[") > maxDepth-2 {
			return
		}
		plain, _ := json.Marshal(v)
		if got, want := costOf(t, events, "data: "+string(plain)+"\n\n", "a.b"), greatest(v, "a", "b"); got != want {
			t.Fatalf("%s costs %d, want %d", plain, got, want)
		}
	})
}
