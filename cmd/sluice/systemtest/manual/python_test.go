package manual

import (
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node/base/porttest"
)

// TestManual_PythonExamples_Long runs the program of docs/protect/from-code.md with the keys and the route that the page creates.
func TestManual_PythonExamples_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, program := range []string{"python3", "bash", "curl", "jq"} {
		harness.NeedProgram(t, program)
	}
	page := harness.ReadPage(t, "docs/protect/from-code.md")
	verify := page.Blocks("python")[0]
	commands := append([]harness.ShownCommand{saveFirstSettings(t)}, page.Commands(t)...)
	expect := func(program harness.Fence, variable, output string) {
		commands = append(commands, harness.ShownCommand{Place: program.Place, Command: variable + " python3 <<'END'\n" + program.Text + "END\n", Output: output})
	}
	expect(verify, "", "admitted: hooli")
	expect(verify, "CALLER_KEY=$SERVICE_KEY", "refused: insufficient_scope")
	expect(verify, "CALLER_KEY=guessed", "refused: invalid_credential")
	expect(verify, "NODE=http://"+porttest.Closed(t), "refused: cluster_unavailable")
	harness.StartReadersNode(t).Follow(t, commands)
}
