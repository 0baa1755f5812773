package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

func TestWhy_NamesAShadowPolicyThatWouldRefuse(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	token := nodetest.SignUpSeller(t, m, "ada").Token
	text := "[[limits.policies]]\nname = 'trial'\nby = ['user']\nlimit = 0\nwindow = '1m'\nshadow = true\n"
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(m)+"/settings", "", adminapi.SettingsPut{Text: &text, ExpectedVersion: new(uint64)}, nil, 200)
	id := nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/verify", token, nil, nil, 200).Get("X-Request-Id")
	for line, want := range map[string]string{"why " + id: "the shadow policy trial would have refused it", "requests": "shadow_refused_by=trial"} {
		nodetest.WaitFor(t, line, func() error {
			stdout, stderr, _ := clitest.Run(t, []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}, strings.Fields(line)...)
			if !strings.Contains(stdout, want) {
				return fmt.Errorf("got %s%s, want %q in it", stdout, stderr, want)
			}
			return nil
		})
	}
}
