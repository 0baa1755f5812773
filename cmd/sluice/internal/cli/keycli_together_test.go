package cli_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/nodetest"
)

func TestKeyUpdate_SimultaneousChangesOfALimitBothCount(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	ada := nodetest.SignUp(t, m, "ada")
	var maker struct{ Key string }
	body := map[string]any{"name": "maker", "organization_id": ada.Org, "scopes": []string{"*"}}
	nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/api-keys", ada.Token, body, &maker, 201)
	for name, env := range map[string][]string{
		"operator": {"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()},
		"customer": {"HOME=" + t.TempDir(), "SLUICE_URL=" + nodetest.PublicURL(m), "SLUICE_API_KEY=" + maker.Key},
	} {
		run := func(line string) string {
			stdout, stderr, code := clitest.Run(t, env, strings.Fields(line)...)
			if code != 0 {
				t.Errorf("%s: %s: exit code %d: %s", name, line, code, stderr)
			}
			return stdout
		}
		run("key create " + name + " --limit 1 --window 1m")
		for round := 2; round < 12; round++ {
			var both sync.WaitGroup
			both.Go(func() { run(fmt.Sprintf("key update %s --limit %d", name, round)) })
			both.Go(func() { run(fmt.Sprintf("key update %s --window %ds", name, 60+round)) })
			both.Wait()
			got := strings.Join(strings.Fields(run("key show "+name+" --output json")), "")
			if want := fmt.Sprintf(`"limit":%d,"window_seconds":%d`, round, 60+round); !strings.Contains(got, want) {
				t.Fatalf("%s: got %s, want %s in it", name, got, want)
			}
		}
	}
}
