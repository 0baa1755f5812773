package cli_test

import (
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/nodetest"
)

func TestKeyRevoke_CountsTheKeysThatEndWithIt(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	run := func(variables []string, line string) (stdout, stderr string) {
		t.Helper()
		stdout, stderr, code := clitest.Run(t, variables, strings.Fields(line)...)
		if code != cli.ExitDone {
			t.Fatalf("%s: code %d, %s", line, code, stderr)
		}
		return strings.TrimSpace(stdout), stderr
	}
	operator := []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}
	newManager := func(name string) []string {
		secret, _ := run(operator, "key create --scope * "+name)
		return []string{"SLUICE_URL=" + nodetest.PublicURL(m), "SLUICE_API_KEY=" + secret}
	}
	for name, revoker := range map[string][]string{"first": operator, "second": newManager("manager")} {
		backend := newManager(name)
		run(backend, "key create acme --owner cus_1")
		run(backend, "key create job")
		if _, said := run(revoker, "key revoke "+name); !strings.Contains(said, "stop working too: 2\n") {
			t.Errorf("revoking the %s backend says %q, want its two keys counted", name, said)
		}
	}
}
