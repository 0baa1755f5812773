package cli_test

import (
	"os/exec"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/limiter/base/longtest"
	"sluice/node/nodetest"
)

// follow runs `sluice args`, and then the pipeline that its warning advises, for every generation. A shell runs all but Sluice's own commands.
func (s *shop) follow(args ...string) {
	s.t.Helper()
	_, stderr, code := clitest.Run(s.t, s.variables, args...)
	if code != cli.ExitDone {
		s.t.Fatalf("%q: got the exit code %d: %s", args, code, stderr)
	}
	_, advice, found := strings.Cut(stderr, "to change them all, run `sluice ")
	if !found {
		return
	}
	advice, _, _ = strings.Cut(advice, "`\n")
	list, rest, _ := strings.Cut(advice, " | ")
	shell := exec.CommandContext(nodetest.Context(s.t), "sh", "-c", strings.Replace(rest, " sluice ", ` sh -c 'printf "%s\t" "$@"; echo' - `, 1))
	shell.Stdin = strings.NewReader(s.do(list))
	updates, err := shell.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v: %s", rest, err, updates)
	}
	for line := range strings.Lines(string(updates)) {
		s.follow(strings.Split(strings.TrimSpace(line), "\t")...)
	}
}

func TestChanges_AdviceChangesAllDescendants_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := openShop(t, startShopNode(t), 0)
	for _, c := range []struct{ key, flag, value, field, changed string }{
		{"BACKEND", "--expires", "LATER", "ExpiresAt", "BACKEND PARENT CHILD"},
		{"BACKEND", "--clear", "expires", "ExpiresAt", "BACKEND PARENT CHILD"},
		{"BACKEND", "--clear", "network", "Networks", "BACKEND PARENT CHILD"},
		{"BACKEND", "--network", "2001:db8::/32", "Networks", "BACKEND PARENT CHILD"},
		{"PARENT", "--owner", `o'neil "$(false)"`, "Owner", "PARENT CHILD"},
		{"PARENT", "--owner", "globex", "Owner", "PARENT CHILD"},
	} {
		before := readWholeState(t, s.member.Node.State())
		s.follow("key", "update", s.expand(c.key), c.flag, s.expand(c.value))
		found := before.differences(readWholeState(t, s.member.Node.State()))
		want := found[s.expand(c.key)+"."+c.field]
		for _, key := range []string{"BACKEND", "PARENT", "CHILD", "PLAIN"} {
			got, changed := found[s.expand(key)+"."+c.field]
			if changed != strings.Contains(c.changed, key) || (changed && got != want) {
				t.Errorf("%s %s: %s has got %q and a change %t, want %q in %s", c.flag, c.value, key, got, changed, want, c.changed)
			}
		}
	}
}
