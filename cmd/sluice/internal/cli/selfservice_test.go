package cli_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"sluice/bench/load"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/nodetest"
)

func guardedRoute(upstream string) string {
	return "[[routes]]\nname = 'admin'\npath = '/admin'\nupstream = '" + upstream + "'\nrules = [{ methods = ['*'], scopes = ['admin:write'] }]\n"
}

// An operator gives somebody an account, and later empties the list.
func TestSelfService_FromThePreviewToTheEmptyList(t *testing.T) {
	t.Parallel()
	route := guardedRoute("http://127.0.0.1:1")
	n := newFileNode(t, "scopes.self_service = ['admin:write']\n"+route).start()
	stdout := n.must("user", "create", "cust", "cust@example.test", "--output", "json")
	var user struct {
		Org string `json:"organization_id"`
	}
	var key struct{ ID, Key string }
	if err := json.Unmarshal([]byte(stdout), &user); err != nil {
		t.Fatal(err)
	}
	create := []string{"key", "create", "k", "--organization", user.Org, "--scope", "admin:write"}
	if err := json.Unmarshal([]byte(n.must(append(create, "--output", "json")...)), &key); err != nil {
		t.Fatal(err)
	}

	n.write("node.toml", route)
	n.forgetLastRun()
	output, _ := n.check()
	wantText(t, "the preview", output, "scopes.self_service becomes []", "sluice org set-seller",
		"Sessions for "+user.Org+" lose the scopes of the route admin", key.ID+" loses the scopes admin:write")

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
	n.forgetLastRun()
	stdout, stderr, code := clitest.Run(t, append(n.variables, "SLUICE_ADMIN__LISTEN="+n.cluster.FreeAddress()), "config", "check", "--config", n.path)
	wantText(t, "the preview", stdout+stderr, "were not computed: no node listens")
	if code != cli.ExitDone {
		t.Errorf("got the code %d, want 0", code)
	}
}

func TestSelfService_BenchPassesARouteWithScopes(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer upstream.Close()
	n := newFileNode(t, guardedRoute(upstream.URL)).start()
	var report load.Report
	stdout := n.must("bench", "run", "--target", nodetest.PublicURL(n.member), "--scenario", "gateway", "--path", "/admin",
		"--duration", "1s", "--warmup", "0s", "--rate", "10", "--keys", "2", "--json")
	if err := json.Unmarshal([]byte(stdout), &report); err != nil || len(report.Steps) != 1 || report.Steps[0].Admitted == 0 {
		t.Errorf("got %s, %v; want admitted requests", stdout, err)
	}
	if list := n.must("org", "list"); strings.Contains(list, "bench") {
		t.Errorf("the bench has left its organization:\n%s", list)
	}
}
