package systemtest

import (
	"errors"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

func TestConsole_LinksOfTheCommands(t *testing.T) {
	t.Parallel()
	c := harness.SharedCluster(t)
	harness.Must(t, c.URLs[0], harness.Request{Path: "/console/", Address: harness.NewAddress()}, http.StatusOK) // beside the echo routes
	link := regexp.MustCompile(`http://\S+/console/#link=(\S+)`)
	harness.Eventually(t, harness.ReadyWithin, "dev prints a link", func() error {
		if !link.MatchString(c.Stderr.String()) {
			return errors.New(c.Stderr.String())
		}
		return nil
	})
	other, cookie := "http://"+harness.NodeSetting(t, c, 2, "admin"), ""
	harness.Eventually(t, harness.ReadyWithin, "a link works at another node", func() error {
		command := exec.Command(harness.Binary(), "console", "--config", filepath.Join(c.Dir, "node1.toml"))
		command.Env = harness.CleanEnvironment()
		out, err := command.Output()
		found := link.FindStringSubmatch(string(out))
		if found == nil || found[0]+"\n" != string(out) {
			t.Fatalf("sluice console: %q, %v", out, err)
		}
		res, err := harness.Send(other, harness.Request{Method: "POST", Path: "/console/session", Body: harness.Object{"link": found[1]}})
		if cookie, _, _ = strings.Cut(res.Header.Get("Set-Cookie"), ";"); cookie == "" {
			return errors.Join(err, errors.New(res.String()))
		}
		return nil
	})
	a, signedIn := harness.Register(t, c.URLs[0]), map[string]string{"Cookie": cookie}
	for _, path := range []string{"", "/members"} {
		if res := harness.Must(t, other, harness.Request{Path: "/v1/organizations/" + a.Organization + path, Header: signedIn}, http.StatusOK); !strings.Contains(res.String(), a.Username) {
			t.Errorf("%s: %s", path, res)
		}
		harness.Must(t, other, harness.Request{Path: "/v1/organizations/org_none" + path, Header: signedIn}, http.StatusNotFound)
	}
	if res := harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/events", Address: harness.NewAddress(), Header: signedIn}, http.StatusOK); strings.Contains(res.String(), cookie) {
		t.Errorf("the upstream got the operators' cookie: %s", res)
	}
}
