package config

import (
	"cmp"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/docs/docstest"
)

var (
	referenceHeader  = regexp.MustCompile(`^\[\[?([a-z0-9_.]+)\]\]?$`)
	referenceSetting = regexp.MustCompile(`^([a-z0-9_]+) = (.*)$`)
	referenceColumn  = regexp.MustCompile(`^(Values|Default): (.*)\.$`)
	referenceLiteral = regexp.MustCompile("`[^`]*`" + `|\[\[?[^\]]*\]\]?|"[^"]*"`)
	referenceNames   = strings.NewReplacer("plans.pro", "plans.NAME", "providers.acme", "providers.NAME")
)

// settingType returns the type of the named setting, or nil if the configuration has none of this name.
func settingType(key string) reflect.Type {
	typ := reflect.TypeFor[Config]()
	for name := range strings.SplitSeq(key, ".") {
		for typ.Kind() == reflect.Slice || typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		if typ.Kind() == reflect.Map {
			typ = typ.Elem()
			continue
		}
		if typ.Kind() != reflect.Struct {
			return nil
		}
		fields := reflect.VisibleFields(typ)
		i := slices.IndexFunc(fields, func(f reflect.StructField) bool { return f.Tag.Get("toml") == name })
		if i < 0 {
			return nil
		}
		typ = fields[i].Type
	}
	return typ
}

// typeInWords names a setting's type as a file has it.
func typeInWords(typ reflect.Type, example string) string {
	switch kind := typ.Kind(); {
	case kind == reflect.Pointer:
		return typeInWords(typ.Elem(), example)
	case typ.Name() == "Duration":
		return "duration"
	case strings.HasPrefix(example, `"`):
		return "string"
	case kind == reflect.Bool:
		return "boolean"
	case kind == reflect.Float64:
		return "number"
	case strings.HasPrefix(example, "["):
		return "list"
	case strings.HasPrefix(example, "{"):
		return "table"
	}
	return "integer"
}

// withCode sets the TOML values in a comment as code, and drops the mark that has its own column.
func withCode(text string) string {
	return referenceLiteral.ReplaceAllStringFunc(strings.TrimSuffix(text, " (live)"), func(s string) string { return "`" + strings.Trim(s, "`") + "`" })
}

// settingRow describes one setting. In a template, the value is an example and the comment has the default.
func settingRow(t *testing.T, name, value string, comment []string, template bool) string {
	t.Helper()
	columns := map[string]string{}
	var text []string
	for _, line := range comment {
		if m := referenceColumn.FindStringSubmatch(line); m != nil {
			columns[m[1]] = withCode(m[2])
		} else {
			text = append(text, line)
		}
	}
	if !template || slices.Contains([]string{`""`, "[]", "{}", "0", "false"}, value) {
		columns["Default"] = cmp.Or(columns["Default"], "`"+value+"`")
	}
	if len(text) == 0 || columns["Default"] == "" {
		t.Errorf("%s needs its own comment, and in a template a line `Default: ….`", name)
	}
	live := "no"
	if slices.ContainsFunc(liveKeys(), func(key string) bool { return strings.HasPrefix(name+".", key+".") }) {
		live = "yes"
	}
	return docstest.Row("`"+referenceNames.Replace(name)+"`", typeInWords(settingType(name), value), columns["Values"], columns["Default"], live,
		withCode(strings.Join(text, " ")))
}

// reference returns a table for each section of the example. A setting that the example repeats is listed once.
func reference(t *testing.T, example string) string {
	t.Helper()
	var out, rows, section string
	var comment []string
	flush := func() {
		out, rows = out+docstest.Table(rows, "name", "type", "values", "default", "live", "description"), ""
	}
	seen := map[string]bool{}
	_, example, _ = strings.Cut(example, "\n\n")
	for line := range strings.SplitSeq(example, "\n") {
		bare := strings.TrimLeft(line, "# ")
		header, setting := referenceHeader.FindStringSubmatch(bare), referenceSetting.FindStringSubmatch(bare)
		switch {
		case line == "":
			comment = nil
		case header != nil:
			if section = header[1] + "."; !seen[section] {
				flush()
				out += strings.TrimSpace("## `"+referenceNames.Replace(bare)+"`\n\n"+docstest.Prose(withCode(strings.Join(comment, " ")))) + "\n\n"
			}
			comment, seen[section] = nil, true
		case setting != nil && settingType(section+setting[1]) != nil:
			name := section + setting[1]
			if !seen[name] {
				rows += settingRow(t, name, setting[2], comment, bare != line)
			}
			comment, seen[name] = nil, true
		case bare == line:
			t.Errorf("%s%s is not a setting", section, line)
		case bare != "":
			comment = append(comment, bare)
		}
	}
	flush()
	return out
}

// Other tests check that the example has every setting, with its default.
func TestSettings_AsDocumented(t *testing.T) {
	t.Parallel()
	example, err := os.ReadFile(examplePath)
	if err != nil {
		t.Fatal(err)
	}
	docstest.Check(t, "../../docs/reference/settings.md", "settings", reference(t, string(example)))
}
