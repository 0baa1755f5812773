package web

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
)

type embeddedFields struct {
	Enabled *bool `json:"enabled"`
}

type typedBody struct {
	embeddedFields
	Name   string                     `json:"name"`
	Scopes []string                   `json:"scopes"`
	Free   map[string]int             `json:"free"`
	Raw    json.RawMessage            `json:"raw"`
	Rows   []*struct{ N int }         `json:"rows"`
	Plans  map[string]struct{ N int } `json:"plans"`
}

func TestWrongField(t *testing.T) {
	t.Parallel()
	const whole = "must be a whole number in range"
	for _, tt := range []struct{ text, field, detail string }{
		{`{"name":"a","raw":[1,{}],"rows":[null,{"N":1}]}`, "", ""},
		{`{"plans":{"pro":{"unknown":7}}}`, "plans.pro.unknown", "is not known"},
		{`{"rows":[{"N":1,"N":2}]}`, "rows.N", "is given twice"},
		{`{"raw":{"a":1,"a":2}}`, "raw.a", "is given twice"},
		{` { "name" : 5 } trailing`, "name", "must be a string"},
		{`{"NAME":"a"}`, "NAME", "is not known"},
		{`{"enabled":"true"}`, "enabled", "must be true or false: remove the quotes"},
		{`{"scopes":"a"}`, "scopes", "must be an array"},
		{`{"scopes":["a",1],"name":1}`, "scopes", "must be a string"},
		{`{"free":[]}`, "free", "must be an object"},
		{`{"free":{"a":1,"b":"2"}}`, "free", whole + ": remove the quotes"},
		{`{"name":"7","free":{"b":"two"}}`, "free", whole},
		{`{"rows":[{"N":1},{"N":1.5}]}`, "rows.N", whole},
		{`{"plans":{"pro":{"N":99999999999999999999}}}`, "plans.N", whole},
	} {
		if field, detail := wrongField([]byte(tt.text)); field != tt.field || detail != tt.detail {
			t.Errorf("%s: got %q, %q; want %q, %q", tt.text, field, detail, tt.field, tt.detail)
		}
	}
}

// Each value is tried at each place. WrongField must object exactly if encoding/json does.
func TestWrongField_AgreesWithTheDecoder(t *testing.T) {
	t.Parallel()
	places := []string{
		`{"enabled":V}`, `{"name":V}`, `{"scopes":V}`, `{"scopes":["a",V]}`, `{"free":V}`, `{"free":{"a":V}}`, `{"raw":V}`, `{"rows":V}`,
		`{"rows":[V]}`, `{"rows":[{},{"N":V}]}`, `{"plans":{"a":V}}`, `{"plans":{"a":{"N":V}}}`,
	}
	for _, place := range places {
		for _, value := range []string{`null`, `true`, `1`, `-1.5`, `1e30`, `"1"`, `""`, `[]`, `[1]`, `["a"]`, `{}`, `{"N":1}`, `{"N":[]}`} {
			text := []byte(strings.Replace(place, "V", value, 1))
			refused := errors.As(json.Unmarshal(text, new(typedBody)), new(*json.UnmarshalTypeError))
			if field, detail := wrongField(text); (field != "") != refused || (detail != "") != refused {
				t.Errorf("%s: got %q, %q; refused by the decoder: %v", text, field, detail, refused)
			}
		}
	}
}

func wrongField(text []byte) (field, detail string) {
	m := WrongField(UnmarshalStrictly(text, new(typedBody)), text, new(typedBody))
	return m.Field, m.Detail
}
