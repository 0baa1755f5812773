package cli_test

import (
	"regexp"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/nodetest"
)

func TestKeyChanges_NameTheOtherKeysThatTheyStop(t *testing.T) {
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
		run(backend, "key create acme --owner cus_1 --scope events:read")
		run(backend, "key create trial --owner cus_2 --expires 10m")
		job, _ := run(backend, "key create job --scope api-keys:manage")
		run([]string{backend[0], "SLUICE_API_KEY=" + job}, "key create grandchild")
		for _, step := range []struct{ change, want string }{
			{"update --metadata a=b", ""},
			{"disable", `stop working too: 4\n(  key_\w+\n){4}$`},
			{"disable", ""},
			{"enable", `work again: 4 `},
			{"update --scope api-keys:manage --scope events:read", ""},
			{"update --scope api-keys:manage", `lose a scope too: 1\n`},
			{"update --expires 1h", `expire at 2\S+Z too: 3\n`},
			{"update --expires 2h", `expire later too: 3 `},
			{"revoke", `stop working too: (up to )?4\n`},
		} {
			_, said := run(revoker, "key "+step.change+" "+name)
			if strings.Contains(said, "descend") != (step.want != "") || !regexp.MustCompile(step.want).MatchString(said) {
				t.Errorf("key %s %s says %q, want %q", step.change, name, said, step.want)
			}
		}
	}
}
