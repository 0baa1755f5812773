package web

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
)

type decoded struct {
	Name   string            `json:"name"`
	Count  int32             `json:"count"`
	Scopes []string          `json:"scopes"`
	Expiry *string           `json:"expires_at"`
	Limit  *struct{ N int }  `json:"rate_limit"`
	Free   map[string]string `json:"free"`
}

func TestDecodeJSON(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		body  string
		ok    bool
		field string
	}{
		{`{}`, true, ""},
		{` {"name":"a","count":1,"scopes":["a"],"expires_at":null,"rate_limit":{"N":1},"free":{"x":"y"}} `, true, ""},
		{`{"name":"\ud83d\ude00"}`, true, ""},
		{``, false, ""}, {`null`, false, ""}, {`[]`, false, ""}, {`"a"`, false, ""}, {`{`, false, ""}, {`{}{}`, false, ""}, {`{} x`, false, ""},
		{"{\"name\":\"\xff\"}", false, ""}, {`{"name":"\ud83d"}`, false, ""}, {`{"name":"\ude00"}`, false, ""}, {`{"name":"\ud83dx"}`, false, ""},
		{`{"name":"a","name":"b"}`, false, "name"},
		{`{"name":"a","n\u0061me":"b"}`, false, "name"},
		{`{"Name":"a"}`, false, "Name"},
		{`{"other":1}`, false, "other"},
		{`{"rate_limit":{"M":1}}`, false, "rate_limit.M"},
		{`{"free":{"x":"y","x":"z"}}`, false, "free.x"},
		{`{"name":5}`, false, "name"},
		{`{"count":"5"}`, false, "count"},
		{`{"count":1.5}`, false, "count"},
		{`{"count":99999999999}`, false, "count"},
		{`{"scopes":"a"}`, false, "scopes"},
		{`{"scopes":[1]}`, false, "scopes"},
		{`{"free":` + strings.Repeat(`[`, 16) + strings.Repeat(`]`, 16) + `}`, false, ""},
		{strings.Repeat(`{"free":`, 100000), false, ""},
	} {
		var v decoded
		err := DecodeJSON([]byte(tt.body), &v)
		if (err == nil) != tt.ok {
			t.Errorf("%.80s: error %v, want ok %v", tt.body, err, tt.ok)
		}
		if p, _ := err.(*Problem); err != nil && (p == nil || p.Status != 400) {
			t.Errorf("%.80s: %v is not a 400", tt.body, err)
		} else if tt.field != "" && (len(p.Errors) != 1 || !strings.HasPrefix(p.Errors[0].Field, tt.field)) {
			t.Errorf("%.80s: errors %v, want field %s", tt.body, p.Errors, tt.field)
		}
	}
}

func FuzzDecodeJSON(f *testing.F) {
	f.Add([]byte(`{"name":"a","count":1,"scopes":["a"],"expires_at":null,"rate_limit":{"N":1},"free":{"x":"y"}}`))
	f.Add([]byte(`{"name":"\ud83d\ude00","name":1}`))
	f.Add([]byte(`[[[[{"a":"\\\""}]]]]`))
	f.Add([]byte("\uFEFF{\"count\":1.20e1, \"free\":{\"\\u00e9\":\"\\n\"}}"))
	f.Fuzz(func(t *testing.T, b []byte) {
		var v decoded
		err := DecodeJSON(b, &v)
		b = bytes.TrimPrefix(b, []byte("\uFEFF"))
		if err != nil {
			p, ok := err.(*Problem)
			if !ok || p.Status != 400 {
				t.Fatalf("%q: %v is not a 400", b, err)
			}
			if strings.Contains(p.Detail, ": expected ") && json.Valid(b) && !strings.Contains(p.Detail, "nested") && !strings.Contains(p.Detail, "surrogate") {
				t.Fatalf("%q is JSON: %v", b, err)
			}
			return
		}
		var m map[string]any
		if err := json.Unmarshal(b, &m); err != nil {
			t.Fatalf("%q was taken, and is not an object: %v", b, err)
		}
		for name := range m {
			switch name {
			case "name", "count", "scopes", "expires_at", "rate_limit", "free":
			default:
				t.Fatalf("%q was taken with the unknown name %q", b, name)
			}
		}
	})
}
