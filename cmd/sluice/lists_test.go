package main

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"sluice/cmd/sluice/internal/cli"
	"sluice/docs/docstest"
)

// sources returns the text of the Go files at or below these paths of the repository, without tests and their helper packages.
func sources(t *testing.T, paths ...string) string {
	t.Helper()
	var all strings.Builder
	for _, root := range paths {
		err := filepath.WalkDir(filepath.Join("..", "..", root), func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && strings.HasSuffix(path, "test"):
				return fs.SkipDir
			case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
				return nil
			}
			text, err := os.ReadFile(path)
			all.Write(text)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all.String()
}

// errorCodes returns the codes in the sources. Each has the statuses that are written beside it, which may be none.
func errorCodes(t *testing.T) map[string][]string {
	t.Helper()
	numbers := map[string]string{}
	for status := 400; status < 600; status++ {
		numbers[strings.ReplaceAll(http.StatusText(status), " ", "")] = strconv.Itoa(status)
	}
	text := sources(t, "authapi", "node", "raftfsm/state/result.go", "limiter/internal/rule/explain.go")
	codes := map[string][]string{}
	const shortfalls = `Reason(?:Balance|Held|InFlight):\s*"([a-z_]+)"` // policy.ShortfallProblem uses these reasons as codes
	for _, pattern := range []string{shortfalls, `Unclear\("([a-z_]+)"`, `\n\tCode[A-Z]\w+\s*=\s*"([a-z_]+)"`} {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			codes[m[1]] = nil
		}
	}
	for _, m := range regexp.MustCompile(`roblem\(http\.Status(\w+),\s*"([a-z_]+)"`).FindAllStringSubmatch(text, -1) {
		codes[m[2]] = append(codes[m[2]], numbers[m[1]])
	}
	delete(codes, "invalid_command") // between nodes, never a client's
	delete(codes, "already_used")    // likewise
	return codes
}

// The sources give the codes and their statuses. The explanations are written in the page.
func TestErrors_AsDocumented(t *testing.T) {
	t.Parallel()
	const page = "../../docs/reference/errors.md"
	statusOf, textOf := map[string]string{}, map[string]string{}
	for section := range strings.SplitSeq(docstest.List(t, page, "errors"), "\n## ") {
		entries := strings.Split(section, "\n### ")
		for _, entry := range entries[1:] {
			code, text, _ := strings.Cut(entry, "\n")
			statusOf[code], textOf[code] = strings.TrimSpace(entries[0]), strings.TrimSpace(text)
		}
	}
	codes, sections := errorCodes(t), map[string]string{}
	for _, code := range slices.Sorted(maps.Keys(codes)) {
		status := statusOf[code]
		if known := codes[code]; len(known) > 0 && !slices.Contains(known, status) {
			status = known[0]
		}
		if status == "" || textOf[code] == "" {
			t.Errorf("explain %s in docs/reference/errors.md, under its status", code)
		}
		sections[status] += fmt.Sprintf("### %s\n%s\n\n", code, textOf[code])
	}
	var list strings.Builder
	for _, status := range slices.Sorted(maps.Keys(sections)) {
		fmt.Fprintf(&list, "## %s\n\n%s", status, sections[status])
	}
	docstest.Check(t, page, "errors", list.String())
	docstest.CheckFile(t, "../../authapi/web/openapi/codes.json", codesSchema(t, slices.Sorted(maps.Keys(codes)), statusOf, textOf))
}

// codesSchema returns the part of the OpenAPI document that lists the codes.
func codesSchema(t *testing.T, codes []string, statusOf, textOf map[string]string) string {
	t.Helper()
	link := regexp.MustCompile(`\[([^]]+)\]\([^)]+\)`)
	var texts []string
	for _, code := range codes {
		texts = append(texts, statusOf[code]+": "+link.ReplaceAllString(strings.ReplaceAll(textOf[code], "\n", " "), "$1"))
	}
	part, err := json.MarshalIndent(map[string]any{"components": map[string]any{"schemas": map[string]any{"ErrorCode": map[string]any{
		"type": "string", "enum": codes, "x-enum-descriptions": texts,
		"description": "The values of `code` in this version. No field refers to this schema, so that generated clients accept later codes.",
	}}}}, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	return string(part) + "\n"
}

// The sources give the events. If a name does not explain itself, the page has a note after it.
func TestEvents_AsDocumented(t *testing.T) {
	t.Parallel()
	const page = "../../docs/reference/events.md"
	notes := map[string]string{}
	for entry := range strings.SplitSeq(docstest.List(t, page, "events"), "\n- `") {
		name, note, _ := strings.Cut(entry, "`")
		notes[name] = strings.TrimRight(note, "\n")
	}
	var lines, names []string
	for folder, pattern := range map[string]string{
		"authapi":    `"((?:access|api_key|balance|credential|identity|limit|mail|member|invitation|oauth|organization|owner|policy|secrets_key|session|signing_key|token|user)\.[a-z_]+)"`,
		"raftfsm":    `"((?:balance|quota)\.[a-z_]+)"`,
		"node/admin": `"((?:block|gossip_key)\.[a-z_]+)"`,
		"node":       `(?:perator|system)Event\("([a-z_]+\.[a-z_]+)"`, // a node's settings are spelt like events
	} {
		code := strings.ReplaceAll(sources(t, folder), `NewSetting("`, "") // that names the cause of a refusal
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(code, -1) {
			lines = append(lines, "- `"+m[1]+"`"+notes[m[1]])
			names = append(names, m[1]+"\n")
		}
	}
	slices.Sort(lines)
	docstest.Check(t, page, "events", strings.Join(slices.Compact(lines), "\n"))
	slices.Sort(names)
	docstest.CheckFile(t, "../../node/report/webhook/events.txt", strings.Join(slices.Compact(names), ""))
}

func commandTree(t *testing.T) *kong.Node {
	t.Helper()
	parser, err := cli.NewParser()
	if err != nil {
		t.Fatal(err)
	}
	return parser.Model.Node
}

// argumentRows describes the arguments and flags of a command.
func argumentRows(command *kong.Node) (rows []string) {
	for _, argument := range command.Positional {
		rows = append(rows, docstest.Row("`"+argument.Summary()+"`", "", argument.Help))
	}
	for _, flag := range slices.Concat(command.AllFlags(true)...) {
		if flag.Name == "help" {
			continue
		}
		var value []string
		if !flag.IsBool() && (flag.PlaceHolder != "" || flag.Default == "") {
			value = append(value, "`"+flag.FormatPlaceHolder()+"`")
		}
		if flag.Default != "" {
			value = append(value, "default `"+flag.Default+"`")
		}
		if flag.Required {
			value = append(value, "required")
		}
		rows = append(rows, docstest.Row("`--"+flag.Name+"`", strings.Join(value, ", "), flag.Help))
	}
	return rows
}

func TestCommands_AsDocumented(t *testing.T) {
	t.Parallel()
	root := commandTree(t)
	var flags []string
	for _, command := range root.Leaves(true) {
		flags = append(flags, argumentRows(command)[len(command.Positional):]...)
	}
	common := docstest.CommonRows(flags, 3)
	var contents, sections strings.Builder
	for _, group := range root.Children {
		if group.Hidden {
			continue
		}
		fmt.Fprintf(&contents, "- %s: %s\n", docstest.Link("`"+group.Name+"`", "", group.FullPath()), docstest.Prose(group.Help))
		fmt.Fprintf(&sections, "## %s\n\n%s", group.FullPath(), commandGroup(group, common))
	}
	docstest.Check(t, "../../docs/reference/commands.md", "commands",
		contents.String()+"\n"+sections.String()+"## Common flags\n\n"+argumentTable(strings.Join(common, "")))
}

// commandGroup describes the commands below a group, or a command that stands alone. What all of them take comes first.
func commandGroup(group *kong.Node, common docstest.Common) string {
	describe := func(text string, rows []string) string {
		own, names := common.Split(rows)
		if names != "" {
			text += " [Common flags](#common-flags): " + names + "."
		}
		return docstest.Prose(text) + "\n\n" + argumentTable(own)
	}
	commands := group.Leaves(true)
	if len(commands) == 0 {
		return describe(group.Help, argumentRows(group))
	}
	var flags []string
	for _, command := range commands {
		flags = append(flags, argumentRows(command)[len(command.Positional):]...)
	}
	var text string
	shared := docstest.CommonRows(flags, max(2, len(commands)))
	if len(shared) > 0 {
		text = describe("Every `"+group.Name+"` command takes these flags.", shared)
	}
	for _, command := range commands {
		rows := slices.DeleteFunc(argumentRows(command), func(row string) bool { return slices.Contains(shared, row) })
		text += "### " + command.FullPath() + "\n\n" + describe(command.Help, rows)
	}
	return text
}

func argumentTable(rows string) string {
	return docstest.Table(rows, "argument or flag", "value", "description")
}
