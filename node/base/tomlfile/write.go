package tomlfile

import (
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Writer writes chosen settings of a struct as TOML. An ordinary encoder would write every default too.
type Writer struct {
	Root any             // the struct
	Keys map[string]bool // the settings to write, by the keys of [Leaves]
	// Origins knows the inherited settings, which are never written. It may be nil.
	Origins *Origins
}

// Leaves returns the value of each setting in a section of the struct root as TOML, by keys such as "routes[0].rules[1].cost".
func Leaves(root any, section string) map[string]string {
	texts := map[string]string{}
	for key, v := range leaves(section, fieldAt(root, section)) {
		texts[key] = valueText(v)
	}
	return texts
}

// leaves returns the settings in v, which has this key, in the order of their fields.
func leaves(key string, v reflect.Value) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		if isLeaf(v) {
			yield(key, v)
			return
		}
		for key, part := range parts(key, v) {
			for key, leaf := range leaves(key, part) {
				if !yield(key, leaf) {
					return
				}
			}
		}
	}
}

func fieldAt(root any, key string) reflect.Value {
	v := reflect.ValueOf(root)
	for _, name := range splitKey(key) {
		v, _ = FieldNamed(v, name)
	}
	return v
}

// isLeaf reports whether v is neither a struct nor a list or map of structs.
func isLeaf(v reflect.Value) bool {
	t := v.Type()
	if t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	return t.Kind() != reflect.Struct
}

// parts returns the fields of a struct, or the entries of a list or a map, with their keys.
func parts(key string, v reflect.Value) iter.Seq2[string, reflect.Value] {
	var keys []string
	var values []reflect.Value
	switch v.Kind() {
	case reflect.Struct:
		for _, name := range FieldNames(v.Type()) {
			field, _ := FieldNamed(v, name)
			keys, values = append(keys, Join(key, name)), append(values, field)
		}
	case reflect.Map:
		for _, name := range sortedKeys(v) {
			keys, values = append(keys, Join(key, name.String())), append(values, v.MapIndex(name))
		}
	default:
		for i := range v.Len() {
			keys, values = append(keys, fmt.Sprintf("%s[%d]", key, i)), append(values, v.Index(i))
		}
	}
	return func(yield func(string, reflect.Value) bool) {
		for i := range keys {
			if !yield(keys[i], values[i]) {
				return
			}
		}
	}
}

// cutName splits a key into its table and its last name.
func cutName(key string) (table, name string) {
	i := strings.LastIndexByte(key, '.')
	return key[:max(i, 0)], key[i+1:]
}

// Document returns a document that sets these sections, even the empty ones. An empty line comes before each table.
func (w Writer) Document(sections []string) string {
	var tables strings.Builder
	loose := map[string][]string{} // the sections that are one line, by their table
	for _, section := range sections {
		v := fieldAt(w.Root, section)
		switch {
		case v.Kind() == reflect.Struct:
			tables.WriteString(tableText(section, w.pairs(section, v)))
		case isLeaf(v) || v.Len() == 0:
			table, name := cutName(section)
			loose[table] = append(loose[table], name+" = "+valueText(v))
		default:
			for key, entry := range parts(section, v) {
				header := key
				if v.Kind() == reflect.Slice {
					header = "[" + section + "]"
				}
				tables.WriteString(tableText(header, w.pairs(key, entry)))
			}
		}
	}
	var text strings.Builder
	for _, table := range slices.Sorted(maps.Keys(loose)) {
		text.WriteString(tableText(table, loose[table]))
	}
	return text.String() + tables.String()
}

func tableText(header string, pairs []string) string {
	if header != "" {
		pairs = slices.Insert(pairs, 0, "\n["+header+"]")
	}
	return strings.Join(pairs, "\n") + "\n"
}

// pairs returns "name = value" for each chosen setting of a table. Inner tables are written inline.
func (w Writer) pairs(table string, v reflect.Value) (pairs []string) {
	for key, field := range parts(table, v) {
		if text := w.inline(key, field); text != "" {
			_, name := cutName(key)
			pairs = append(pairs, name+" = "+text)
		}
	}
	return pairs
}

// inline returns v as a value, or "" if there is nothing to write.
func (w Writer) inline(key string, v reflect.Value) string {
	switch {
	case w.Origins.Inherited(key):
	case isLeaf(v):
		if w.Keys[key] {
			return valueText(v)
		}
	case v.Kind() != reflect.Slice:
		if pairs := w.pairs(key, v); len(pairs) > 0 {
			return inlineTable(pairs)
		}
	case v.Len() > 0:
		var lines strings.Builder
		for key, entry := range parts(key, v) {
			lines.WriteString("  " + inlineTable(w.pairs(key, entry)) + ",\n")
		}
		return "[\n" + lines.String() + "]"
	}
	return ""
}

func inlineTable(pairs []string) string {
	if len(pairs) == 0 {
		return "{}"
	}
	return "{ " + strings.Join(pairs, ", ") + " }"
}
