package account_test

import (
	"encoding/base64"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func basic(id, secret string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(id+":"+secret))
}

// TestOAuthClient authenticates in the ways that clients of OAuth have.
func TestOAuthClient(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	made := e.CreateKey(p.Token, p.Org, "tokens:introspect")
	id, key := made["id"].(string), made["key"].(string)
	other := e.CreateKey(p.Token, p.Org, "tokens:introspect")["key"].(string)
	escaped := strings.ReplaceAll(key, "_", "%5F")
	form := func(id, secret string) string {
		return "&client_id=" + url.QueryEscape(id) + "&client_secret=" + url.QueryEscape(secret)
	}
	for name, c := range map[string]struct {
		authorization, apiKey, form string
		introspect, revoke          int
	}{
		"id and key":                    {basic(id, key), "", "", 200, 200},
		"a name of the client's own":    {basic("my gateway", key), "", "", 200, 200},
		"escaped":                       {basic(strings.ReplaceAll(id, "_", "%5f"), escaped), "", "", 200, 200},
		"escaped name":                  {basic("https%3A%2F%2Fgw.example", key), "", "", 200, 200},
		"key as the user":               {basic(key, ""), "", "", 200, 200},
		"key without a user":            {basic("", key), "", "", 200, 200},
		"scheme in lower case":          {strings.Replace(basic(id, key), "Basic", "basic", 1), "", "", 200, 200},
		"form":                          {"", "", form(id, key), 200, 200},
		"key as the form's client":      {"", "", "&client_id=" + key, 200, 200},
		"the same in header and form":   {basic(id, key), key, form(id, key), 200, 200},
		"a public client":               {"", "", "&client_id=app", 401, 200},
		"wrong secret":                  {basic(id, "wrong"), "", "", 401, 401},
		"mistyped key":                  {basic("gw", key+"x"), "", "", 401, 401},
		"wrong secret in the form":      {"", "", form(id, "wrong"), 401, 401},
		"another key's id":              {basic(id, other), "", "", 401, 401},
		"another key's id in the form":  {"", "", form(id, other), 401, 401},
		"for a proxy before the server": {basic("preview", "site"), "", "", 401, 200},
		"not Base64":                    {"Basic !", "", "", 401, 200},
		"beside another key":            {basic(id, key), other, "", 400, 400},
		"beside another in the form":    {basic(id, key), "", form(id, other), 400, 400},
		"a token beside the form":       {"Bearer " + p.Token, "", form(id, key), 400, 400},
	} {
		for path, want := range map[string]int{"introspect": c.introspect, "revoke": c.revoke} {
			headers := []string{"Content-Type", "application/x-www-form-urlencoded"}
			if c.authorization != "" {
				headers = append(headers, "Authorization", c.authorization)
			}
			if c.apiKey != "" {
				headers = append(headers, "X-API-Key", c.apiKey)
			}
			token := p.Token
			if path == "revoke" {
				token = "unknown"
			}
			a := e.Do("POST", "/oauth2/"+path, "token="+token+c.form, headers...)
			if a.Status != want || path == "introspect" && want == 200 && a.Object(t)["active"] != true {
				t.Errorf("%s: %s answered %d %s, want %d", name, path, a.Status, a.Body, want)
			}
			if challenge := a.Header.Get("WWW-Authenticate"); a.Status == 401 && (!strings.Contains(challenge, `Basic realm="sluice"`) || a.Object(t)["error"] != "invalid_client") {
				t.Errorf("%s: %s: challenge %q, %s", name, path, challenge, a.Body)
			}
		}
	}
	// Elsewhere Basic is no credential.
	e.Want(e.Do("GET", "/api/v1/auth/me", "", "Authorization", basic(id, key)), 401, "invalid_credential")
}

const formType = "application/x-www-form-urlencoded"

func TestOAuthErrors_AreAsLibrariesReadThem(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Limit.APIKey = apitest.Rule(6) })
	p := e.Register()
	made := e.CreateKey(p.Token, p.Org, "events:read")
	client := basic(made["id"].(string), made["key"].(string))
	inForm := apitest.ClientGrant + "&client_id=app&client_secret=" + made["key"].(string)
	for _, c := range []struct {
		method, path, authorization, kind, body string
		status                                  int
		oauth                                   string
	}{
		{"POST", "token", client, formType, apitest.ClientGrant + "&scope=events:write", 400, "invalid_scope"},
		{"POST", "token", client, formType, apitest.ClientGrant + "&scope=%22caf%C3%A9%5C", 400, "invalid_scope"},
		{"POST", "token", client, formType, "grant_type=password", 400, "unsupported_grant_type"},
		{"POST", "introspect", client, formType, "token=x", 403, "insufficient_scope"},
		{"POST", "revoke", client, formType, "", 400, "invalid_request"},
		{"POST", "token", client, "text/plain", apitest.ClientGrant, 415, "invalid_request"},
		{"POST", "token", client, formType, apitest.ClientGrant, 429, "temporarily_unavailable"},
		{"POST", "token", basic("app", "wrong"), formType, apitest.ClientGrant, 401, "invalid_client"},
		{"POST", "token", "", "", "", 401, "invalid_client"},
		{"GET", "token", client, "", "", 405, "invalid_request"},
		{"PUT", "revoke", "Bearer wrong", "", "", 405, "invalid_request"},
		{"GET", "authorize", "", "", "", 404, "invalid_request"},
		// The secret is right, and the body around it is wrong.
		{"POST", "token", "", "text/plain", inForm, 415, "invalid_request"},
		{"POST", "token", "", formType, inForm + "&scope=a&scope=b", 400, "invalid_request"},
		{"POST", "introspect", "", formType, inForm + "&token=%zz", 400, "invalid_request"},
	} {
		headers := []string{"Content-Type", c.kind}
		if c.authorization != "" {
			headers = append(headers, "Authorization", c.authorization)
		}
		a := e.Do(c.method, "/oauth2/"+c.path, c.body, headers...)
		got := a.Object(t)
		text, _ := got["error_description"].(string)
		if a.Status != c.status || a.Header.Get("Content-Type") != "application/json" || got["error"] != c.oauth || got["code"] == nil ||
			!regexp.MustCompile(`^[ !#-\[\]-~]+$`).MatchString(text) {
			t.Errorf("%s %s %q: %d %s %s, want %d %s", c.method, c.path, c.body, a.Status, a.Header.Get("Content-Type"), a.Body, c.status, c.oauth)
		}
	}
}

func TestOAuthForms_TakeAnyCharsetAndSeveralResources(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.CreateKey(p.Token, p.Org, "tokens:introspect")["key"].(string)
	body := apitest.ClientGrant + "&token=x&resource=https://a.example&resource=https://b.example&audience=a&audience=b"
	for _, path := range []string{"/oauth2/token", "/oauth2/introspect", "/oauth2/revoke"} {
		for _, parameters := range []string{"; charset=ISO-8859-1", ";charset=US-ASCII", "; charset=utf8", `; charset="UTF-8"; v=1`, ";"} {
			e.Want(e.Do("POST", path, body, "Content-Type", formType+parameters, "Authorization", basic("app", key)), 200, "")
			e.Want(e.Do("POST", path, body+"&client_id=app&client_secret="+key, "Content-Type", formType+parameters), 200, "")
		}
	}
}
