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

func TestWrongType(t *testing.T) {
	t.Parallel()
	const whole = "must be a whole number in range"
	for _, tt := range []struct{ text, field, detail string }{
		{`{"name":"a","raw":[1,{}],"rows":[null,{"N":1}],"unknown":7}`, "", ""},
		{` { "name" : 5 } trailing`, "name", "must be a string"},
		{`{"NAME":{"a":1}}`, "name", "must be a string"},
		{`{"enabled":"true"}`, "enabled", "must be true or false: remove the quotes"},
		{`{"scopes":"a"}`, "scopes", "must be an array"},
		{`{"scopes":["a",1],"name":1}`, "scopes", "must be a string"},
		{`{"free":[]}`, "free", "must be an object"},
		{`{"free":{"a":1,"b":"2"}}`, "free", whole + ": remove the quotes"},
		{`{"name":"7","free":{"b":"two"}}`, "free", whole},
		{`{"rows":[{"N":1},{"N":1.5}]}`, "rows.N", whole},
		{`{"plans":{"pro":{"N":99999999999999999999}}}`, "plans.N", whole},
	} {
		if field, detail := WrongType([]byte(tt.text), new(typedBody)); field != tt.field || detail != tt.detail {
			t.Errorf("%s: got %q, %q; want %q, %q", tt.text, field, detail, tt.field, tt.detail)
		}
	}
}

// Each value is tried at each place. WrongType must object exactly if encoding/json does.
func TestWrongType_AgreesWithTheDecoder(t *testing.T) {
	t.Parallel()
	places := []string{
		`{"enabled":V}`, `{"name":V}`, `{"scopes":V}`, `{"scopes":["a",V]}`, `{"free":V}`, `{"free":{"a":V}}`, `{"raw":V}`, `{"rows":V}`,
		`{"rows":[V]}`, `{"rows":[{},{"n":V}]}`, `{"plans":{"a":V}}`, `{"plans":{"a":{"N":V}}}`,
	}
	for _, place := range places {
		for _, value := range []string{`null`, `true`, `1`, `-1.5`, `1e30`, `"1"`, `""`, `[]`, `[1]`, `["a"]`, `{}`, `{"N":1}`, `{"N":[]}`} {
			text := []byte(strings.Replace(place, "V", value, 1))
			refused := errors.As(json.Unmarshal(text, new(typedBody)), new(*json.UnmarshalTypeError))
			if field, detail := WrongType(text, new(typedBody)); (field != "") != refused || (detail != "") != refused {
				t.Errorf("%s: got %q, %q; refused by the decoder: %v", text, field, detail, refused)
			}
		}
	}
}

// A character that fits nowhere is put at each place of a text. The mistake begins there, or with the word or escape that it breaks.
func TestSyntaxMistake_FindsEachPlace(t *testing.T) {
	t.Parallel()
	deep := strings.Repeat("[", 2*maxDepth) + strings.Repeat("]", 2*maxDepth)
	parts := []string{`{`, `"`, `a`, `\ud83d`, `\n`, `"`, ` `, `:`, deep[:2*maxDepth], deep[2*maxDepth:], `,`, "\n", `"`, `"`, `:`, `[`, `true`, `,`, `7`, `]`, `}`}
	valid := strings.Join(parts, "")
	if at, _ := SyntaxMistake([]byte(valid)); !json.Valid([]byte(valid)) || at != len(valid) {
		t.Fatalf("%s: a mistake at %d", valid, at)
	}
	begin, inString := 0, false
	for _, part := range parts {
		for place := begin; place < begin+len(part); place++ {
			want := place
			if part == "true" || part[0] == '\\' {
				want = begin
			}
			text := valid[:place] + "\x01" + valid[place:]
			if at, in := SyntaxMistake([]byte(text)); at != want || in != inString {
				t.Errorf("%q: got %d, %v; want %d, %v", text, at, in, want, inString)
			}
		}
		begin, inString = begin+len(part), inString != (part == `"`)
	}
}
