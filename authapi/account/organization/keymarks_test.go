package organization_test

import (
	"encoding/json"
	"maps"
	"os"
	"strings"
	"testing"

	"sluice/authapi/account/organization"
	"sluice/authapi/apitest"
	"sluice/authapi/web/openapi"
)

// keyFieldMarks says how each row of keyfields.go behaves in the places that cannot read the rows.
var keyFieldMarks = map[string]struct {
	value any // not the default, and written as answers show it
	// barring is a value with which the test's requests are refused, or nil if the field refuses no request.
	barring any
	// binds is true if a key with the value cannot get or make a key without it.
	binds bool
	// introspected is true if the answer of an introspection has the field.
	introspected bool
}{
	"owner":            {"acme", nil, true, true},
	"metadata":         {object{"plan": "pro"}, nil, false, true}, // it binds only together with an owner
	"enabled":          {false, false, false, false},
	"allowed_networks": {[]string{"127.0.0.0/8"}, []string{"192.0.2.0/24"}, true, true},
}

func TestKeyFields_AgreeWithTheirMarks(t *testing.T) {
	t.Parallel()
	for _, name := range organization.KeyFieldNames() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			marks, ok := keyFieldMarks[name]
			if !ok {
				t.Fatalf("%s needs a row in keyFieldMarks", name)
			}
			e := apitest.StartAccounts(t, nil)
			p := e.Register()
			field := object{name: marks.value}
			key := e.KeyWith(p.Token, p.Org, field)
			patched := e.PatchKey(p.Token, e.KeyWith(p.Token, p.Org, nil), field)
			if !shows(key, field) || !shows(patched, field) {
				t.Fatalf("creation shows %v and an update %v, want %v: see KeyFieldsBody", key[name], patched[name], marks.value)
			}
			checkSecondImport(e, p, field)
			if marks.barring != nil {
				barred := e.KeyWith(p.Token, p.Org, object{name: marks.barring})
				if got := e.VerifyBearer(apitest.SecretOf(barred)).Status; got != 401 && got != 403 {
					t.Errorf("a key with %v gets %d, want 401 or 403: see authapi/credential/keyfields.go", marks.barring, got)
				}
			}
			service := apitest.SecretOf(e.CreateKey(p.Token, p.Org, "tokens:introspect"))
			if got := shows(e.Introspect(service, apitest.SecretOf(key)).Object(t), field); got != marks.introspected {
				t.Errorf("introspected: %t, want %t: see authapi/account/introspect.go", got, marks.introspected)
			}
			if !shows(field, object{name: marks.barring}) { // otherwise the key can make no call
				checkBinding(e, p, key, name, marks.binds)
			}
		})
	}
}

// shows reports whether an answer has these fields with these values.
func shows(answer, fields object) bool {
	for name, value := range fields {
		if apitest.Encode(answer[name]) != apitest.Encode(value) {
			return false
		}
	}
	return true
}

// checkSecondImport checks that a line which adds the field to a key is applied or refused, and is not counted as the same.
func checkSecondImport(e *apitest.API, p apitest.Person, field object) {
	line := object{"type": "api_key", "name": "k", "organization_id": p.Org, "scopes": []string{"*"}, "sha256": strings.Repeat("a", 64)}
	if report := e.Import(line); report.Keys != 1 {
		e.T.Fatalf("the first import reports %+v, want one key", report)
	}
	maps.Copy(line, field)
	report := e.Import(line)
	differs := report.Failed == 1 && report.Errors[0].Code == "differs"
	if report.Updated != 1 && !differs {
		e.T.Errorf("the second import reports %+v, want an update or \"differs\": see compareKey in authapi/operator/transfer/reimport.go", report)
	}
}

// checkBinding tries each way in which a key could get rid of its value of a field.
func checkBinding(e *apitest.API, p apitest.Person, key object, name string, binds bool) {
	t, secret, field := e.T, apitest.SecretOf(key), object{name: key[name]}
	if got := shows(e.KeyWith(secret, p.Org, nil), field); got != binds {
		t.Errorf("a new key inherits the value: %t, want %t: see newKey in apikeys.go", got, binds)
	}
	report, err := e.Server.Edge.CheckCredential(secret)
	var reported object
	if err != nil || json.Unmarshal([]byte(apitest.Encode(report)), &reported) != nil {
		t.Fatalf("the check of the credential fails: %v", err)
	}
	if binds && !shows(reported, field) {
		t.Errorf("operators see %v, want %v: see CredentialReport in authapi/edge/explain.go", reported[name], key[name])
	}

	member, free := e.Register(), e.KeyWith(p.Token, p.Org, nil)
	e.Join(member, p.Org, "viewer")
	for _, way := range []struct {
		what, method, path string
		body               object
		see                string
	}{
		{"rotate a key without the value", "POST", apitest.PathOf(free) + "/rotate", object{}, "KeyBounds.CheckSecret"},
		{
			"appoint an admin", "PATCH", "/api/v1/organizations/" + p.Org + "/members/" + member.ID, object{"role": "admin"},
			"the checks of admins in matrix.go and raftfsm/rules/orgs.go",
		},
		{"remove its own value", "PATCH", apitest.PathOf(key), object{name: nil}, "KeyBounds.CheckUpdate"},
	} {
		status := e.Send(way.method, way.path, secret, way.body).Status
		if refused := status == 403 || status == 404; refused != binds {
			t.Errorf("the key tries to %s and gets %d, want refused = %t: see %s", way.what, status, binds, way.see)
		}
	}
}

// The clients' types and the reference pages are generated from these schemas.
func TestKeyFields_AreInTheSchemas(t *testing.T) {
	t.Parallel()
	var doc object
	if err := json.Unmarshal(openapi.Document(), &doc); err != nil {
		t.Fatal(err)
	}
	const introspection = "components schemas Introspection"
	for _, schema := range []string{
		"paths /api/v1/api-keys post requestBody content application/json schema",
		"paths /api/v1/api-keys/{id} patch requestBody content application/json schema",
		"components schemas APIKey",
		"components schemas NewAPIKey",
		introspection,
	} {
		properties := doc
		for step := range strings.FieldsSeq(schema + " properties") {
			properties, _ = properties[step].(object)
		}
		for _, name := range organization.KeyFieldNames() {
			needed := schema != introspection || keyFieldMarks[name].introspected
			if needed && properties[name] == nil {
				t.Errorf("authapi/web/openapi lacks %s at %s", name, schema)
			}
		}
	}
}

func TestKeyFields_AreInTheConsoleAndTheGuides(t *testing.T) {
	t.Parallel()
	for path, form := range map[string]string{
		"authapi/web/console/static/pages/keys.js": "k.NAME",
		"docs/identify/keys.md":                    "`NAME`",
		"docs/identify/imports.md":                 "`NAME`",
	} {
		text, err := os.ReadFile("../../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range organization.KeyFieldNames() {
			if want := strings.Replace(form, "NAME", name, 1); !strings.Contains(string(text), want) {
				t.Errorf("%s lacks %s", path, want)
			}
		}
	}
}
