package systemtest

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

	"sluice/limiter/longtest"
)

// shownCommand is a command in a block of console, with the output below it.
type shownCommand struct {
	place, command, output string
}

// commands returns what follows "$ " in the page's blocks of console. A backslash continues a command. A block of toml that
// names its file becomes a command too, so the file changes in the order of the page.
func (p manualPage) commands(t *testing.T) (commands []shownCommand) {
	t.Helper()
	for _, f := range p.fences {
		if f.language == "toml" && fileHeading.MatchString(f.text) {
			commands = append(commands, f.save())
		}
		if f.language != "console" {
			continue
		}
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

// fileHeading matches the first line of a block that is a whole file, that the reader appends to a file, or that has a file's
// finished lines.
var fileHeading = regexp.MustCompile(`^# (?:Add to |In )?([\w/-]+\.toml)\n`)

// saveBlock is the script that does what such a line tells the reader.
const saveBlock = repository + "/deploy/check/save-block"

// save returns a command that gives the block to saveBlock.
func (f fence) save() shownCommand {
	return shownCommand{place: f.place, command: "save-block <<'END'\n" + f.text + "END\n"}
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

var (
	newcomersPage = regexp.MustCompile(`^(README\.md|docs/start/|docs/sell/tutorial\.md)`)
	warningLine   = regexp.MustCompile(`(?m)^(!|note:|warning:) .*`)
	// announcedWarning is not on those pages' own path. A reader gets it who chooses another window than theirs.
	announcedWarning = regexp.MustCompile(`limits.api_key restart`)
)

// surprises returns the unexplained warnings that a command of the first pages has caused. earlier is what the commands before it
// have printed, because each apply repeats the warnings about another guide's routes.
func (s shownCommand) surprises(output, earlier string) (found []string) {
	if !newcomersPage.MatchString(s.place) {
		return nil
	}
	for _, warning := range warningLine.FindAllString(output, -1) {
		if !announcedWarning.MatchString(warning) && !strings.Contains(earlier, warning) {
			found = append(found, warning)
		}
	}
	return found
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

// TestManual_Commands_Long runs each page's commands in one shell. The first two pages are for `sluice dev`, and each other
// page gets a new node from `sluice init`, or three if it is about a cluster.
func TestManual_Commands_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, program := range []string{"bash", "curl", "jq"} {
		needProgram(t, program)
	}
	for _, page := range readManual(t) {
		if len(page.blocks("console")) == 0 || page.claimed("console") {
			continue
		}
		t.Run(filepath.Base(page.name), func(t *testing.T) {
			t.Parallel()
			switch page.name {
			case "README.md", "docs/start/try.md":
				runCommands(t, startCluster(t, options{}), page.commands(t))
			case "docs/operate/nodes.md":
				atFirstNode := shownCommand{command: "export SLUICE_ADMIN__LISTEN=127.0.0.1:7102; until sluice cluster status; do sleep 1; done\n"}
				runCommands(t, startInitCluster(t, 3, "SLUICE_EDITION=2027"), append([]shownCommand{atFirstNode}, page.commands(t)...))
			case "docs/operate/bench.md":
				startReadersNode(t).follow(t, append([]shownCommand{saveFirstSettings(t)}, page.commands(t)...))
			default:
				commands := page.commands(t)
				switch filepath.Dir(page.name) {
				case "docs/sell":
					commands = underRealHosts(t, commands)
				case "docs/protect":
					commands = append([]shownCommand{saveFirstSettings(t)}, commands...)
				}
				startReadersNode(t).follow(t, commands)
			}
		})
	}
}

// runCommands runs the commands in one shell, and fails at the first difference from what the page shows.
func runCommands(t *testing.T, c *cluster, commands []shownCommand) {
	t.Helper()
	home := t.TempDir()
	saver, err := filepath.Abs(saveBlock)
	if err != nil {
		t.Fatal(err)
	}
	var script strings.Builder
	script.WriteString(`save-block() { "$SAVE_BLOCK"; }` + "\n")
	for _, s := range commands {
		script.WriteString(c.localize(s.command) + `printf '\0%d\0' $?` + "\n")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-c", script.String())
	shell.Dir, shell.WaitDelay = home, stopWithin
	shell.Env = []string{"HOME=" + home, "SAVE_BLOCK=" + saver, "PATH=" + filepath.Dir(binary) + ":" + os.Getenv("PATH")}
	// A command that was not pointed at the cluster must fail, and not find a developer's node.
	shell.Env = append(shell.Env, "SLUICE_ADMIN__LISTEN=unix:"+filepath.Join(home, "none"))
	out, err := runWithSystemctl(t, c, shell)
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
		for _, warning := range s.surprises(output, strings.Join(results[:2*i], "")) {
			t.Errorf("%s: got the warning %q, want none on a newcomer's path", s.place, warning)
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
	return strings.NewReplacer("/etc/sluice/node.toml", c.dir+"/node1.toml", "/etc/sluice", c.dir, "/tmp/cluster", c.dir, "/var/log/sluice", c.dir).Replace(text)
}

func writeExample(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
