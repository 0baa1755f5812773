package cli_test

import (
	"os/exec"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
)

func TestCompletion_Bash(t *testing.T) {
	t.Parallel()
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Fatalf("the script is for bash, and there is none: %v", err)
	}
	script, stderr, code := clitest.Run(t, nil, "completion", "bash")
	if code != cli.ExitDone {
		t.Fatalf("code %d, %s", code, stderr)
	}
	for _, test := range []struct{ words, want string }{
		{"''", "backup"},
		{"cluster ''", "transfer-leader"},
		{"cluster rem", "remove"},
		{"cluster remove --fo", "--force"},
		{"backup ver", "verify"},
		{"backup --key", "--key-file"},
		{"--config x cluster sta", "status"},
	} {
		ask := script + "\nCOMP_WORDS=(sluice " + test.words + "); COMP_CWORD=$((${#COMP_WORDS[@]}-1)); _sluice; printf '%s\\n' \"${COMPREPLY[@]}\""
		out, err := exec.CommandContext(t.Context(), bash, "-c", ask).CombinedOutput()
		if err != nil || !strings.Contains("\n"+string(out), "\n"+test.want+"\n") {
			t.Errorf("%s: %v, %s", test.words, err, out)
		}
	}
}

func TestCompletion_KnowsEveryCommand(t *testing.T) {
	t.Parallel()
	help, _, code := clitest.Run(t, nil, "--help")
	if code != cli.ExitDone {
		t.Fatal(help)
	}
	list, _, _ := strings.Cut(help, "Flags:\n")
	scripts := map[string]string{}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if scripts[shell], _, code = clitest.Run(t, nil, "completion", shell); code != cli.ExitDone {
			t.Fatalf("%s: code %d", shell, code)
		}
	}
	names := 0
	for line := range strings.Lines(list) {
		if !strings.HasPrefix(line, "  ") || strings.HasPrefix(line, "   ") {
			continue
		}
		name := strings.Fields(line)[0]
		names++
		for shell, script := range scripts {
			if !strings.Contains(script, name) {
				t.Errorf("%s: no %s", shell, name)
			}
		}
	}
	if names < 10 {
		t.Errorf("%d commands in %s", names, help)
	}
	if _, stderr, code := clitest.Run(t, nil, "completion", "tcsh"); code != cli.ExitUsage || !strings.Contains(stderr, "bash") {
		t.Errorf("another shell: code %d, %s", code, stderr)
	}
}
