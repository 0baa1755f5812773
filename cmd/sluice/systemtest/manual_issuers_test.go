package systemtest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/limiter/longtest"
)

// TestManual_Issuers_Long follows the walk-through of issuers.md, with the page's own file and the commands in its sentences.
func TestManual_Issuers_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needProgram(t, "bash")
	const name = "docs/identify/issuers.md"
	issuer := issuertest.Start(t, issuertest.Auth0)
	token := issuer.Token(issuertest.M{"aud": "https://api.example.com", "permissions": []string{"orders:read"}})
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("X-Auth-User")+" at "+r.Header.Get("X-Auth-Issuer"))
	}))
	t.Cleanup(app.Close)

	file := readPage(t, name).blocks("toml")[0]
	for setting, mock := range map[string]string{"issuer": issuer.Name, "upstream": app.URL} {
		line := regexp.MustCompile(`(?m)^` + setting + ` = .*`)
		if !line.MatchString(file.text) {
			t.Fatalf("%s: the file sets no %s", file.place, setting)
		}
		file.text = line.ReplaceAllLiteralString(file.text, fmt.Sprintf("%s = %q", setting, mock))
	}
	_, steps, _ := strings.Cut(repositoryFile(t, name), "\n## Protecting an API\n")
	steps, _, _ = strings.Cut(steps, "\n## ")
	shown := regexp.MustCompile("`([^`\n]*sluice [^`\n]*)`").FindAllStringSubmatch(steps, -1)
	if len(shown) != 2 {
		t.Fatalf("want one command that applies the file and one that checks a token, got %q", shown)
	}

	c := startCluster(t, options{nodes: 1})
	// The reader answers the question at a terminal, and finds the node at the default address.
	runCommands(t, c, []shownCommand{
		file.save(),
		{name, "export JWT=" + token + " SLUICE_ADMIN=127.0.0.1:7102\n", ""},
		{name, shown[0][1] + " --yes\n", "… version 1 is in force"},
		{name, shown[1][1] + "\n", "… alice … orders:read …"},
	})
	got := must(t, c.urls[0], request{method: "GET", path: "/orders", token: token}, http.StatusOK)
	if want := "alice at " + issuer.Name; string(got.body) != want {
		t.Errorf("the application saw %q, want %q", got.body, want)
	}
	must(t, c.urls[0], request{method: "POST", path: "/orders", token: token}, http.StatusForbidden)
	must(t, c.urls[0], request{method: "GET", path: "/orders"}, http.StatusUnauthorized)
}
