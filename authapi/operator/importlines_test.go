package operator

import (
	"strings"
	"testing"
)

// A whole file of another form is told once, with the way to lines of JSON.
func TestImportProblem(t *testing.T) {
	t.Parallel()
	const line = `{"type":"user","username":"ada","email":"ada@example.com"}`
	for _, test := range []struct{ head, want string }{
		{"", ""}, {line, ""}, {line + "\n" + line, ""}, {"\ufeff" + line + "\r\n", ""}, {"\n\n" + line, ""}, {line + ",\n" + line, ""}, {"not json\n" + line, ""},
		{`{"type":"user","username":"a`, ""}, {"{\"username\":\"M\xfcller\"}", ""},
		{line + "\r" + line + "\r", "carriage returns alone"},
		{"[" + line + "]", "jq -c '.[]' FILE"}, {"\ufeff[\n  {\n", "jq -c '.[]' FILE"},
		{"{\n  \"type\": \"user\"\n}\n", "jq -c . FILE"}, {"{\"type\": \"user\",\n \"username\": \"ada\"}\n{", "jq -c . FILE"},
		{"type,username,email\nuser,ada,ada@example.com\n", "CSV"}, {"type;username;email\r\n", "CSV"}, {"\"type\"\t\"username\"\n", "CSV"},
		{"\xff\xfe{\x00\"\x00", "UTF-16"}, {"{\x00\"\x00t\x00", "UTF-16"}, {"\x1f\x8b\x08\x00\x00", "compressed"},
	} {
		if got := ImportProblem([]byte(test.head)); (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%q: %q, want %q", test.head, got, test.want)
		}
	}
}

// What is wrong with one line is told in the words of whoever wrote it.
func TestDecodeLine(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ line, want string }{
		{`{"type":"user","username":"Müller"}`, ""}, {"\ufeff" + `{"type":"user"}`, ""}, {` {"type": null} `, ""},
		{`{"type":"user"},`, "a comma after the object"},
		{`{"type":"user"}{"type":"user"}`, "two objects"},
		{`{"type":"user"} # ours`, "something after the object"},
		{`{"type":"user",}`, "a comma after the last field"},
		{`{"type":"user"`, "does not end on this line"}, {`{"type":"us`, "does not end on this line"}, {`{`, "does not end on this line"},
		{`{“type”:"user"}`, "U+201C is a typographic quote"},
		{"{\u00a0\"type\":\"user\"}", "U+00A0 is a no-break space"},
		{`{'type':'user'}`, "double quotes instead of single quotes"},
		{`{type:"user"}`, "the name of a field needs double quotes"}, {`{"type":"user",name:"a"}`, "the name of a field needs double quotes"},
		{`{"type":user}`, "want a text in double quotes"}, {`{"type":None}`, "want a text in double quotes"},
		{`{"type" "user"}`, "the line is not valid JSON from column 9 on"}, {`{"type":"user" "id":""}`, "the line is not valid JSON from column 16 on"},
		{`{"name":"a\b\c"}`, "a backslash"}, {"{\"name\":\"a\tb\"}", "U+0009"},
		{`user`, "want a JSON object, as in {"}, {`5`, "want a JSON object"}, {`["user"]`, "want a JSON object"}, {`"user"`, "want a JSON object"},
		{`{"created_at":1577934245}`, `created_at: want a time as in "2020-01-02T03:04:05Z"`},
		{`{"username":7}`, "username: must be a string"}, {`{"scopes":"*"}`, "scopes: must be an array"}, {`{"rate_limit":{"limit":"1"}}`, "rate_limit.limit: must be a whole number in range: take the quotes out"},
		{`{"rate_limit":{"limit":1000.0,"window_seconds":6e1}}`, ""}, {`{"rate_limit":{"limit":1000.5}}`, "rate_limit.limit: must be a whole number"},
		{"{\"username\":\"M\xfcller\"}", "not UTF-8"}, {"{\"username\":\"a\x00\"}", "NUL"},
	} {
		got := decodeLine([]byte(test.line), new(importLine))
		if (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%s: %q, want %q", test.line, got, test.want)
		}
		for _, word := range []string{"cannot unmarshal", "Go ", "invalid character", "EOF", "literal"} {
			if strings.Contains(got, word) {
				t.Errorf("%s: a parser's words: %s", test.line, got)
			}
		}
	}
}

func TestImportTime(t *testing.T) {
	const at = 1709528767000 // 2024-03-04T05:06:07Z
	for text, want := range map[string]int64{
		"2024-03-04T05:06:07Z": at, "2024-03-04 05:06:07Z": at, "2024-03-04t05:06:07z": at, "2024-03-04T05:06:07+0000": at,
		"2024-03-04 05:06:07+00": at, "2024-03-04 05:06:07.123456+00": at + 123, "2024-03-04 05:06:07 UTC": at,
		"2024-03-04 10:36:07.5000000 +05:30": at + 500, "2024-03-03 21:06:07-08": at, "2024-03-04 06:06:07 +0100 CET": at,
		"2024-03-04 05:06:07": 0, "2024-03-04T05:06:07.123": 0, "2024-03-04": 0, "2024-03-04 05:06:07 CET": 0, "2024-02-30 05:06:07Z": 0,
		"2024-03-04 05:06:07+0": 0, "1970-01-01 00:00:00Z": 0,
	} {
		if got, wrong := importTime(text); got != want || (wrong == "") != (want != 0) {
			t.Errorf("%q: %d, %q; want %d", text, got, wrong, want)
		}
	}
}
