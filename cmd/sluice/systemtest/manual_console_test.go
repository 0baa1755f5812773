package systemtest

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/limiter/longtest"
)

// shownCommand is a command in a block of console, with the output below it.
type shownCommand struct {
	place, command, output string
}

// commands returns what follows "$ " in the page's blocks of console. A backslash continues a command.
func (p manualPage) commands(t *testing.T) (commands []shownCommand) {
	t.Helper()
	for _, f := range p.blocks("console") {
		if !strings.HasPrefix(f.text, "$ ") {
			t.Fatalf("%s: the block does not begin with a command", f.place)
		}
		for line := range strings.Lines(f.text) {
			switch last := len(commands) - 1; {
			case strings.HasPrefix(line, "$ "):
				commands = append(commands, shownCommand{place: f.place, command: line[2:]})
			case strings.HasSuffix(commands[last].command, "\\\n"):
				commands[last].command += line
			default:
				commands[last].output += line
			}
		}
	}
	return commands
}

// agrees reports whether a run did what the page shows. The exit code is 0, unless a comment says "exits with N". If the page shows output,
// all of it is compared, except for white space, and "…" matches anything. If it shows none, an error of the API must not hide there.
func (s shownCommand) agrees(code, output string) bool {
	_, want, _ := strings.Cut(s.command, "# exits with ")
	if code != cmp.Or(strings.TrimSpace(want), "0") {
		return false
	}
	dense := func(text string) string { return strings.Join(strings.Fields(text), "") }
	if dense(s.output) == "" {
		return !strings.Contains(output, `"type":"about:blank"`)
	}
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(dense(s.output)), "…", ".*") + "$").MatchString(dense(output))
}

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
		page := manualPage{fences: []fence{{language: "console", text: tt.block}}}
		if got := page.commands(t)[0].agrees(tt.code, tt.output); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}

// TestManual_Commands_Long runs each page's commands in one shell, at a new cluster.
func TestManual_Commands_Long(t *testing.T) {
	longtest.Skip(t)
	for _, program := range []string{"bash", "curl", "jq"} {
		needProgram(t, program)
	}
	for _, page := range readManual(t) {
		if len(page.blocks("console")) == 0 || page.claimed("console") {
			continue
		}
		t.Run(filepath.Base(page.name), func(t *testing.T) {
			t.Parallel()
			followPage(t, startCluster(t, options{}), page)
		})
	}
}

// followPage runs the page's commands, and fails at the first difference from what the page shows.
func followPage(t *testing.T, c *cluster, page manualPage) {
	t.Helper()
	commands := page.commands(t)
	if page.name != "README.md" && page.name != firstStepsPage {
		commands = append(firstSteps(t), commands...)
	}
	runCommands(t, c, page.blocks("toml"), commands)
}

// runCommands runs the commands in one shell. They can read each of the files whose first line names it.
func runCommands(t *testing.T, c *cluster, files []fence, commands []shownCommand) {
	t.Helper()
	home := t.TempDir()
	fileName := regexp.MustCompile(`^# ([\w-]+\.toml)\n`)
	for _, f := range files {
		if m := fileName.FindStringSubmatch(f.text); m != nil {
			writeExample(t, filepath.Join(home, m[1]), c.localize(f.text))
		}
	}
	var script strings.Builder
	for _, s := range commands {
		script.WriteString(c.localize(s.command) + `printf '\0%d\0' $?` + "\n")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-c", script.String())
	shell.Dir, shell.WaitDelay = home, stopWithin
	shell.Env = []string{"HOME=" + home, "PATH=" + filepath.Dir(binary) + ":" + os.Getenv("PATH")}
	// A command that was not pointed at the cluster must fail, and not find a developer's node.
	shell.Env = append(shell.Env, "SLUICE_ADMIN__LISTEN=unix:"+filepath.Join(home, "none"))
	out, err := shell.CombinedOutput()
	results := strings.Split(string(out), "\x00")
	if err != nil || len(results) != 2*len(commands)+1 {
		t.Fatalf("the shell did not run all commands: %v\n%s", err, strings.Join(results, "\n"))
	}
	for i, s := range commands {
		output, code := results[2*i], results[2*i+1]
		t.Logf("$ %s%s", s.command, output)
		if s.output = c.localize(s.output); !s.agrees(code, output) {
			t.Fatalf("%s: the command above ended with %s, and the page shows:\n%s", s.place, code, s.output)
		}
	}
}

// localize replaces the manual's ports and paths with the cluster's. The default admin listener and node.toml are the first node's.
func (c *cluster) localize(text string) string {
	const devPort, devAdminPort = 8080, "8110"
	text = regexp.MustCompile(`\b(808[0-2]|811[0-2]|7102)\b`).ReplaceAllStringFunc(text, func(shown string) string {
		port, _ := strconv.Atoi(strings.Replace(shown, "7102", devAdminPort, 1))
		return strconv.Itoa(port - devPort + c.port)
	})
	return strings.NewReplacer("/etc/sluice/node.toml", c.dir+"/node1.toml", "/etc/sluice", c.dir, "/tmp/cluster", c.dir).Replace(text)
}

const firstStepsPage = "docs/start/try.md"

// firstSteps returns the commands with which a reader has set the variables that later pages use.
func firstSteps(t *testing.T) []shownCommand {
	t.Helper()
	assignment := regexp.MustCompile(`^(export )?[A-Z_]+=`)
	return slices.DeleteFunc(readPage(t, firstStepsPage).commands(t), func(s shownCommand) bool { return !assignment.MatchString(s.command) })
}

func writeExample(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
