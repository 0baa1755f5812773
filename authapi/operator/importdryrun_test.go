package operator_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
)

func userLine(name, email string, more ...string) object {
	return withPairs(object{"type": "user", "username": name, "email": email}, more)
}

func keyLine(secret string, more ...string) object {
	return withPairs(object{"type": "api_key", "name": "k", "scopes": []string{"*"}, "sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(secret)))}, more)
}

func withPairs(o object, pairs []string) object {
	for i := 0; i < len(pairs); i += 2 {
		o[pairs[i]] = pairs[i+1]
	}
	return o
}

func TestImport_DryRunFindsConflictsBetweenLines(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	oldKey := e.KeyWith(p.Token, p.Org, nil)["id"].(string)
	const id = "01hqzzzzzzzzzzzzzzzzzzzzzz"
	var lines []any
	want := map[int]string{}
	add := func(code string, line object) {
		if lines = append(lines, line); code != "" {
			want[len(lines)] = code
		}
	}
	add("", userLine("grace", "g@example.com", "id", "usr_"+id, "personal_organization_id", "org_"+id))
	add("email_taken", userLine("hopper", "G@example.com"))
	add("", userLine("linus", "l@example.com", "created_at", "2024-03-04 05:06:07+00", "disabled_at", "2024-03-04 05:06:07Z"))
	add("", userLine("linus", "l@example.com"))
	add("conflict", userLine("same-id", "a@example.com", "id", "usr_"+id))
	add("conflict", userLine("same-org", "b@example.com", "personal_organization_id", "org_"+id))
	add("conflict", userLine("old-id", "c@example.com", "id", p.ID))
	add("conflict", userLine("old-org", "d@example.com", "personal_organization_id", p.Org))
	add("", userLine(p.Name, "e@example.com")) // its name is taken, and the next line has the same person
	add("", userLine("emil", "e@example.com"))
	add("", keyLine("one", "owner", "grace", "id", "key_"+id, "expires_at", "2099-03-04 05:06:07+0000"))
	add("conflict", keyLine("one", "owner", "linus"))
	add("", keyLine("one", "owner", "g@example.com", "expires_at", "2099-03-04T05:06:07Z"))
	add("", keyLine("one", "organization_id", "org_"+id, "expires_at", "2099-03-04T05:06:07Z"))
	add("differs", keyLine("one", "owner", "grace"))
	add("conflict", keyLine("two", "owner", "grace", "id", "key_"+id))
	add("conflict", keyLine("three", "owner", "grace", "id", oldKey))
	add("not_found", keyLine("four", "owner", "hopper"))
	add("conflict", keyLine(apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil)), "owner", "grace"))
	report := e.Import(lines...) // which compares the dry run with the import
	got := map[int]string{}
	for _, wrong := range report.Errors {
		got[wrong.Line] = wrong.Code
	}
	if apitest.Encode(got) != apitest.Encode(want) || report.Users != 3 || report.Keys != 1 || report.Exist != 4 {
		t.Errorf("%+v, want the errors %v", report, want)
	}
}

func TestImport_DryRunRemembersEarlierPieces(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	text := apitest.Encode(userLine("grace", "g@example.com")) + strings.Repeat("\n", operator.ImportPiece) +
		apitest.Encode(userLine("hopper", "g@example.com")) + "\n" + apitest.Encode(keyLine("one", "owner", "grace"))
	report, err := e.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), strings.NewReader(text), 1, true)
	if err != nil || report.Users != 1 || report.Keys != 1 || report.Failed != 1 || report.Errors[0].Code != "email_taken" {
		t.Errorf("%+v, %v", report, err)
	}
}

func TestQuotedValues_GetAdvice(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.CreateKey(p.Token, p.Org, "*")
	newKey := func(field string, value any) object {
		return object{"name": "k", "organization_id": p.Org, "scopes": []string{"*"}, field: value}
	}
	other := apitest.PathOf(e.KeyWith(p.Token, p.Org, nil))
	for _, c := range []struct {
		method, path string
		body         object
		advice       bool
	}{
		{"POST", "/api/v1/api-keys", newKey("rate_limit", object{"limit": "50", "window_seconds": 60}), true},
		{"POST", "/api/v1/api-keys", newKey("rate_limit", object{"limit": "many", "window_seconds": 60}), false},
		{"POST", "/api/v1/api-keys", newKey("enabled", "false"), true},
		{"POST", "/api/v1/api-keys", newKey("scopes", "7"), false},
		{"PATCH", other, object{"rate_limit": object{"limit": "50", "window_seconds": 60}}, true},
		{"POST", apitest.KeyVerifyPath, object{"credential": "x", "cost": "2"}, true},
		{"POST", apitest.KeyVerifyPath, object{"credential": "x", "dry_run": "true"}, true},
		{"POST", "/api/v1/limits/check", object{"key": "a", "limit": "50", "window_seconds": 60}, true},
		{"POST", "/api/v1/limits/check", object{"atomic": "true", "checks": []object{}}, true},
	} {
		if a := e.Send(c.method, c.path, apitest.SecretOf(key), c.body); a.Status/100 != 4 || strings.Contains(a.Body, "remove the quotes") != c.advice {
			t.Errorf("%s %v: %d %s", c.path, c.body, a.Status, a.Body)
		}
	}
}
