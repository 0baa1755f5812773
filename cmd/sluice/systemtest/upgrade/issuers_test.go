package upgrade

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestUpgrade_DuringAnIssuersOutage_Long checks that upgraded nodes keep their keys, and that their questions disturb no older node.
func TestUpgrade_DuringAnIssuersOutage_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	c := harness.StartCluster(t, harness.Options{Binary: before, Dir: t.TempDir(), Variables: harness.Wide})
	control := harness.Control{Cluster: c, T: t}
	c.ApplySettings(t, fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = %q\nrefresh_interval = \"1s\"\n", i.Name, issuertest.Audience))
	request := harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Token: i.Token(nil)}
	harness.Everywhere(t, c, request, http.StatusOK)

	i.Down.Store(true)
	for node := 1; node <= 2; node++ {
		control.End(syscall.SIGTERM, node)
		c.StartProgram(t, harness.Binary(), node)
		c.WaitReadyz(t, node, 3*harness.ReadyWithin)
		control.CleanStatus(3)
		harness.Everywhere(t, c, request, http.StatusOK)
	}
	for asked, pattern := range map[int]string{1: `node2 has 1 key from its disk`, 3: `node1, node2, node3 cannot fetch`} {
		harness.Eventually(t, harness.ReadyWithin, "the status", func() error {
			if status := control.CleanStatus(asked); !regexp.MustCompile(pattern).MatchString(status) {
				return fmt.Errorf("node%d does not say %q:\n%s", asked, pattern, status)
			}
			return nil
		})
	}
	log := harness.ReadFile(t, filepath.Join(c.Dir, "node3.log"))
	if line := regexp.MustCompile(`.*(issuer-keys|ERROR).*`).Find(log); line != nil {
		t.Errorf("the older node has logged: %s", line)
	}
}
