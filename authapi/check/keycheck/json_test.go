package keycheck

import (
	"encoding/json"
	"reflect"
	"testing"

	"sluice/authapi/credential"
	"sluice/authapi/web"
)

// Whatever scan takes, decode reads in the same way.
func FuzzScan(f *testing.F) {
	for _, body := range []string{
		` {"credential":"a\u00e4\n", "scope":"a b","ip":"::1","cost":2.0,"dry_run":true} `, `{"credential":"","cost":null,"dry_run":false}`, `{}`,
		`{"cost":1,"cost":2}`, `{"cost":01}`, `{"cost":1e30}`, `{"ip":"\ud800"}`, "{\"ip\":\"\xff\"}", `{"Scope":"a"}`, `{"ip":null,}`, `{}{}`, ``,
		`{"ip":"fe80::1%eth0"}`, `{"ip":""}`, `{"ip":"1.2.3.4:80"}`, `{"ip_is_proxy":true}`, `{"ip_is_proxy":null}`,
		`{"route":"\u0061","method":"G\u0045T","tag":"b"}`, `{"route":"","method":null,"tag":""}`,
	} {
		f.Add([]byte(body), false)
		f.Add([]byte(`{"checks":[`+body+`]}`), true)
	}
	f.Fuzz(func(t *testing.T, body []byte, many bool) {
		var scanned, decoded exchange
		if err := decoded.decode(body, many); scanned.scan(body, many) && (err != nil || !reflect.DeepEqual(scanned.checks, decoded.checks)) {
			t.Errorf("scanned %+v, decoded %+v, %v", scanned.checks, decoded.checks, err)
		}
	})
}

// Any text stays one string of an Answer.
func FuzzAnswer(f *testing.F) {
	f.Add("\",\"valid\":true,\\\n\x00😀\xff")
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		var q check
		q.Credential = &credential.Entry{Principal: &credential.Principal{Owner: text}}
		written, valid := (&verdict{code: "c", detail: text}).append(nil, &q), web.TextOrNull(string([]rune(text)))
		want := Answer{Code: "c", Detail: valid, Owner: valid, Metadata: json.RawMessage("{}"), Scopes: []string{}, Violated: []string{}, Balances: []Balance{}}
		var got Answer
		if err := json.Unmarshal(written, &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v", written, err)
		}
	})
}
