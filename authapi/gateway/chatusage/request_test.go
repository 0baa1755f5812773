package chatusage_test

import (
	"bytes"
	"encoding/json"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"sluice/authapi/gateway/chatusage"
)

const byteOrderMark = "\ufeff"

var blanks = strings.Repeat(" ", 4093)

// edit returns the body that an upstream gets in chunks. It checks that the body with a Content-Length differs only in its padding.
func edit(t *testing.T, body []byte) (*chatusage.Request, []byte) {
	t.Helper()
	request := chatusage.NewRequest(bytes.NewReader(body))
	edited, err := io.ReadAll(request)
	if err != nil {
		t.Fatal(err)
	}
	sized := chatusage.NewRequest(iotest.OneByteReader(bytes.NewReader(body)))
	length := len(body) + int(sized.FixGrowth())
	padded, err := io.ReadAll(sized)
	padding, found := bytes.CutPrefix(padded, edited)
	if err != nil || len(padded) != length || !found || len(bytes.Trim(padding, " ")) > 0 {
		t.Fatalf("with a length of %d, got %q and %v, want %q and spaces", length, padded, err, edited)
	}
	return request, edited
}

// A parser returns what a server finds in a JSON object.
type parser func(object []byte) (streams, statesUsage bool)

var parsers = map[string]parser{"struct": parseStruct, "first name": parseFirst}

func truthy(value json.RawMessage) bool {
	return !slices.Contains([]string{"", "false", "null"}, string(value))
}

// parseStruct ignores case, and takes the last of several members.
func parseStruct(object []byte) (streams, statesUsage bool) {
	var question struct {
		Stream  json.RawMessage
		Options struct {
			Usage bool `json:"include_usage"`
		} `json:"stream_options"`
	}
	json.Unmarshal(object, &question) // it skips values of the wrong type
	return truthy(question.Stream), question.Options.Usage
}

// parseFirst takes the first member with the exact name.
func parseFirst(object []byte) (streams, statesUsage bool) {
	first := func(object []byte, name string) json.RawMessage {
		for _, m := range membersOf(object) {
			if m.name == name {
				return m.value
			}
		}
		return nil
	}
	return truthy(first(object, "stream")), string(first(first(object, "stream_options"), "include_usage")) == "true"
}

type member struct {
	name  string
	value json.RawMessage
}

// membersOf returns the members of valid JSON in their order, or nil if it is not an object.
func membersOf(object []byte) (list []member) {
	d := json.NewDecoder(bytes.NewReader(object))
	if open, _ := d.Token(); open != json.Delim('{') {
		return nil
	}
	for d.More() {
		name, _ := d.Token()
		m := member{name: name.(string)}
		d.Decode(&m.value)
		list = append(list, m)
	}
	return list
}

// checkEdit compares an edit with the parsers.
func checkEdit(t *testing.T, body []byte) {
	t.Helper()
	request, edited := edit(t, body)
	before, after := bytes.TrimPrefix(body, []byte(byteOrderMark)), bytes.TrimPrefix(edited, []byte(byteOrderMark))
	if !request.Edited() && len(edited) != len(body) {
		t.Fatalf("%q does not ask for a stream, and became %q", body, edited)
	}
	strict := json.Valid(edited) && utf8.Valid(edited)
	if request.Asks() && !strict {
		t.Fatalf("%q is not strict JSON, and counts as asking", edited)
	}
	if !json.Valid(before) || membersOf(before) == nil {
		return
	}
	if !json.Valid(after) {
		t.Fatalf("%q became %q, want valid JSON", body, edited)
	}
	if len(body) <= len(blanks) && strict && request.Edited() && !request.Asks() {
		t.Fatalf("%q does not count as asking", body)
	}
	for name, parse := range parsers {
		streamed, _ := parse(before)
		streams, statesUsage := parse(after)
		free := request.Asks() && !statesUsage
		overlooked := streams && !request.Edited()
		if free || overlooked || streams != streamed {
			t.Fatalf("%q became %q: the parser %q finds stream %v and usage %v", body, edited, name, streams, statesUsage)
		}
	}
	if !slices.EqualFunc(otherMembers(after), otherMembers(before), sameMember) {
		t.Fatalf("%q became %q, want the other members unchanged", body, edited)
	}
	var got, want any
	json.Unmarshal(after, &got)
	json.Unmarshal(before, &want)
	if !request.Edited() && !reflect.DeepEqual(got, want) {
		t.Fatalf("%q does not ask for a stream, and became %q", body, edited)
	}
}

// otherMembers returns the members whose names lack a letter that each spelling of stream_options has.
func otherMembers(object []byte) []member {
	return slices.DeleteFunc(membersOf(object), func(m member) bool { return strings.ContainsAny(m.name, "pP") })
}

func sameMember(a, b member) bool { return a.name == b.name && bytes.Equal(a.value, b.value) }

func TestRequest(t *testing.T) {
	t.Parallel()
	const usage = `"stream_options":{"include_usage":true}}`
	for _, tt := range []struct {
		body, want string
		added      bool
	}{
		{`{"stream":true}`, `{"stream":true,` + usage, true},
		{byteOrderMark + `{"stream":1}`, byteOrderMark + `{"stream":1,` + usage, true},
		{`{"stream_options":false,"stream":"true"}`, `{"stream":"true",` + usage, true},
		{`{"stream":true,"stream":false}`, `{"stream":true,"stream":false,` + usage, true},
		{`{"ſtream\u0000a":true,"streamOptions":[]}`, `{"ſtream\u0000a":true,` + usage, true},
		{`{"stream":true,"stream_options":{"a":1,"İnclude-usage":0}}`, `{"stream":true,"stream_options":{"a":1,"include_usage":true}}`, true},
		{`{"stream_options":5,"stream":true,` + usage, `{"stream":true,` + usage, false},
		{`{"stream":false, "stream_options":5}`, `{"stream":false, "stream_options":5}`, false},
		{`{"a":{"stream":true}}`, `{"a":{"stream":true}}`, false},
		{`{` + usage, `{` + usage, false},
		{` {} `, ` {} `, false},
		{``, ``, false},
	} {
		request, got := edit(t, []byte(tt.body))
		asks := strings.Contains(tt.want, `"include_usage":true`) && json.Valid(got)
		if string(got) != tt.want || request.Added() != tt.added || request.Asks() != asks {
			t.Errorf("%s: got %s, added %v and asks %v, want %s, %v and %v", tt.body, got, request.Added(), request.Asks(), tt.want, tt.added, asks)
		}
	}
}

// Some server may find a request to stream in each of these, and none for the usage.
func TestRequest_DoesNotAsk(t *testing.T) {
	t.Parallel()
	for body, unchanged := range map[string]bool{
		"{\x00\"\x00s\x00\"\x00:\x001\x00}\x00": true, // UTF-16
		"\xff\xfe{\x00}\x00":                    true,
		"\x1f\x8b\x08":                          true,
		`stream=true`:                           true,
		`[{"stream":true}]`:                     true,
		`{'stream':true}`:                       true,
		`{"a":1,stream:true}`:                   true,
		`{"a":1 "stream":true}`:                 true,
		`{"a":[/*"*/],"stream":true/*"*/]}`:     true,
		`{"a":1}{"stream":true}`:                true,
		`{"stream":true,"stream_options":{}`:    true,

		`{"stream_options":"` + blanks + `","stream":true}`:                      false,
		`{` + strings.Repeat(`"stream_options":{},`, 300) + `"stream":true}`:     false,
		`{"stream` + strings.Repeat("_", 5000) + `options":false,"stream":true}`: false,
	} {
		request, got := edit(t, []byte(body))
		if request.Asks() || unchanged != (string(got) == body) {
			t.Errorf("%.80q: got %.80q and asks %v, want it unchanged: %v", body, got, request.Asks(), unchanged)
		}
	}
}

func TestRequest_GeneratedDisguises(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(texts ...string) string { return texts[random.IntN(len(texts))] }
	space := func() string {
		if random.IntN(40) == 0 {
			return blanks
		}
		return pick("", "", " ", "\r\n\t")
	}
	object := func(member func() (name, value string)) string {
		members := make([]string, random.IntN(5))
		for i := range members {
			name, value := member()
			members[i] = space() + `"` + name + `"` + space() + ":" + space() + value + space()
		}
		return "{" + strings.Join(members, ",") + "}"
	}
	scalar := func() string { return pick("true", "true", "false", "null", "1", `"true"`, `[]`, `"},\"\\"`) }
	option := func() (name, value string) {
		return pick("include_usage", "include_usage", "Include_Usage", "include_uſage", `include_us\u0061ge`, "other"), scalar()
	}
	for range 3000 {
		checkEdit(t, []byte(pick("", byteOrderMark)+space()+space()+object(func() (name, value string) {
			return pick("stream", "stream", "STREAM", "ſtream", `str\u0065am`, "a:b", "stream_options", "stream_options", "Stream_Options",
				"stream_optionſ", `stream\u005foptions`), pick(scalar(), object(option))
		})+space()))
	}
}

// Each value is damaged at each place with each kind of byte, and encoding/json judges the result.
func TestRequest_AsksOnlyInStrictJSON(t *testing.T) {
	t.Parallel()
	for _, value := range []string{`-10.25e+10`, `[0,0.1E2]`, `[true,false,null]`, `{"a":{},"b":[]}`, `"\u00e4\n€"`} {
		for at := range len(value) {
			check := func(middle string) { checkEdit(t, []byte(`{"stream":true,"a":`+value[:at]+middle+value[at+1:]+"}")) }
			check("")
			for _, c := range []byte("{}[]:,\"\\/+-.01eEuagtn \n\x00\x7f\x80\xc3\xed\xff") {
				check(string([]byte{c}))
				check(string([]byte{c, value[at]}))
			}
		}
	}
}

// FuzzRequest compares the edit of a request with two parsers. It also reads each input as a response.
func FuzzRequest(f *testing.F) {
	for _, seed := range []string{
		``, `{}`, `[{"stream":true}]`, `{"stream":true`, `{"stream":true,}`, "data: {\"choices\":[],\"usage\":{\"total_tokens\":30}}\n\n",
		byteOrderMark + " {\n\"stream\" : true }\n",
		`{"str\u0065am":true,"stream_options":null}`,
		`{"stream_options":{"include_obfuscation":false},"a":[1,{"b":"},\"\\"}],"stream":true}`,
		`{"stream":true,"stream_options":{"include_usage":true},"Stream_options":{"include_uſage":false}}`,
		`{"stream":true,"stream_options":{"<<<<<<<<<<<<":1}}`,
		`{"stream":true,"stream_options":5}`,
		`{"stream":true,"stream":false,"stream_options":{},"tools":{"stream":true}}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		shown, _ := io.ReadAll(chatusage.Hide(io.NopCloser(bytes.NewReader(body))))
		if !bytes.Contains(body, []byte("_tokens")) && !bytes.Equal(shown, body) {
			t.Fatalf("the response is %q, want it unchanged", shown)
		}
		checkEdit(t, body)
	})
}

func TestObscures(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]bool{
		"Content-Type: application/json":                               false,
		`Content-Type: Application/JSON; charset="UTF-8"`:              false,
		"Content-Type: application/json; charset=utf-7":                true,
		"Content-Type: application/json; charset=utf-8; charset=utf-7": true,
		"Content-Type: multipart/form-data; boundary=json":             true,
		"Content-Type: text/plain;charset=UTF-8":                       false,
		"Content-Type: text/plain; charset*=utf-8''utf-7":              true,
		"Content_Type: text/plain, Application/X-WWW-Form-Urlencoded":  true,
		"Content-Encoding: Identity":                                   false,
		"Content-Encoding: identity, br":                               true,
		"Accept-Encoding: br":                                          false,
	} {
		name, value, _ := strings.Cut(line, ": ")
		if got := chatusage.Obscures([]byte(name), []byte(value)); got != want {
			t.Errorf("%s: got %v, want %v", line, got, want)
		}
	}
}
