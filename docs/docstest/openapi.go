package docstest

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Object is a JSON object: an OpenAPI document, or a part of one.
type Object map[string]any

// AsObject returns v if it is an object, and otherwise nil.
func AsObject(v any) Object {
	if o, ok := v.(Object); ok {
		return o
	}
	o, _ := v.(map[string]any)
	return o
}

// At returns the object below these names, or nil.
func (o Object) At(names ...string) Object {
	for _, name := range names {
		o = AsObject(o[name])
	}
	return o
}

// Text returns the named string, or "".
func (o Object) Text(name string) string {
	text, _ := o[name].(string)
	return text
}

// List returns the named array, or nil.
func (o Object) List(name string) []any {
	list, _ := o[name].([]any)
	return list
}

// Names returns the names of the members, sorted.
func (o Object) Names() []string { return slices.Sorted(maps.Keys(o)) }

// Resolve returns a part of the document o, with its $ref replaced by the members that it refers to.
func (o Object) Resolve(part Object) Object {
	if part["$ref"] == nil {
		return part
	}
	whole := Object{}
	maps.Copy(whole, o.Resolve(o.At(strings.Split(part.Text("$ref"), "/")[1:]...)))
	maps.Copy(whole, part)
	delete(whole, "$ref")
	return whole
}

func (o Object) merge(part Object) {
	for name, value := range part {
		if inner := o.At(name); inner != nil {
			inner.merge(AsObject(value))
		} else {
			o[name] = value
		}
	}
}

// ReadJSON merges the objects in the files that match the pattern. Numbers are of type json.Number.
func ReadJSON(t testing.TB, pattern string) Object {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	if len(paths) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	whole := Object{}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		decoder := json.NewDecoder(strings.NewReader(string(text)))
		decoder.UseNumber()
		var part Object
		if err := decoder.Decode(&part); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		whole.merge(part)
	}
	return whole
}

// JSON returns v as indented JSON, with a line break at the end.
func JSON(t testing.TB, v any) string {
	t.Helper()
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(v); err != nil {
		t.Fatal(err)
	}
	return text.String()
}
