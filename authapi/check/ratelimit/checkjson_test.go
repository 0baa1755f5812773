package ratelimit

import (
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"sluice/authapi/web"
)

// checkRequest is what a check's body says, by its fields.
type checkRequest struct {
	checkFields
	Checks []*checkFields `json:"checks"`
	Atomic *bool          `json:"atomic"`
}

// checkFields are those of one check.
type checkFields struct {
	Key       *string `json:"key"`
	Limit     *int64  `json:"limit"`
	Window    *int64  `json:"window_seconds"`
	Algorithm *string `json:"algorithm"`
	Burst     *int64  `json:"burst"`
	Cost      *int64  `json:"cost"`
	Policy    *string `json:"policy"`
	Charge    *string `json:"charge"`
}

// readChecks reads the body of a check. invalid says that it got a 422, for its number of entries or for a cost.
func readChecks(body []byte) (req checkRequest, invalid bool, err error) {
	r := checkReader{list: make([]check, maxChecks)}
	var outer check
	if bad := r.read(body, &outer); bad != nil {
		return req, bad.Status == http.StatusUnprocessableEntity, bad
	}
	req.checkFields = outer.fields()
	if outer.given&fieldChecks != 0 {
		req.Checks = []*checkFields{}
	}
	for i := range r.list[:r.n] {
		f := r.list[i].fields()
		req.Checks = append(req.Checks, &f)
	}
	if outer.given&fieldAtomic != 0 {
		req.Atomic = &r.atomic
	}
	return req, false, nil
}

func (ch *check) fields() (f checkFields) {
	text := func(field checkField, b []byte) *string {
		if ch.given&field == 0 {
			return nil
		}
		s := string(b)
		return &s
	}
	number := func(field checkField, n int64) *int64 {
		if ch.given&field == 0 {
			return nil
		}
		return &n
	}
	return checkFields{
		Key: text(fieldKey, ch.key), Limit: number(fieldLimit, ch.limit), Window: number(fieldWindow, ch.window),
		Algorithm: text(fieldAlgorithm, ch.algorithm), Burst: number(fieldBurst, ch.burst), Cost: number(fieldCost, ch.cost),
		Policy: text(fieldPolicy, ch.policy), Charge: text(fieldCharge, ch.charge),
	}
}

// FuzzCheckBody holds the reader of checks against the one of all other bodies: both take the same and read the same.
func FuzzCheckBody(f *testing.F) {
	for _, s := range []string{
		`{"key":"k","limit":1,"window_seconds":60,"algorithm":"sliding_window","burst":null,"cost":0,"policy":"p"}`,
		` { "checks" : [ {"key":"\u00e9\ud83d\ude00\n\"\\\/\b\f\r\t"} , null , {} ] , "atomic" : true } `,
		`{"checks":[]}`, `{"checks":null,"atomic":false}`, `{"limit":-0}`, `{"limit":-9223372036854775808}`, `{"limit":9223372036854775807}`,
		`{"limit":9223372036854775808}`, `{"limit":1.0}`, `{"limit":1e1}`, `{"limit":00}`, `{"limit":-}`, `{"k\u0065y":"a","key":"b"}`,
		`{"key":"\ud800"}`, `{"key":"a","Key":"b"}`, `{"checks":[{"checks":[]}]}`, `{"key":"k"}x`, `{,}`, `{"key"}`, `{"atomic":nulll}`, "{\"key\":\"\x00\"}", "",
		`{"checks":[` + strings.Repeat(`{},`, 100) + `{}]}`,
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, invalid, err := readChecks(b)
		if p, ok := err.(*web.Problem); err != nil && (!ok || p.Status != 400 && !invalid) {
			t.Fatalf("%q: %v is not a 400", b, err)
		}
		var want checkRequest
		wantErr := web.DecodeJSON(b, &want)
		if invalid {
			return // whatever follows
		}
		if (err == nil) != (wantErr == nil) {
			t.Fatalf("%q: %v, and the other reader says %v", b, err, wantErr)
		}
		if err != nil {
			return
		}
		for i, c := range want.Checks {
			if c == nil {
				want.Checks[i] = &checkFields{}
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("%q is read as %s, and by the other reader as %s", b, asJSON(got), asJSON(want))
		}
	})
}

// TestJSON_SaysWhatIsWrong: a refused body is answered with the place of the mistake and what was expected there, and with at most one character of the body.
func TestJSON_SaysWhatIsWrong(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ body, detail string }{
		{``, `the body is empty`},
		{" \r\n\t", `the body is empty`},
		{"\uFEFF", `the body is empty`},
		{`["secret"]`, `the body is not a JSON object`},
		{`{"username":"ada",}`, `line 1, column 18: invalid character ',' at start of value`},
		{"{\r\n  \"username\": \"ada\",\r\n  \"password\": secret\r\n}", `line 3, column 15: invalid character 's' at start of value`},
		{`{'username':'secret'}`, `line 1, column 2: invalid character '\'' at start of value`},
		{`{secret:1}`, `line 1, column 2: invalid character 's' at start of value`},
		{`{"password":'secret'}`, `line 1, column 13: invalid character '\'' at start of value`},
		{`{"password" "secret"}`, `line 1, column 13: invalid character '"' after object name (expecting ':')`},
		{`{"é":"secret" "a":1}`, `line 1, column 15: invalid character '"' after object value (expecting ',' or '}')`},
		{`{"a":[1 2]}`, `line 1, column 9: invalid character '2' after array element (expecting ',' or ']')`},
		{`{"a":[1,]}`, `line 1, column 8: invalid character ',' at start of value`},
		{`{"a":True}`, `line 1, column 6: invalid character 'T' at start of value`},
		{`{"a":nul}`, `line 1, column 9: invalid character '}' in literal null (expecting 'l')`},
		{`{"a":007}`, `line 1, column 7: invalid character '0' after object value (expecting ',' or '}')`},
		{`{"a":1.}`, `line 1, column 8: invalid character '}' in number (expecting digit)`},
		{`{"a":-}`, `line 1, column 7: invalid character '}' in number (expecting digit)`},
		{`{"a":1e}`, `line 1, column 8: invalid character '}' in number (expecting digit)`},
		{"{\"password\":\"sec\nret\"}", `line 1, column 17: invalid character '\n' in string (expecting non-control character)`},
		{`{"path":"C:\secret"}`, `line 1, column 12: invalid escape sequence in string`},
		{`{"a":"\u12x4"}`, `line 1, column 7: invalid escape sequence in string`},
		{`{"a":"\ud83d"}`, `line 1, column 7: invalid surrogate pair in string`},
		{`{"a":"\ude00"}`, `line 1, column 7: invalid surrogate pair in string`},
		{"{\n\"a\":\"\xff\"}", `line 2, column 6: invalid UTF-8`},
		{"\xff\xfe{\x00}\x00", `line 1, column 1: invalid character '\xff' at start of value`},
		{`{"password":"secret`, `line 1, column 20: the text ends too early`},
		{`{"a":1`, `line 1, column 7: the text ends too early`},
		{"{\n", `line 2, column 1: the text ends too early`},
		{`{"a":`, `line 1, column 6: the text ends too early`},
		{`{"a":1}{"a":1}`, `line 1, column 8: there is something after the value`},
		{"{\uFEFF\"a\":1}", `line 1, column 2: invalid character '\ufeff' at start of value`},
		{"\uFEFF\uFEFF{}", `line 1, column 1: invalid character '\ufeff' at start of value`},
		{`{"a":` + strings.Repeat("[", 16) + `"secret"`, `line 1, column 21: more than 16 nested levels`},
	} {
		var v checkRequest
		err := web.DecodeJSON([]byte(tt.body), &v)
		if p, ok := err.(*web.Problem); !ok || p.Detail != tt.detail || p.Status != 400 {
			t.Errorf("%q: %v, want %s", tt.body, err, tt.detail)
		}
		_, _, err = readChecks([]byte(tt.body)) // a reader of its own, which says the same
		if p, ok := err.(*web.Problem); !ok || p.Detail != tt.detail {
			t.Errorf("%q as a check: %v, want %s", tt.body, err, tt.detail)
		}
	}
}

// TestJSON_WholeNumbers: JSON knows one kind of number, and languages that do, too, write 60.0.
func TestJSON_WholeNumbers(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		text string
		want int64
		ok   bool
	}{
		{"60", 60, true}, {"60.0", 60, true}, {"6e1", 60, true}, {"6E+1", 60, true}, {"0.6e2", 60, true}, {"6000e-2", 60, true}, {"60.000", 60, true},
		{"0.0", 0, true}, {"-0", 0, true}, {"-0.0e5", 0, true}, {"0e99999999999999999999", 0, true}, {"-6e1", -60, true},
		{"9223372036854775807", 1<<63 - 1, true}, {"9223372036854775807.0", 1<<63 - 1, true}, {"9007199254740993.0", 1<<53 + 1, true},
		{"922337203685477580.7e1", 1<<63 - 1, true}, {"-9223372036854775808.0", -1 << 63, true},
		{"60.5", 0, false}, {"6e-1", 0, false}, {"9223372036854775808", 0, false}, {"9223372036854775808.0", 0, false}, {"1e19", 0, false},
		{"1e99999999999999999999", 0, false}, {"1e-99999999999999999999", 0, false}, {"1e2147483648", 0, false},
	} {
		t.Run(tt.text, func(t *testing.T) {
			var v struct {
				Before string `json:"before"`
				N      int64  `json:"limit"`
				After  []int  `json:"after"`
			}
			err := web.DecodeJSON([]byte(`{"before":"1.0","limit":`+tt.text+`,"after":[1.0,2,3e0]}`), &v)
			switch {
			case (err == nil) != tt.ok:
				t.Errorf("got error %v, want success to be %v", err, tt.ok)
			case !tt.ok: // a refused text has no values to compare
			case v.N != tt.want:
				t.Errorf("limit is %d, want %d", v.N, tt.want)
			case v.Before != "1.0":
				t.Errorf("before is %q, want 1.0", v.Before)
			case len(v.After) != 3 || v.After[0] != 1 || v.After[2] != 3:
				t.Errorf("after is %v, want three numbers from 1 to 3", v.After)
			}
			if p, _ := err.(*web.Problem); err != nil && (len(p.Errors) != 1 || p.Errors[0].Field != "limit") {
				t.Errorf("%v names another field: %v", err, p.Errors)
			}
			checks, _, err := readChecks([]byte(`{"limit":` + tt.text + `}`))
			if (err == nil) != tt.ok || tt.ok && *checks.Limit != tt.want {
				t.Errorf("in a check: %v", err)
			}
		})
	}
}

func asJSON(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}
