package operator_test

import (
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
)

// What is wrong with one line is told in the words of whoever wrote it.
func TestDecodeLine(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	const decoded = "type: is missing" // the first check after decoding
	for _, test := range []struct{ line, want string }{
		{`{"username":"Müller"}`, decoded}, {"\ufeff{}", decoded}, {` {"type": null} `, decoded},
		{`{"type":"user"},`, "',' after top-level value"},
		{`{"type":"user"}{"type":"user"}`, "'{' after top-level value"},
		{`{"type":"user"} # ours`, "'#' after top-level value"},
		{`{"type":"user",}`, "invalid character ','"},
		{`{"type":"user"`, "does not end on this line"}, {`{"type":"us`, "does not end on this line"}, {`{`, "does not end on this line"},
		{`{“type”:"user"}`, "U+201C is a typographic quote"},
		{"{\u00a0\"type\":\"user\"}", "U+00A0 is a no-break space"},
		{`{'type':'user'}`, "at column 2: invalid character"},
		{`{type:"user"}`, "invalid character"}, {`{"type":"user",name:"a"}`, "invalid character"},
		{`{"type":user}`, "at column 9: invalid character"}, {`{"type":None}`, "at column 9: invalid character"},
		{`{"type" "user"}`, "the line is not valid JSON at column 9"}, {`{"type":"user" "id":""}`, "the line is not valid JSON at column 16"},
		{`{"name":"a\b\c"}`, "invalid escape sequence"}, {`{"name":"C:\users"}`, "invalid escape sequence"}, {`{"name":"a,\'"}`, "invalid escape sequence"},
		{`{"name":"\ud83d",}`, "invalid character ','"}, {`{\"type\":\"user\"}`, "invalid character"},
		{`{"scopes":["a",7]}`, "scopes: must be a string"}, {`{"Created_At":1}`, "Created_At: want a time"},
		{"{\"name\":\"a\tb\"}", `'\t' in string`},
		{`user`, "want a JSON object, as in {"}, {`5`, "want a JSON object"}, {`["user"]`, "want a JSON object"}, {`"user"`, "want a JSON object"},
		{`{"created_at":1577934245}`, `created_at: want a time as in "2020-01-02T03:04:05Z"`},
		{`{"username":7}`, "username: must be a string"}, {`{"scopes":"*"}`, "scopes: must be an array"}, {`{"rate_limit":{"limit":"1"}}`, "rate_limit.limit: must be a whole number in range: remove the quotes"},
		{`{"rate_limit":{"limit":1000.0,"window_seconds":6e1}}`, decoded}, {`{"rate_limit":{"limit":1000.5}}`, "rate_limit.limit: must be a whole number"},
		{"{\"username\":\"M\xfcller\"}", "not UTF-8"}, {"{\"username\":\"a\x00\"}", "NUL"},
	} {
		report, err := e.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), strings.NewReader(test.line), 2, true) // line 1 would be checked as a whole file
		if err != nil || len(report.Errors) != 1 {
			t.Fatalf("%s: got %+v, %v; want one refusal", test.line, report, err)
		}
		got := report.Errors[0].Detail
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: %q, want %q", test.line, got, test.want)
		}
		for _, word := range []string{"cannot unmarshal", "Go ", "EOF"} {
			if strings.Contains(got, word) {
				t.Errorf("%s: words about Go: %s", test.line, got)
			}
		}
	}
}
