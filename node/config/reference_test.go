package config

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"sluice/docs/docstest"
)

var (
	referenceHeader  = regexp.MustCompile(`^\[\[?([a-z0-9_.]+)\]\]?$`)
	referenceSetting = regexp.MustCompile(`^([a-z0-9_]+) = (.*)$`)
	referencePage    = regexp.MustCompile(`docs/([a-z-]+)\.md`)
	referenceDefault = regexp.MustCompile(` (Default|Left out:) [^.]{1,30}\.$`)
	referenceOpening = regexp.MustCompile(`^([^A-Z]|Left out|The same|As in)`)
)

// isSetting reports whether the configuration has a setting of this name.
func isSetting(key string) bool {
	typ := reflect.TypeFor[Config]()
	var find func(typ reflect.Type, name string) (reflect.Type, bool)
	find = func(typ reflect.Type, name string) (reflect.Type, bool) {
		for i := range typ.NumField() {
			f := typ.Field(i)
			if f.Tag.Get("toml") == name {
				return f.Type, true
			}
			if f.Anonymous {
				if t, ok := find(f.Type, name); ok {
					return t, true
				}
			}
		}
		return nil, false
	}
	for name := range strings.SplitSeq(key, ".") {
		for typ.Kind() == reflect.Slice {
			typ = typ.Elem()
		}
		if typ.Kind() == reflect.Map {
			typ = typ.Elem()
			continue
		}
		if typ.Kind() != reflect.Struct {
			return false
		}
		var ok bool
		if typ, ok = find(typ, name); !ok {
			return false
		}
	}
	return true
}

// summary returns the first sentence of a comment of the example, with its default and its mark, as Markdown.
func summary(t *testing.T, comment []string) string {
	t.Helper()
	text := strings.Join(comment, " ")
	first := docstest.FirstSentence(text)
	if referenceOpening.MatchString(first) {
		t.Errorf("the reference shows only %q: begin the comment with what the setting is for", first)
	}
	if m := referenceDefault.FindString(text); m != "" {
		first += m
	}
	if strings.HasSuffix(text, "(live)") {
		first += " (live)"
	}
	return referencePage.ReplaceAllString(first, "[$1.md]($1.md)")
}

// reference lists the example's settings, each once, with their values and the first sentences of their comments.
func reference(t *testing.T, example string) string {
	t.Helper()
	var out strings.Builder
	var comment, settings []string
	flush := func() {
		if len(settings) > 0 {
			fmt.Fprintln(&out, "-", strings.TrimSuffix(strings.Join(settings, ", ")+": "+summary(t, comment), ": "))
			comment, settings = nil, nil
		}
	}
	section, seen := "", map[string]bool{}
	template := false // in a section that is commented out as a whole
	_, example, _ = strings.Cut(example, "\n\n")
	for line := range strings.SplitSeq(example, "\n") {
		bare := strings.TrimLeft(line, "# ")
		header, setting := referenceHeader.FindStringSubmatch(bare), referenceSetting.FindStringSubmatch(bare)
		switch {
		case line == "":
			flush()
			comment = nil
		case header != nil:
			flush()
			if section, template = header[1]+".", bare != line; !seen[section] {
				fmt.Fprintf(&out, "\n## `%s`\n\n", bare)
				if len(comment) > 0 {
					fmt.Fprintf(&out, "%s\n\n", summary(t, comment))
				}
			}
			comment, seen[section] = nil, true
		case setting != nil && isSetting(section+setting[1]):
			name, value := section+setting[1], setting[2]
			switch {
			case seen[name]:
			case template, value == `""`, value == "[]": // a template's values are examples
				settings = append(settings, "`"+name+"`")
			default:
				settings = append(settings, "`"+name+"` (`"+value+"`)")
			}
			seen[name] = true
		case bare == line:
			t.Errorf("%s%s is not a setting", section, line)
		case bare != "":
			flush()
			comment = append(comment, bare)
		}
	}
	return out.String()
}

// Other tests check that the example has every setting, with its default.
func TestSettings_AsDocumented(t *testing.T) {
	t.Parallel()
	example, err := os.ReadFile(examplePath)
	if err != nil {
		t.Fatal(err)
	}
	docstest.Check(t, "../../docs/reference.md", "settings", reference(t, string(example)))
}
