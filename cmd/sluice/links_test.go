package main

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"unicode/utf8"

	"github.com/alecthomas/kong"
)

var (
	markdownFence   = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$")
	markdownSpan    = regexp.MustCompile("`([^`]+)`")
	markdownLink    = regexp.MustCompile(`(?m)(?:\]\(|^\[[^\]\n]+\]: +)([^)\s]+)`)
	markdownHeading = regexp.MustCompile(`(?m)^#+ (.+)$`)
	notInAnchor     = regexp.MustCompile(`[^\pL\pN _-]`)
	// Alerts and the dashboard name pages by a URL that the operator replaces.
	namedPage    = regexp.MustCompile(`docs(?:\.example\.com/sluice)?/([\w/-]+\.md(?:#[\w-]+)?)`)
	shellQuote   = regexp.MustCompile(`'[^'\n]*'|"[^"$\n]*"`)
	shellCommand = regexp.MustCompile(`(?m)(?:^|[$(|;&]|sudo(?: -u \w+)?|go run) *(?:\w+=\S+ +)*(?:\./|\./cmd/)?sluice +([^\n|;&)<>#]*)`)
	commandWord  = regexp.MustCompile(`^[a-z][a-z-]*$`)
)

var repository = os.DirFS("../..")

// repositoryTexts returns the repository's text files by their paths, without tests and what builds leave behind.
var repositoryTexts = sync.OnceValues(func() (map[string]string, error) {
	texts := map[string]string{}
	roots := []string{".", ".ci", "authapi", "bench", "cmd", "deploy", "docs", "limiter", "node", "raftfsm"}
	return texts, fs.WalkDir(repository, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (d.Name() == "node_modules" || d.Name() == "dist" || name == d.Name() && !slices.Contains(roots, name)) {
			return fs.SkipDir
		}
		if !d.Type().IsRegular() || strings.HasSuffix(name, "_test.go") || name == d.Name() && !slices.Contains([]string{".md", ".toml"}, path.Ext(name)) {
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		if utf8.Valid(text) {
			texts[name] = string(text)
		}
		return err
	})
})

func allTexts(t *testing.T) map[string]string {
	t.Helper()
	texts, err := repositoryTexts()
	if err != nil || texts["README.md"] == "" {
		t.Fatalf("read the repository: %d files, %v", len(texts), err)
	}
	return texts
}

// linksOf returns what a file points to within the repository, as paths from its root with their anchors.
func linksOf(name, text string) (links []string) {
	for _, m := range namedPage.FindAllStringSubmatch(text, -1) {
		links = append(links, "docs/"+m[1])
	}
	if path.Ext(name) == ".md" {
		prose := markdownSpan.ReplaceAllString(markdownFence.ReplaceAllString(text, ""), "code")
		for _, m := range markdownLink.FindAllStringSubmatch(prose, -1) {
			if strings.HasPrefix(m[1], "#") {
				links = append(links, name+m[1])
			} else if !strings.Contains(m[1], ":") {
				links = append(links, path.Join(path.Dir(name), m[1]))
			}
		}
	}
	slices.Sort(links)
	return slices.Compact(links)
}

// leadsSomewhere reports whether the link's file exists, and has a heading from which GitHub makes the link's anchor.
func leadsSomewhere(files fs.FS, link string) bool {
	name, anchor, anchored := strings.Cut(link, "#")
	if !anchored {
		_, err := fs.Stat(files, name)
		return err == nil
	}
	text, err := fs.ReadFile(files, name)
	return err == nil && slices.Contains(anchorsOf(string(text)), anchor)
}

// knownAnchors holds the results of anchorsOf, because hundreds of links lead to the same few pages.
var knownAnchors sync.Map

func anchorsOf(page string) (anchors []string) {
	if known, ok := knownAnchors.Load(page); ok {
		return known.([]string)
	}
	for _, m := range markdownHeading.FindAllStringSubmatch(markdownFence.ReplaceAllString(page, ""), -1) {
		anchors = append(anchors, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	knownAnchors.Store(page, anchors)
	return anchors
}

func TestDocs_LinksLeadSomewhere(t *testing.T) {
	t.Parallel()
	for name, text := range allTexts(t) {
		for _, link := range linksOf(name, text) {
			if !leadsSomewhere(repository, link) {
				t.Errorf("%s points to %s, which does not exist", name, link)
			}
		}
	}
}

func TestDocs_IndexHasEveryPage(t *testing.T) {
	t.Parallel()
	texts := allTexts(t)
	for name := range texts {
		if !strings.HasPrefix(name, "docs/") || path.Ext(name) != ".md" {
			continue
		}
		index := path.Join(path.Dir(name), "README.md") // each API lists its own pages
		if index == name || texts[index] == "" {
			index = "docs/README.md"
		}
		if name != index && !slices.Contains(linksOf(index, texts[index]), name) {
			t.Errorf("%s does not list %s", index, name)
		}
	}
}

// codeOf returns the shell commands of a page's fences, and its code spans.
func codeOf(text string) (code []string) {
	for _, m := range markdownFence.FindAllStringSubmatch(text, -1) {
		for line := range strings.Lines(strings.ReplaceAll(m[2], "\\\n", " ")) {
			if m[1] == "sh" || m[1] == "" || strings.HasPrefix(strings.TrimSpace(line), "$ ") {
				code = append(code, line)
			}
		}
	}
	for _, m := range markdownSpan.FindAllStringSubmatch(markdownFence.ReplaceAllString(text, ""), -1) {
		code = append(code, strings.ReplaceAll(m[1], "\n", " "))
	}
	return code
}

// hasFlag reports whether a command or one below it takes the flag, which is written as on a command line.
func hasFlag(command *kong.Node, word string) bool {
	word, _, _ = strings.Cut(word, "=")
	return slices.ContainsFunc(slices.Concat(command.AllFlags(false)...), func(f *kong.Flag) bool { return word == "--"+f.Name }) ||
		slices.ContainsFunc(command.Children, func(child *kong.Node) bool { return hasFlag(child, word) })
}

// unknownCommands returns the commands and flags that a page names and the program lacks. A flag that stands alone may belong to
// any command.
func unknownCommands(root *kong.Node, text string) (unknown []string) {
	for _, code := range codeOf(text) {
		if strings.HasPrefix(code, "--") {
			code = "sluice " + code
		}
		for _, m := range shellCommand.FindAllStringSubmatch(shellQuote.ReplaceAllString(code, "TEXT"), -1) {
			command, inPath := root, true
			for word := range strings.FieldsSeq(m[1]) {
				word = strings.Trim(word, "[]")
				inPath = inPath && commandWord.MatchString(word) && len(command.Children) > 0
				i := slices.IndexFunc(command.Children, func(child *kong.Node) bool { return child.Name == word })
				if inPath && i >= 0 {
					command = command.Children[i]
				} else if inPath || strings.HasPrefix(word, "--") && !hasFlag(command, word) {
					unknown = append(unknown, fmt.Sprint(command.FullPath(), " ", word))
					break
				}
			}
		}
	}
	return unknown
}

func TestDocs_CommandsExist(t *testing.T) {
	t.Parallel()
	root := commandTree(t)
	for name, text := range allTexts(t) {
		if path.Ext(name) != ".md" && name != "cluster.example.toml" && name != "node/config/reference.toml" {
			continue
		}
		for _, command := range unknownCommands(root, text) {
			t.Errorf("%s names `%s`, which does not exist (write another program's flag with that program's name)", name, command)
		}
	}
}

func TestDocs_MistakesAreFound(t *testing.T) {
	t.Parallel()
	const page = "# A key's `limit`\n[a](#a-keys-limit) [b](a.md#comment) [c](../gone.go) [d](https://example.com/x) `[e](f)` docs/b.md\n" +
		"`sluice cluster\nstatsu` `sluice backup FILE [--key-file F]` `--force` `--forse`\n" +
		"```console\n# comment\n$ X=$(sluice key list \\\n --p99 1s) | sort --reverse\nsluice prints this\n```\n"
	files := fstest.MapFS{"docs/a.md": {Data: []byte(page)}}
	got := slices.DeleteFunc(linksOf("docs/a.md", page), func(link string) bool { return leadsSomewhere(files, link) })
	got = append(got, unknownCommands(commandTree(t), page)...)
	want := []string{"docs/a.md#comment", "docs/b.md", "gone.go", "sluice key list --p99", "sluice cluster statsu", "sluice --forse"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
