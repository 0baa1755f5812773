package harness

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// ShownCommand is a command in a block of console, with the output below it.
type ShownCommand struct {
	Place, Command, Output string
}

// Commands returns what follows "$ " in the page's blocks of console. A backslash continues a command. A block of toml that
// names its file becomes a command too, so the file changes in the order of the page.
func (p ManualPage) Commands(t *testing.T) (commands []ShownCommand) {
	t.Helper()
	for _, f := range p.Fences {
		if f.Language == "toml" && fileHeading.MatchString(f.Text) {
			commands = append(commands, f.Save())
		}
		if f.Language != "console" {
			continue
		}
		if !strings.HasPrefix(f.Text, "$ ") {
			t.Fatalf("%s: the block does not begin with a command", f.Place)
		}
		for line := range strings.Lines(f.Text) {
			switch last := len(commands) - 1; {
			case strings.HasPrefix(line, "$ "):
				commands = append(commands, ShownCommand{Place: f.Place, Command: line[2:]})
			case strings.HasSuffix(commands[last].Command, "\\\n"):
				commands[last].Command += line
			default:
				commands[last].Output += line
			}
		}
	}
	return commands
}

// fileHeading matches the first line of a block that is a whole file, that the reader appends to a file, or that has a file's
// finished lines.
var fileHeading = regexp.MustCompile(`^# (?:Add to |In )?([\w/-]+\.toml)\n`)

// saveBlock is the script that does what such a line tells the reader.
var saveBlock = Repository + "/deploy/check/save-block"

// Save returns a command that gives the block to saveBlock.
func (f Fence) Save() ShownCommand {
	return ShownCommand{Place: f.Place, Command: "save-block <<'END'\n" + f.Text + "END\n"}
}

// Agrees reports whether a run did what the page shows. The exit code is 0, unless a comment says "exits with N". If the page shows output,
// all of it is compared, except for white space, and "…" matches anything. If it shows none, an error of the API must not hide there.
func (s ShownCommand) Agrees(code, output string) bool {
	_, want, _ := strings.Cut(s.Command, "# exits with ")
	if code != cmp.Or(strings.TrimSpace(want), "0") {
		return false
	}
	dense := func(text string) string { return strings.Join(strings.Fields(text), "") }
	if dense(s.Output) == "" {
		return !strings.Contains(output, `"type":"about:blank"`)
	}
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(dense(s.Output)), "…", ".*") + "$").MatchString(dense(output))
}

var (
	newcomersPage = regexp.MustCompile(`^(README\.md|docs/start/|docs/sell/tutorial\.md)`)
	warningLine   = regexp.MustCompile(`(?m)^(!|note:|warning:) .*`)
	// announcedWarning is not on those pages' own path. A reader gets it who chooses another window than theirs.
	announcedWarning = regexp.MustCompile(`limits.api_key restart`)
)

// surprises returns the unexplained warnings that a command of the first pages has caused. earlier is what the commands before it
// have printed, because each apply repeats the warnings about another guide's routes.
func (s ShownCommand) surprises(output, earlier string) (found []string) {
	if !newcomersPage.MatchString(s.Place) {
		return nil
	}
	for _, warning := range warningLine.FindAllString(output, -1) {
		if !announcedWarning.MatchString(warning) && !strings.Contains(earlier, warning) {
			found = append(found, warning)
		}
	}
	return found
}

// RunCommands runs the commands in one shell, and fails at the first difference from what the page shows.
func RunCommands(t *testing.T, c *Cluster, commands []ShownCommand) {
	t.Helper()
	home := t.TempDir()
	saver, err := filepath.Abs(saveBlock)
	if err != nil {
		t.Fatal(err)
	}
	var script strings.Builder
	script.WriteString(`save-block() { "$SAVE_BLOCK"; }` + "\n")
	for _, s := range commands {
		script.WriteString(c.localize(s.Command) + `printf '\0%d\0' $?` + "\n")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-c", script.String())
	shell.Dir, shell.WaitDelay = home, StopWithin
	shell.Env = []string{"HOME=" + home, "SAVE_BLOCK=" + saver, "PATH=" + filepath.Dir(Binary()) + ":" + os.Getenv("PATH")}
	// A command that was not pointed at the cluster must fail, and not find a developer's node.
	shell.Env = append(shell.Env, "SLUICE_ADMIN__LISTEN=unix:"+filepath.Join(home, "none"))
	out, err := runWithSystemctl(t, c, shell)
	results := strings.Split(string(out), "\x00")
	if err != nil || len(results) != 2*len(commands)+1 {
		t.Fatalf("the shell did not run all commands: %v\n%s", err, strings.Join(results, "\n"))
	}
	for i, s := range commands {
		output, code := results[2*i], results[2*i+1]
		t.Logf("$ %s%s", s.Command, output)
		if s.Output = c.localize(s.Output); !s.Agrees(code, output) {
			t.Fatalf("%s: the command above ended with %s, and the page shows:\n%s", s.Place, code, s.Output)
		}
		for _, warning := range s.surprises(output, strings.Join(results[:2*i], "")) {
			t.Errorf("%s: got the warning %q, want none on a newcomer's path", s.Place, warning)
		}
	}
}

// localize replaces the manual's ports and paths with the cluster's. The default admin listener and node.toml are the first node's.
func (c *Cluster) localize(text string) string {
	const devPort, devAdminPort = 8080, "8110"
	text = regexp.MustCompile(`\b(808[0-2]|811[0-2]|7102)\b`).ReplaceAllStringFunc(text, func(shown string) string {
		port, _ := strconv.Atoi(strings.Replace(shown, "7102", devAdminPort, 1))
		return strconv.Itoa(port - devPort + c.Port)
	})
	return strings.NewReplacer("/etc/sluice/node.toml", c.Dir+"/node1.toml", "/etc/sluice", c.Dir, "/tmp/cluster", c.Dir, "/var/log/sluice", c.Dir).Replace(text)
}
