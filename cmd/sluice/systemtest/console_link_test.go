package systemtest

import (
	"errors"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestConsole_LinksOfTheCommands(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	must(t, c.urls[0], request{path: "/console/", address: newAddress()}, http.StatusOK) // beside the echo routes
	link := regexp.MustCompile(`http://\S+/console/#link=(\S+)`)
	eventually(t, readyWithin, "dev prints a link", func() error {
		if !link.MatchString(c.stderr.String()) {
			return errors.New(c.stderr.String())
		}
		return nil
	})
	other, cookie := "http://"+nodeSetting(t, c, 2, "admin"), ""
	eventually(t, readyWithin, "a link works at another node", func() error {
		command := exec.Command(binary, "console", "--config", filepath.Join(c.dir, "node1.toml"))
		command.Env = cleanEnvironment()
		out, err := command.Output()
		found := link.FindStringSubmatch(string(out))
		if found == nil || found[0]+"\n" != string(out) {
			t.Fatalf("sluice console: %q, %v", out, err)
		}
		res, err := send(other, request{method: "POST", path: "/console/session", body: object{"link": found[1]}})
		if cookie, _, _ = strings.Cut(res.header.Get("Set-Cookie"), ";"); cookie == "" {
			return errors.Join(err, errors.New(res.String()))
		}
		return nil
	})
	a, signedIn := register(t, c.urls[0]), map[string]string{"Cookie": cookie}
	for _, path := range []string{"", "/members"} {
		if res := must(t, other, request{path: "/v1/organizations/" + a.organization + path, header: signedIn}, http.StatusOK); !strings.Contains(res.String(), a.username) {
			t.Errorf("%s: %s", path, res)
		}
		must(t, other, request{path: "/v1/organizations/org_none" + path, header: signedIn}, http.StatusNotFound)
	}
	if res := must(t, c.urls[0], request{path: "/api/v1/events", address: newAddress(), header: signedIn}, http.StatusOK); strings.Contains(res.String(), cookie) {
		t.Errorf("the upstream got the operators' cookie: %s", res)
	}
}
