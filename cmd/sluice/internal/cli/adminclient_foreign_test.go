package cli_test

import (
	"net/http"
	"strings"
	"testing"

	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
)

func TestClient_NoticesAnApplicationsAnswer(t *testing.T) {
	t.Parallel()
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(web.HeaderOwnCall) == "" {
			t.Error("a gateway would pass the call on")
		}
		w.Header().Del("X-Content-Type-Options")
	})
	stdout, stderr, code := clitest.Run(t, []string{"SLUICE_API_KEY=sk_mine"}, "owner", "delete", "org_1", "cus_1", "--url", "http://"+address)
	if code != cli.ExitFailed || stdout != "" || !strings.Contains(stderr, "another application has responded") {
		t.Errorf("exit %d: %s%s", code, stdout, stderr)
	}
}
