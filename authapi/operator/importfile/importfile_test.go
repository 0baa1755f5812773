package importfile

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

// A whole file of another form is told once, with the way to lines of JSON.
func TestProblem(t *testing.T) {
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
		if got := Problem([]byte(test.head)); (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%q: %q, want %q", test.head, got, test.want)
		}
	}
}

func TestParseTime(t *testing.T) {
	const at = 1709528767000 // 2024-03-04T05:06:07Z
	for text, want := range map[string]int64{
		"2024-03-04T05:06:07Z": at, "2024-03-04 05:06:07Z": at, "2024-03-04t05:06:07z": at, "2024-03-04T05:06:07+0000": at,
		"2024-03-04 05:06:07+00": at, "2024-03-04 05:06:07.123456+00": at + 123, "2024-03-04 05:06:07 UTC": at,
		"2024-03-04 10:36:07.5000000 +05:30": at + 500, "2024-03-03 21:06:07-08": at, "2024-03-04 06:06:07 +0100 CET": at,
		"2024-03-04 05:06:07": 0, "2024-03-04T05:06:07.123": 0, "2024-03-04": 0, "2024-03-04 05:06:07 CET": 0, "2024-02-30 05:06:07Z": 0,
		"2024-03-04 05:06:07+0": 0, "1970-01-01 00:00:00Z": 0,
	} {
		if got, wrong := ParseTime(text); got != want || (wrong == "") != (want != 0) {
			t.Errorf("%q: %d, %q; want %d", text, got, wrong, want)
		}
	}
}

func TestDecodeLine_SkipsAByteOrderMark(t *testing.T) {
	t.Parallel()
	var line struct{ Type string }
	if wrong := DecodeLine([]byte("\ufeff"+`{"type":"user"}`), &line); wrong != "" || line.Type != "user" {
		t.Errorf("got %+v, %q; want a user", line, wrong)
	}
}

// The errors of encoding/json have other offsets and fields in each version of Go.
func TestDecodeLine_FindsThePlaceItself(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{“type”:"user"}`:         "U+201C is a typographic quote",
		`{"type" "user"}`:         "at column 9",
		`{"type":"user",}`:        "at column 15: invalid character ','",
		`{"type":tru`:             "does not end on this line",
		`{"type":"C:\users"}`:     "invalid escape sequence",
		`{"rows":[{},{"n":"1"}]}`: "rows.n: must be a whole number in range: remove the quotes",
	} {
		var line struct {
			Type string
			Rows []struct{ N int } `json:"rows"`
		}
		if got := DecodeLine([]byte(text), &line); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestProblem_AWrappedListOfAnyLength(t *testing.T) {
	t.Parallel()
	for _, users := range []int{1, 10, 100, 1000} {
		list := slices.Repeat([]map[string]string{{"type": "user", "email": "ada@example.com"}}, users)
		for want, document := range map[string]any{
			"jq -c '.users[]' FILE": map[string]any{"total": users, "users": list},
			"jq -c . FILE":          map[string]any{"type": "user", "with": list},
		} {
			text, _ := json.MarshalIndent(document, "", "  ")
			if got := Problem(text[:min(len(text), HeadSize)]); !strings.Contains(got, want) {
				t.Errorf("%d users: got %q, want %q", users, got, want)
			}
		}
	}
}
