package authapi_test

import (
	"regexp"
	"strings"
	"testing"

	"sluice/authapi/apitest"
)

// TestQuery_UnknownParameters sends every endpoint a parameter that it does not know, and one that it knows twice.
func TestQuery_UnknownParameters(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil)
	p := x.Register()
	key := x.CreateKey(p.Token, p.Org, "*")["key"].(string)
	refused := func(method, path, credential, field, detail string) {
		t.Helper()
		a := x.Send(method, path, credential, nil)
		if !x.Fields(a)[field] || !strings.Contains(a.Body, detail) {
			t.Errorf("%s %s: %s", method, path, a.Body)
		}
	}
	for _, r := range apitest.RouteRows(x.Server) {
		if r.AnyQuery {
			continue
		}
		path := strings.Replace(r.Pattern, "{provider}", "google", 1)
		path = regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, p.Org)
		credential := p.Token
		if strings.HasPrefix(r.Pattern, "/api/v1/limits/") || strings.HasPrefix(r.Pattern, apitest.KeyVerifyPath) {
			credential = key
		}
		if r.Pattern != "/api/v1/auth/{provider}" { // mail tools add parameters to this link
			refused(r.Method, path+"?organisation_id=x", credential, "organisation_id", "is not known")
		}
		for _, name := range r.Query {
			if name != "redirect_uri" { // which has a code of its own
				refused(r.Method, path+"?"+name+"=1&"+name+"=1", credential, name, "is given twice")
			}
		}
	}
	if got := len(x.Fields(x.Send("GET", "/api/v1/api-keys?a=1&b=2&a=3&Limit=1", p.Token, nil))); got != 3 {
		t.Errorf("%d mistakes are listed, want 3", got)
	}
	for path, field := range map[string]string{
		"api-keys?organization_id=": "organization_id", "api-keys?created_by": "created_by", "audit-logs?organization_id=&limit=1": "organization_id",
		"audit-logs?actor=": "actor", "audit-logs?subject=": "subject",
	} {
		refused("GET", "/api/v1/"+path, p.Token, field, "is empty")
	}
	for _, path := range []string{"/api/v1/api-keys?name=", "/api/v1/health?x=1", "/livez?x=1", "/readyz?x=1", "/api/v1/auth/verify?x=1", "/api/v1/auth/me?", "/api/v1/auth/sessions?limit=1&"} {
		x.Want(x.Send("GET", path, p.Token, nil), 200, "")
	}
	x.Want(x.Do("GET", "/api/v1/auth/google/callback?state=x&session_state=y", ""), 400, "invalid_state") // providers add their own
}
