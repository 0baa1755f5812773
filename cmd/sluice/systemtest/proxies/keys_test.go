package proxies

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestKeys_Nginx_Long sells access on three nodes. One nginx balances the API, and another guards the application.
func TestKeys_Nginx_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	nginx := harness.NginxCommand(harness.NeedProgram(t, "nginx"))
	c := harness.StartCluster(t, harness.Options{Variables: append(slices.Clone(protectedRoutes),
		"SLUICE_AUTH__KEY_PREFIX=acme", `SLUICE_AUTH__FORWARDED_METADATA=["plan"]`, "SLUICE_AUTH__TOKEN_TTL=1m",
		`SLUICE_LIMITS__POLICIES=[{ name = "customer", by = ["owner"], routes = ["tight"], limit = 1, window = "24h", algorithm = "token_bucket", burst = 3 }]`,
	)})
	p := &harness.Protected{Cluster: c, App: harness.StartApp(t)}
	s := &shop{Protected: p, api: harness.StartProxy(t, c, "nginx.conf", nginx), site: harness.StartAuthNginx(t, p, false)}
	p.Owner = harness.Register(t, s.api)
	c.Operate(t, 1, "org", "set-seller", p.Owner.Organization)
	s.backend = p.Owner.NewKey(t, s.api, 0, "*").Secret
	t.Run("fields and calls", s.fieldsAndCalls)
	t.Run("shared limit", s.sharedLimit)
	t.Run("commands", s.commands)
	t.Run("limits of routes", s.limitsOfRoutes)
}

type shop struct {
	*harness.Protected
	api, site, backend string
}

// call calls the API with the backend's key. The answer must contain all parts.
func (s *shop) call(t *testing.T, method, path string, body any, status int, parts ...string) harness.Response {
	t.Helper()
	res := harness.Must(t, s.api, harness.Request{Method: method, Path: "/api/v1" + path, Key: s.backend, Body: body}, status)
	for _, part := range parts {
		if !strings.Contains(string(res.Body), part) {
			t.Errorf("%s %s: no %s in %v", method, path, part, res)
		}
	}
	return res
}

func (s *shop) sell(t *testing.T, fields harness.Object) harness.APIKey {
	t.Helper()
	fields["name"], fields["organization_id"], fields["scopes"] = harness.Unique("sold"), s.Owner.Organization, []string{"triggers:read"}
	res := s.call(t, "POST", "/api-keys", fields, 201)
	return harness.APIKey{ID: res.Field(t, "id"), Secret: res.Field(t, "key")}
}

// gets waits until every node gives a key this status, and then expects it from the site.
func (s *shop) gets(t *testing.T, secret string, status int) harness.Response {
	t.Helper()
	for _, base := range s.Cluster.URLs {
		harness.Eventually(t, harness.ReadyWithin, fmt.Sprint("the key gets ", status), func() error {
			res, err := harness.Send(base, harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Token: secret, Address: "127.0.0.2"})
			if err == nil && res.Status != status {
				err = fmt.Errorf("got %v", res)
			}
			return err
		})
	}
	header := map[string]string{"X-Test-Id": "shop", "X-Auth-Owner": "spoofed", "X-Auth-Metadata": "spoofed"}
	return harness.Must(t, s.site, harness.Request{Path: "/app", Token: secret, Header: header, Address: "127.0.0.2"}, status)
}

func (s *shop) fieldsAndCalls(t *testing.T) {
	owner, plan := strings.Repeat("😀", 200), strings.Repeat("/", 339) // the longest headers must fit into nginx's buffer
	key := s.sell(t, harness.Object{"owner": "cus_1", "metadata": harness.Object{"plan": "pro", "private": "x"}, "allowed_networks": []string{"127.0.0.0/8"}})
	for secret, want := range map[string]string{
		key.Secret: "[cus_1] [plan=pro]", s.backend: "[] []",
		s.sell(t, harness.Object{"owner": owner, "metadata": harness.Object{"plan": plan}}).Secret: "[" + owner + "] [plan=" + strings.Repeat("%2F", len(plan)) + "]",
	} {
		s.gets(t, secret, 200)
		s.App.Mu.Lock()
		h := s.App.Got["shop"].Header
		s.App.Mu.Unlock()
		if got := fmt.Sprint(h["X-Auth-Owner"], h["X-Auth-Metadata"]); got != want {
			t.Errorf("the application got %s, want %s", got, want)
		}
	}
	at := "/api-keys/" + key.ID
	check := harness.Object{"credential": key.Secret, "scope": "triggers:read", "ip": "127.0.0.2"}
	for range s.Cluster.URLs {
		s.call(t, "POST", "/keys/verify", check, 200, `"valid":true`, `"owner":"cus_1"`, `"private":"x"`, `"remaining":`)
		s.call(t, "POST", "/keys/verify-many", harness.Object{"checks": []harness.Object{check, {"credential": harness.KnownToNobody}}}, 200, `[{"valid":true`, `,{"valid":false`)
	}
	s.call(t, "PATCH", at, harness.Object{"enabled": false}, 200)
	s.gets(t, key.Secret, 401)
	s.call(t, "GET", at, nil, 200, `"disabled_by":"organization"`, `"prefix":"acme_live_`)
	s.call(t, "GET", "/organizations/"+s.Owner.Organization+"/api-keys/stats", nil, 200, `"keys":3`)
	for _, filter := range []string{"owner=cus_1", "enabled=false", "metadata=plan:pro", "prefix=" + key.Secret[:14]} {
		if res := s.call(t, "GET", "/api-keys?"+filter, nil, 200, key.ID); strings.Count(string(res.Body), `"prefix"`) != 1 {
			t.Errorf("%s: %v", filter, res)
		}
	}
	s.call(t, "PATCH", at, harness.Object{"enabled": true, "allowed_networks": []string{"192.0.2.0/24"}}, 200)
	if res := s.gets(t, key.Secret, 403); res.Field(t, "code") != "network_not_allowed" {
		t.Errorf("from another network: %v", res)
	}
	s.call(t, "PATCH", at, harness.Object{"allowed_networks": nil}, 200)
	rotated := s.call(t, "POST", at+"/rotate", nil, 200).Field(t, "key")
	s.gets(t, key.Secret, 401)
	s.gets(t, rotated, 200)
	harness.Must(t, s.api, harness.Request{Method: "POST", Path: "/api/v1/keys/leaks", Body: []harness.Object{{"token": rotated, "type": "acme", "url": "", "source": "commit"}}}, 204)
	s.gets(t, rotated, 401)
	s.call(t, "GET", "/audit-logs?event=api_key.leaked", nil, 200, key.ID)
	s.call(t, "POST", "/organizations", harness.Object{"name": "Acme", "owner_id": s.Owner.UserID, "metadata": harness.Object{"customer": "cus_1"}}, 201, `"customer":"cus_1"`)
	if out := s.Cluster.Operate(t, 1, "export"); !strings.Contains(out, `"private":"x"`) {
		t.Errorf("the export lacks metadata: %s", out)
	}
}

func (s *shop) sharedLimit(t *testing.T) {
	admitted := 0
	for range 6 {
		res, err := harness.Send(s.site, harness.Request{Path: "/tight", Key: s.sell(t, harness.Object{"owner": "cus_2"}).Secret})
		if err != nil {
			t.Fatal(err)
		}
		if res.Status == 200 {
			admitted++
		}
	}
	if admitted == 0 || admitted > 3 {
		t.Errorf("six keys of one owner got %d requests through a limit of 3", admitted)
	}
}

// commands runs the key commands as a user, with a key, and as an operator. Tokens last a minute, so each of the user's commands
// renews the sign-in.
func (s *shop) commands(t *testing.T) {
	home := t.TempDir()
	var variables, flags []string
	run := func(program, stdin string, code int, pattern string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, args...)
		var stderr strings.Builder
		cmd.Env, cmd.Stdin, cmd.Stderr = slices.Concat(harness.CleanEnvironment(), []string{"XDG_CONFIG_HOME=" + home}, variables), strings.NewReader(stdin), &stderr
		out, err := cmd.Output()
		if cmd.ProcessState.ExitCode() != code || !regexp.MustCompile(pattern).MatchString(string(out)+stderr.String()) {
			t.Fatalf("%v: %v, want code %d and %s\n%s%s", args, err, code, pattern, out, &stderr)
		}
		return strings.TrimSpace(string(out))
	}
	key := func(code int, pattern string, args ...string) string {
		t.Helper()
		return run(harness.Binary(), "", code, pattern, slices.Concat([]string{"key"}, args, flags)...)
	}
	run(harness.Binary(), s.Owner.Password+"\n", 0, "signed in", "login", s.api, "--username", s.Owner.Username)
	if info, err := os.Stat(filepath.Join(home, "sluice", "login.json")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the saved sign-in: %v, %v", info, err)
	}
	key(2, "no credential for", "list", "--url", s.site)
	for range 2 {
		key(0, "acme_live_", "create", "$(echo expanded)", "--scope", "events:read")
	}
	key(2, "several keys", "revoke", "$(echo expanded)")
	for _, as := range []string{"user", "backend", "operator"} {
		switch as {
		case "backend":
			run(harness.Binary(), "", 0, "^$", "logout")
			variables, flags = []string{"SLUICE_API_KEY=" + s.backend}, []string{"--url", s.api}
		case "operator":
			flags = []string{"--config", filepath.Join(s.Cluster.Dir, "node2.toml")}
		}
		name := "exampleOfALongName-" + as
		secret := key(0, `^acme_live_\w{38}\n`, "create", name, "--scope", "triggers:read", "--organization", s.Owner.Organization, "--owner", as,
			"--metadata", "note=a;b=c\nd", "--network", "127.0.0.0/8", "--expires", "30d", "--limit", "9000", "--window", "1h")
		s.gets(t, secret, 200)
		key(0, `(?s)127.0.0.0/8.*9000.*expires +2.*note=a;b=c\\nd`, "show", name)
		key(0, "disabled by", "disable", name)
		s.gets(t, secret, 401)
		key(0, `^ID .*\nkey_.* disabled by .*`+name+`\n$`, "list", "--disabled")
		var listed struct{ ID string }
		if err := json.Unmarshal([]byte(key(0, name, "list", "--owner", as, "--output", "json")), &listed); err != nil {
			t.Fatal(err)
		}
		key(0, "enabled", "enable", listed.ID)
		rotated := key(0, "works until", "rotate", name, "--grace", "1h")
		s.gets(t, secret, 200)
		s.gets(t, rotated, 200)
		if as != "user" {
			key(0, `(?s)result +valid.*left`, "verify", rotated, "--ip", "127.0.0.1", "--scope", "triggers:read")
			key(1, "insufficient_scope", "verify", rotated, "--ip", "127.0.0.1", "--scope", "events:read")
		}
		key(0, `OWNER +ADMITTED +REFUSED +FAILED +UNITS\n`+as+` +[1-9]`, "usage", name, "--by", "owner", "--since", "2d")
		key(0, `(?s)^busiest since.*\n`+as+` +[1-9]`, "usage", "--top", "--by", "owner")
		complete := `eval "$("$0" completion bash)"; COMP_LINE="$0 key show $* ex"; COMP_WORDS=(sluice key show ex); COMP_CWORD=3; _sluice; echo "${COMPREPLY[@]}"`
		run(harness.NeedProgram(t, "bash"), "", 0, "^"+name+"\n$", append([]string{"-c", complete, harness.Binary()}, flags...)...)
		key(0, "revoked", "revoke", name)
		s.gets(t, rotated, 401)
	}
}
