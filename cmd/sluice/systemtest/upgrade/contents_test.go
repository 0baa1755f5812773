package upgrade

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/longtest"
	"sluice/raftfsm/fsmtest"
)

// A difference from before the upgrade is found without a command, and before the level rises.
func TestUpgrade_FindsDifferentContents_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	c := harness.Control{Cluster: harness.StartCluster(t, harness.Options{Binary: before}), T: t}
	a := harness.Register(t, c.URLs[1])
	key := a.NewKey(t, c.URLs[1], 0, "triggers:read")
	harness.Must(t, c.URLs[1], harness.Request{Method: "DELETE", Path: "/api/v1/api-keys/" + key.ID, Token: a.Token, Address: a.Address}, http.StatusNoContent)
	revoked := harness.Request{Path: "/api/v1/auth/verify", Key: key.Secret, Address: a.Address}
	c.End(syscall.SIGTERM, 2)
	fsmtest.ForgetRevocation(c.T, filepath.Join(c.Dir, "node2"), key.ID)
	c.StartProgram(t, before, 2)
	c.WaitReadyz(t, 2, harness.ReadyWithin)
	harness.Must(t, c.URLs[1], revoked, http.StatusOK)

	c.Restart(2, 1, 3)
	harness.Eventually(t, 3*harness.ReadyWithin, "the status names node2, and the level has not risen", func() error {
		stdout, stderr, err := c.Command(t, 1, "cluster", "status")
		levelKept := showsPreviousLevel(t, stdout, "upgrade: the level rises")
		if err == nil || !levelKept || !regexp.MustCompile(harness.NamesNode2).MatchString(stdout) {
			return fmt.Errorf("%v: %s%s", err, stdout, stderr)
		}
		return nil
	})
	harness.Must(t, c.URLs[1], revoked, http.StatusServiceUnavailable)
	harness.Must(t, c.URLs[0], revoked, http.StatusUnauthorized)
	harness.Register(t, c.URLs[2])
}
