package manual

import (
	"path/filepath"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

func TestManual_NoticesAWrongExample(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		block, code, output string
		want                bool
	}{
		{"$ a \\\n b\none … [3]\n", "0", "one\r\ntwo\n [3]", true},
		{"$ a\none …\n", "0", "none", false},
		{"$ a\none\n", "0", "one two", false},
		{"$ a\n", "0", "anything", true},
		{"$ a\n", "0", `{"type":"about:blank","status":404}`, false},
		{"$ a\n", "1", "", false},
		{"$ a # exits with 1\n", "1", "", true},
		{"$ a # exits with 1\n", "0", "", false},
	} {
		page := harness.ManualPage{Fences: []harness.Fence{{Language: "console", Text: tt.block}}}
		if got := page.Commands(t)[0].Agrees(tt.code, tt.output); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}

// TestManual_Commands_Long runs each page's commands in one shell. The first two pages are for `sluice dev`, and each other
// page gets a new node from `sluice init`, or three if it is about a cluster.
func TestManual_Commands_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, program := range []string{"bash", "curl", "jq"} {
		harness.NeedProgram(t, program)
	}
	for _, page := range readManual(t) {
		if len(page.Blocks("console")) == 0 || isClaimed(page, "console") {
			continue
		}
		t.Run(filepath.Base(page.Name), func(t *testing.T) {
			t.Parallel()
			switch page.Name {
			case "README.md", "docs/start/try.md":
				harness.RunCommands(t, harness.StartCluster(t, harness.Options{}), page.Commands(t))
			case "docs/operate/nodes.md":
				atFirstNode := harness.ShownCommand{Command: "export SLUICE_ADMIN__LISTEN=127.0.0.1:7102; until sluice cluster status; do sleep 1; done\n"}
				harness.RunCommands(t, harness.StartInitCluster(t, 3), append([]harness.ShownCommand{atFirstNode}, page.Commands(t)...))
			case "docs/operate/bench.md", "docs/reference/trials.md":
				harness.StartReadersNode(t).Follow(t, append([]harness.ShownCommand{saveFirstSettings(t)}, page.Commands(t)...))
			default:
				commands := page.Commands(t)
				switch filepath.Dir(page.Name) {
				case "docs/sell":
					commands = underRealHosts(t, commands)
				case "docs/protect":
					commands = append([]harness.ShownCommand{saveFirstSettings(t)}, commands...)
				}
				harness.StartReadersNode(t).Follow(t, commands)
			}
		})
	}
}
