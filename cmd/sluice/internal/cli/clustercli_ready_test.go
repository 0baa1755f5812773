package cli_test

import (
	"net/http"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
)

func TestClusterReady_FollowsReadyz(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		status, code int
		says         string
	}{
		{http.StatusOK, cli.ExitDone, "ready"},
		{http.StatusServiceUnavailable, cli.ExitFailed, "no leader known"},
		{http.StatusNotFound, cli.ExitFailed, "404"},
	} {
		address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no leader known", tt.status) })
		stdout, stderr, code := clitest.Run(t, nil, "cluster", "ready", "--admin", address)
		if code != tt.code || !strings.Contains(stdout+stderr, tt.says) {
			t.Errorf("after a %d: got code %d and %q, want %d and %q", tt.status, code, stdout+stderr, tt.code, tt.says)
		}
	}
}
