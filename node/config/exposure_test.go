package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestNotes_EndWithTheirCure(t *testing.T) {
	t.Parallel()
	const (
		acme     = "http.acme = { domains = ['api.example.com'], directory = 'https://127.0.0.1:1/' }\n"
		several  = "join = ['127.0.0.1:2']\n"
		balancer = "trusted_proxies = ['10.0.0.10']\n"
		realm    = "issuer = 'https://a.example/realms/x'\n"
		issuer   = "[[auth.issuers]]\n" + realm
		provider = "[oauth.providers.company]\n" + realm + "client_id = 'web'\nclient_secret = 'secret'\n"
		post     = "rules = [{ methods = ['POST'] }]\n"
		get      = "rules = [{ methods = ['GET'] }]\n"
		exact    = "exact = true\n"
		cancel   = post + "cancel_on_disconnect = true"
	)
	headers := write(t, "Authorization: Bearer secret\n")
	at := func(host, path string) string {
		return fmt.Sprintf("[[routes]]\nname = 'm'\npath = %q\nupstream = 'https://%s'\nupstream_headers = %q\n", path, host, headers)
	}
	chat := at("eu.api.openai.com", "/v1/chat/completions")
	row := func(price string) string {
		return chat + post + "[[limits.policies]]\nname = 'p'\nalgorithm = 'balance'\nby = ['owner']\nroutes = ['m']\n" +
			"cost_fields = ['a', 'b', 'c']\ncost_per_million = [5, 9, -4]\nprices = [{ tags = ['x'], " + price + " }]"
	}
	for note, tt := range map[string]struct{ wrong, sound []string }{
		"public_url begins with http://": {
			[]string{"public_url = 'http://auth.example.com'", "public_url = 'http://203.0.113.7:8080'"},
			[]string{"", "public_url = 'https://auth.example.com'", "public_url = 'http://localhost:8080'", "public_url = 'http://10.0.0.1'",
				"public_url = 'http://[::1]'", "public_url = 'http://sluice.default.svc'"},
		},
		"set http.proxy_protocol": {
			[]string{acme + several + balancer, acme + balancer, acme + "trusted_proxies = ['127.0.0.1']"},
			[]string{acme + balancer + "http.proxy_protocol = true", acme + balancer + "http.proxy_protocol = false", acme + several, several + balancer},
		},
		"match no route": {[]string{"routes_default = 'allow'"}, []string{"", "routes_default = 'deny'"}},
		"is also the audience": {
			[]string{issuer + "audience = ['api', 'account']", provider + issuer + "audience = 'web'"},
			[]string{provider + issuer + "audience = 'api'", issuer + "audience = 'account'\nrequire.azp = 'shop'",
				provider + issuer + "audience = 'web'\nclaims.audience = 'client_id'"},
		},
		"which users can edit": {
			[]string{issuer + "audience = 'api'\nclaims.plan = 'user_metadata.plan'", issuer + "audience = 'api'\nrequire.'unsafe_metadata.a' = 'b'",
				issuer + "audience = 'api'\n[[routes]]\npath = '/a'\n" +
					"rules = [{ methods = ['*'], require = { iss = 'https://a.example/realms/x', 'user_metadata.role' = 'admin' } }]"},
			[]string{issuer + "audience = 'api'\nclaims.plan = 'app_metadata.plan'", issuer + "audience = 'api'\nheaders.X-Auth-Name = 'user_metadata.name'"},
		},
		"more of your account": {
			[]string{chat + post, chat + exact + "rules = [{ methods = ['*'] }]", at("api.anthropic.com", "/v1/files") + exact + get},
			[]string{chat + exact + post, at("api.openai.com", "/v1/models") + get, at("app.example", "/") + get},
		},
		"pays nothing for the input": {
			[]string{chat + cancel, at("app.example", "/v1/responses") + cancel},
			[]string{chat + post, at("app.example", "/v1/messages") + cancel},
		},
		"a model without a row costs less": {
			[]string{row("cost_per_million = [50, 90, -40]"), row("cost_per_million = [5, 10, -4]")},
			[]string{row("cost_per_million = [2, 3, -1]"), row("cost_per_million = [6, 8, -4]"), row("cost_default = 1"), row("cost = 99")},
		},
	} {
		for want, texts := range map[bool][]string{true: tt.wrong, false: tt.sound} {
			for _, text := range texts {
				cfg, err := Load(write(t, "initial_members = ['127.0.0.1:1']\npeer.listen = '127.0.0.1:1'\n"+text), secretVariables())
				if err != nil {
					t.Errorf("%s\ngot %v, want a valid file", text, err)
					continue
				}
				if got := strings.Join(cfg.Notes(), "\n"); strings.Contains(got, note) != want {
					t.Errorf("%s\ngot the notes %q, want %q among them: %t", text, got, note, want)
				}
			}
		}
	}
}
