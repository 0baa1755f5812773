package authapi_test

import (
	"regexp"
	"strings"
	"testing"
)

// TestQuery_UnknownParameters sends every endpoint a parameter that it does not know, and one that it knows twice.
func TestQuery_UnknownParameters(t *testing.T) {
	t.Parallel()
	x := newOAuth(t, nil)
	p := x.register()
	key := x.createKey(p.token, p.org, "*")["key"].(string)
	refused := func(method, path, credential, field, detail string) {
		t.Helper()
		a := x.send(method, path, credential, nil)
		if !x.fields(a)[field] || !strings.Contains(a.body, detail) {
			t.Errorf("%s %s: %s", method, path, a.body)
		}
	}
	for _, r := range x.srv.RouteRows() {
		if r.AnyQuery {
			continue
		}
		path := strings.Replace(r.Pattern, "{provider}", "google", 1)
		path = regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, p.org)
		credential := p.token
		if strings.HasPrefix(r.Pattern, "/api/v1/limits/") || strings.HasPrefix(r.Pattern, keyVerifyPath) {
			credential = key
		}
		refused(r.Method, path+"?organisation_id=x", credential, "organisation_id", "is not known")
		for _, name := range r.Query {
			if name != "redirect_uri" { // which has a code of its own
				refused(r.Method, path+"?"+name+"=1&"+name+"=1", credential, name, "is there twice")
			}
		}
	}
	if got := len(x.fields(x.send("GET", "/api/v1/api-keys?a=1&b=2&a=3&Limit=1", p.token, nil))); got != 3 {
		t.Errorf("%d mistakes are listed, want 3", got)
	}
	for path, field := range map[string]string{
		"api-keys?organization_id=": "organization_id", "api-keys?created_by": "created_by", "audit-logs?organization_id=&limit=1": "organization_id",
		"audit-logs?actor=": "actor", "audit-logs?subject=": "subject",
	} {
		refused("GET", "/api/v1/"+path, p.token, field, "is empty")
	}
	for _, path := range []string{"/api/v1/api-keys?name=", "/api/v1/health?x=1", "/livez?x=1", "/readyz?x=1", "/api/v1/auth/verify?x=1", "/api/v1/auth/me?", "/api/v1/auth/sessions?limit=1&"} {
		x.want(x.send("GET", path, p.token, nil), 200, "")
	}
	x.want(x.do("GET", "/api/v1/auth/google/callback?state=x&session_state=y", ""), 400, "invalid_state") // providers add their own
}
