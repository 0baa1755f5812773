package config

import (
	"reflect"
	"strings"
	"testing"
)

func TestLoadConfig_EmptyVariables(t *testing.T) {
	t.Parallel()
	const issuer = "[[auth.issuers]]\n"
	for _, tt := range []struct {
		file, variable string
		stays          bool
	}{
		{`trusted_proxies = ["::1"]`, "TRUSTED_PROXIES=", true},
		{`trusted_proxies = ["::1"]`, "TRUSTED_PROXIES= , ", true},
		{`backup.key_file = "a"`, "BACKUP__KEY_FILE=", true},
		{`backup = { dir = "a" }`, "BACKUP__DIR=", true},
		{`http.tls_cert = "a"`, "HTTP__TLS_CERT=", true},
		{`admin.client_ca = "a"`, "ADMIN__CLIENT_CA=", true},
		{`admin.token = "a"`, "ADMIN__TOKEN=", true},
		{`admin.token = "a"`, "ADMIN__TOKEN_FILE=", true},
		{`admin.token_file = "a"`, "ADMIN__TOKEN=", true},
		{`oauth.providers.x.client_secret_file = "a"`, "OAUTH__PROVIDERS__X__CLIENT_SECRET=", true},
		{`routes = [{ rules = [{ scopes = ["a:read"] }] }]`, "ROUTES__0__RULES__0__SCOPES=", true},
		{`routes = [{ path = "/" }]`, "ROUTES=", true},
		{issuer + `audience = "a"`, "AUTH__ISSUERS__0__AUDIENCE=", true},
		{issuer + `require = { sub = ["a"] }`, "AUTH__ISSUERS__0__REQUIRE__SUB=", true},

		{`trusted_proxies = ["::1"]`, "TRUSTED_PROXIES=[]", false},
		{`initial_members = ["a:1"]`, "INITIAL_MEMBERS=", false},
		{`join = ["a:1"]`, "JOIN=", false},
		{`public_url = "https://a"`, "PUBLIC_URL=", false},
		{`admin.listen = "unix:/a"`, "ADMIN__LISTEN=", false},
		{``, "SCOPES__RESOURCES=", false},
	} {
		t.Run(tt.variable, func(t *testing.T) {
			path := write(t, tt.file)
			load := func(environ ...string) (values map[string]string, notes string) {
				cfg, err := LoadUnchecked(path, environ)
				if err != nil {
					t.Fatal(err)
				}
				values = map[string]string{"token": string(cfg.Admin.Token)} // flatten sees secrets only masked
				flatten(reflect.ValueOf(cfg), "", values)
				return values, strings.Join(cfg.Notes(), "\n")
			}
			before, _ := load()
			after, notes := load("SLUICE_" + tt.variable)
			if got := reflect.DeepEqual(before, after); got != tt.stays {
				t.Errorf("%s stays: %v, want %v", tt.file, got, tt.stays)
			}
			name, value, _ := strings.Cut(tt.variable, "=")
			if got, want := strings.Contains(notes, "SLUICE_"+name+" is empty"), value != "[]"; got != want {
				t.Errorf("a note names the variable: %v, want %v:\n%s", got, want, notes)
			}
		})
	}
}
