package docstest

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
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

// ReadJSON returns the object in the file at path. Numbers are of type json.Number.
func ReadJSON(t testing.TB, path string) Object {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	o, err := parseJSON(text)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return o
}

// ParseJSON is like [ReadJSON], but takes the text itself.
func ParseJSON(t testing.TB, text []byte) Object {
	t.Helper()
	o, err := parseJSON(text)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func parseJSON(text []byte) (o Object, err error) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&o)
	return o, err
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
