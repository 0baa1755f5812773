package cli_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"sluice/bench"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/nodetest"
)

func guardedRoute(upstream string) string {
	return "[[routes]]\nname = 'admin'\npath = '/admin'\nupstream = '" + upstream + "'\nrules = [{ methods = ['*'], scopes = ['admin:write'] }]\n"
}

// An operator gives somebody an account, previews the edition, and switches.
func TestSelfService_FromTheWarningToTheSwitch(t *testing.T) {
	t.Parallel()
	route := guardedRoute("http://127.0.0.1:1")
	n := newFileNode(t, route).start()
	stdout, stderr, _ := n.run("", "user", "create", "cust", "cust@example.test", "--output", "json")
	wantText(t, "user create", stderr, "passes the route admin", "scopes.self_service")
	var user struct {
		Org string `json:"organization_id"`
	}
	var key struct{ ID, Key string }
	if err := json.Unmarshal([]byte(stdout), &user); err != nil {
		t.Fatal(err)
	}
	create := []string{"key", "create", "k", "--organization", user.Org, "--scope", "admin:write", "--owner", "acme"}
	if err := json.Unmarshal([]byte(n.must(append(create, "--output", "json")...)), &key); err != nil {
		t.Fatal(err)
	}

	output, _ := n.check("SLUICE_EDITION=2027")
	wantText(t, "the preview", output, "scopes.self_service = [] (by the edition)", "sluice org set-seller",
		"Sessions for "+user.Org+" lose the scopes of the route admin", key.ID+" loses the scopes admin:write")

	n.write("node.toml", "edition = 2027\n"+route)
	n.start()
	wantText(t, "token check", n.must("token", "check", key.Key), "scopes.self_service decides", user.Org, "only the scopes in scopes.self_service")
	wantText(t, "why", n.must("why", key.ID), "scopes.self_service applies", "The owner that counts is "+user.Org)
	wantText(t, "key show", n.must("key", "show", key.ID), "owner "+user.Org+", scopes -, by scopes.self_service")
	_, stderr, code := n.run("", create...)
	if wantText(t, "key create", stderr, "organization default", "every account then gets it"); code == cli.ExitDone {
		t.Error("an operator could give an unlisted scope")
	}
	_, stderr, _ = n.run("", "member", "add", "default", "cust", "--role", "member")
	wantText(t, "member add", stderr, "has the scopes of rules at the route admin")
	_, stderr, _ = n.run("", "org", "set-seller", user.Org)
	wantText(t, "org set-seller", stderr, "pass the scopes of the route admin, and can name any owner")
}

func TestSelfService_PreviewSaysWhatItCannotCompute(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "").start()
	n.cluster.Stop(0)
	earlier := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/settings" {
			w.Header().Set("Content-Type", "application/json")
			io.WriteString(w, `{"version":0}`)
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusNotFound)
		io.WriteString(w, `{"status":404,"code":"not_found","detail":"there is no such endpoint"}`)
	}))
	defer earlier.Close()
	for address, want := range map[string]string{
		strings.TrimPrefix(earlier.URL, "http://"): "were not computed, because the node runs an earlier release",
		n.cluster.FreeAddress():                    "were not computed: no node listens",
	} {
		variables := append([]string{"SLUICE_EDITION=2027"}, n.variables...)
		stdout, stderr, code := clitest.Run(t, append(variables, "SLUICE_ADMIN__LISTEN="+address), "config", "check", "--config", n.path)
		if wantText(t, "the preview", stdout+stderr, want); code != cli.ExitDone {
			t.Errorf("got the code %d, want 0", code)
		}
	}
}

func TestSelfService_BenchPassesARouteWithScopes(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer upstream.Close()
	n := newFileNode(t, "edition = 2027\n"+guardedRoute(upstream.URL)).start()
	var report bench.LoadReport
	stdout := n.must("bench", "run", "--target", nodetest.PublicURL(n.member), "--scenario", "gateway", "--path", "/admin",
		"--duration", "1s", "--warmup", "0s", "--rate", "10", "--keys", "2", "--json")
	if err := json.Unmarshal([]byte(stdout), &report); err != nil || len(report.Steps) != 1 || report.Steps[0].Admitted == 0 {
		t.Errorf("got %s, %v; want admitted requests", stdout, err)
	}
	if list := n.must("org", "list"); strings.Contains(list, "bench") {
		t.Errorf("the bench has left its organization:\n%s", list)
	}
}
