package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/base/tomlfile"
)

// description opens the program's help. Kong keeps the indented lines as they are.
const description = `Sluice authenticates and rate-limits API requests on a cluster of nodes.

To try it, start "sluice dev". Then run this in another terminal:

	KEY=$(sluice key create first --scope triggers:read --admin localhost:8110)
	curl -i -H "X-API-Key: $KEY" localhost:8080/api/v1/triggers
	sluice why first --admin localhost:8110`

// headings are the titles of the groups of commands and flags.
var headings = kong.Groups{
	"start":      "Getting started:",
	"customers":  "Customers:",
	"limits":     "Limits:",
	"accounts":   "Accounts:",
	"cluster":    "Running a cluster:",
	"data":       "Restoring and migrating:",
	"program":    "About this program:",
	"connection": "Connection flags:",
}

type helpCommand struct {
	Command []string `arg:"" optional:"" help:"The command, as in 'key create'."`
}

// Run prints the same text as --help.
func (c *helpCommand) Run(parser *kong.Kong) error {
	if group, rest := findCommand(parser.Model.Node, c.Command); len(rest) > 0 && len(group.Children) > 0 {
		return shell.Usagef("%s", unknownCommand(group, rest[0]))
	}
	_, err := parser.Parse(append(c.Command, "--help"))
	return err
}

// translate rewrites the customary ways to ask for the help or the version. The parser cannot have a global flag --version,
// because `settings show` has a flag of that name.
func translate(root *kong.Node, args []string) []string {
	switch command, rest := findCommand(root, args); {
	case len(args) == 0:
		return []string{"--help"}
	case slices.Contains([]string{"--version", "-version", "-v", "-V"}, args[0]):
		return append([]string{"version"}, args[1:]...)
	case len(command.Children) > 0 && len(rest) > 0 && rest[0] == "help":
		return slices.Concat([]string{"help"}, args[:len(args)-len(rest)], rest[1:])
	}
	return args
}

// findCommand returns the deepest command that the first words name, and the remaining words.
func findCommand(command *kong.Node, words []string) (*kong.Node, []string) {
	for _, child := range command.Children {
		if len(words) > 0 && child.Name == words[0] {
			return findCommand(child, words[1:])
		}
	}
	return command, words
}

// explainUsage prints an error of the parser. If a group's command is missing or unknown, it lists the group's commands instead.
func explainUsage(w io.Writer, root *kong.Node, args []string, err error) {
	command, rest := findCommand(root, args)
	problem := err.Error()
	switch {
	case len(command.Children) == 0 || command.DefaultCmd != nil:
	case len(rest) > 0 && !strings.HasPrefix(rest[0], "-"):
		problem = unknownCommand(command, rest[0])
	case command != root:
		problem = fmt.Sprintf("`%s` needs a command\n%s", command.FullPath(), commandList(command))
	}
	fmt.Fprintf(w, "sluice: %s\nTry `%s --help`.\n", problem, command.FullPath())
}

func unknownCommand(group *kong.Node, word string) string {
	return fmt.Sprintf("`%s` has no command %.20q%s\n%s", group.FullPath(), word, suggest(group, word), commandList(group))
}

// suggest names the commands further down that are called word, or else the group's command that is spelled most like it.
func suggest(group *kong.Node, word string) string {
	const most = 3
	found := commandsNamed(group, group.FullPath(), word)
	if len(found) == 0 {
		return tomlfile.Suggest(word, commandNames(group))
	}
	return ": did you mean `" + strings.Join(found[:min(len(found), most)], "` or `") + "`?"
}

// commandsNamed returns the command lines of the commands below group that have this name. line is that of group.
func commandsNamed(group *kong.Node, line, name string) (lines []string) {
	for _, child := range group.Children {
		// A benchmark is named for what it measures. Whoever types `sluice keys` or `sluice start` does not want one.
		if child.Hidden || child.Name == "bench" {
			continue
		}
		if child.Name == name {
			lines = append(lines, line+" "+name)
		}
		lines = append(lines, commandsNamed(child, line+" "+child.Name, name)...)
	}
	return lines
}

func commandList(group *kong.Node) string {
	return "Its commands are: " + strings.Join(commandNames(group), ", ") + "."
}

func commandNames(group *kong.Node) (names []string) {
	for _, child := range group.Children {
		if !child.Hidden {
			names = append(names, child.Name)
		}
	}
	return names
}

// printHelp prints the help. A group lists all commands below it, and the program lists only the groups.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	options.Compact, options.FlagsLast, options.NoExpandSubcommands = true, true, ctx.Selected() == nil
	for command := ctx.Selected(); command != nil; command = command.Parent {
		command.Group, command.Hidden = nil, false // both apply only to the program's list
	}
	return kong.DefaultHelpPrinter(options, ctx)
}
