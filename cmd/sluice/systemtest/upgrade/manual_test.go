package upgrade

import (
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestUpgrade_PreviousManual_Long runs the first pages of the previous release with this program. People have copied their commands into scripts.
func TestUpgrade_PreviousManual_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, program := range []string{"bash", "curl", "jq"} {
		harness.NeedProgram(t, program)
	}
	root := harness.FilesOf(t, previousCommit(t), "README.md", "docs")
	// A place that begins with the release is on no newcomer's path, so the command may print new warnings.
	commandsOf := func(t *testing.T, local *strings.Replacer, pages ...string) (commands []harness.ShownCommand) {
		t.Helper()
		for _, page := range pages {
			shown := harness.ReadPageIn(t, root, page).Commands(t)
			if len(shown) == 0 {
				t.Fatalf("%s has no commands", page)
			}
			for _, s := range shown {
				commands = append(commands, harness.ShownCommand{Place: previousRelease(t) + ":" + s.Place, Command: local.Replace(s.Command), Output: local.Replace(s.Output)})
			}
		}
		return commands
	}

	for name, page := range map[string]string{"readme": "README.md", "try": "docs/start/try.md"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harness.RunCommands(t, harness.StartCluster(t, harness.Options{}), commandsOf(t, strings.NewReplacer(), page))
		})
	}
	t.Run("one node and the tutorial", func(t *testing.T) {
		t.Parallel()
		local := strings.NewReplacer("https://api.example.com", "http://127.0.0.1:8080", "/var/backups/sluice", t.TempDir())
		harness.StartReadersNode(t).Follow(t, commandsOf(t, local, "docs/start/one-node.md", harness.TutorialPage))
	})
}
