package adminapi

import (
	"cmp"
	"encoding"
	"encoding/json"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/docs/docstest"
)

type object = docstest.Object

// schemas derives JSON schemas from Go types.
type schemas struct {
	t      *testing.T
	public object // the document of the public API
	texts  object // reference/fields.json
	named  object // the schemas that others refer to

	foreign []string // the names of those whose Go types are in other packages
}

// jsonFields returns the fields that a struct declares itself by their names in JSON, and the structs that it embeds.
func jsonFields(typ reflect.Type) (fields map[string]reflect.Type, embedded []reflect.Type) {
	fields = map[string]reflect.Type{}
	for f := range typ.Fields() {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name == "" && f.Anonymous {
			embedded = append(embedded, indirect(f.Type))
		} else if name != "-" && f.IsExported() {
			fields[cmp.Or(name, f.Name)] = f.Type
		}
	}
	return fields, embedded
}

func indirect(typ reflect.Type) reflect.Type {
	if typ.Kind() == reflect.Pointer {
		return typ.Elem()
	}
	return typ
}

// typeName returns "package.Type" without type arguments. This package's name is left out.
func typeName(typ reflect.Type) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(typ.String(), "adminapi."), "[")
	if rest, internal := strings.CutPrefix(name, "transfer."); internal {
		return "operator." + rest // the name of its alias, from which a published schema has its name
	}
	return name
}

// body returns the schema of a request or an answer.
func (s *schemas) body(typ reflect.Type) object {
	switch typ = indirect(typ); typ.Kind() {
	case reflect.Interface:
		return object{"type": "string"}
	case reflect.Struct:
		return object{"type": "object", "properties": s.properties(typ)}
	default:
		return object{"type": "object"}
	}
}

func (s *schemas) properties(typ reflect.Type) object {
	all, texts := object{}, s.texts.At(typeName(typ))
	shared := s.public.Resolve(s.public.At(strings.Fields(texts.Text("$public"))...)).At("properties")
	if typ.Implements(reflect.TypeFor[json.Marshaler]()) {
		return docstest.AsObject(s.inline(shared))
	}
	fields, embedded := jsonFields(typ)
	for _, inner := range embedded {
		maps.Copy(all, s.properties(inner))
	}
	for name, field := range fields {
		schema := s.of(field)
		if len(schema) == 0 {
			maps.Copy(schema, docstest.AsObject(s.inline(shared.At(name))))
		}
		schema["description"] = cmp.Or(texts.Text(name), shared.At(name).Text("description"), s.texts.At("*").Text(name))
		if schema["description"] == "" {
			s.t.Errorf("reference/fields.json does not describe %s %s", typeName(typ), name)
		}
		all[name] = schema
	}
	for name := range texts {
		if name != "$public" && fields[name] == nil {
			s.t.Errorf("reference/fields.json describes %s of %s, which does not exist", name, typeName(typ))
		}
	}
	return all
}

// inline copies a part of the public document, with its references resolved.
func (s *schemas) inline(v any) any {
	if list, ok := v.([]any); ok {
		list = slices.Clone(list)
		for i := range list {
			list[i] = s.inline(list[i])
		}
		return list
	}
	if docstest.AsObject(v) == nil {
		return v
	}
	whole := object{}
	for name, value := range s.public.Resolve(docstest.AsObject(v)) {
		whole[name] = s.inline(value)
	}
	return whole
}

// of returns the schema of a field. It is empty if the type does not say what the field holds.
func (s *schemas) of(typ reflect.Type) object {
	switch kind := typ.Kind(); {
	case kind == reflect.Pointer:
		return object{"anyOf": []any{s.of(typ.Elem()), object{"type": "null"}}}
	case typ == reflect.TypeFor[json.RawMessage](), kind == reflect.Interface:
		return object{}
	case typ == reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case typ == reflect.TypeFor[Units](), kind == reflect.Float64:
		return object{"type": "number"}
	case typeName(typ) == "state.Metadata":
		return s.of(reflect.TypeFor[map[string]string]())
	case kind == reflect.String, typ.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return object{"type": "string"}
	case kind == reflect.Bool:
		return object{"type": "boolean"}
	case kind == reflect.Slice:
		return object{"type": "array", "items": s.of(typ.Elem())}
	case kind == reflect.Map:
		return object{"type": "object", "additionalProperties": s.of(typ.Elem())}
	case kind != reflect.Struct:
		return object{"type": "integer"}
	case typ.Name() == "":
		return s.body(typ)
	}
	name := camel(strings.Replace(typeName(typ), "replica.", "cluster.", 1)) // generated clients have these names
	if s.named[name] == nil {
		s.named[name] = object{} // ends a recursion
		s.named[name] = s.body(typ)
		if strings.Contains(typeName(typ), ".") {
			s.foreign = append(s.foreign, name)
		}
	}
	return object{"$ref": path.Join("#/components/schemas", name)}
}

// addTitles gives the schemas the names that the manual shows, which have no Go package in them. The served document must not get
// these titles, because some generators would rename their clients' types.
func (s *schemas) addTitles(titles object) {
	for _, name := range s.foreign {
		if titles.Text(name) == "" {
			s.t.Errorf("reference/objects.json has no name for %s", name)
		}
	}
	for _, name := range titles.Names() {
		if !slices.Contains(s.foreign, name) {
			s.t.Errorf("reference/objects.json names %s, which is not a schema from another package", name)
		}
	}
	taken := map[string]bool{}
	for _, name := range s.named.Names() {
		title := cmp.Or(titles.Text(name), name)
		if taken[title] {
			s.t.Errorf("two objects have the name %s", title)
		}
		s.named.At(name)["title"], taken[title] = title, true
	}
}

func camel(text string) (name string) {
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(" ./{}-", r) }) {
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	return name
}

// misfit returns the first place at which value has a field or a type that the schema lacks, or "".
func (s *schemas) misfit(place string, schema object, value any) string {
	if ref := schema.Text("$ref"); ref != "" {
		schema = s.named.At(path.Base(ref))
	}
	if choices := schema.List("anyOf"); choices != nil {
		var places []string
		for _, choice := range choices {
			places = append(places, s.misfit(place, docstest.AsObject(choice), value))
		}
		return slices.Min(places)
	}
	is := func(name any) bool {
		return schema["type"] == nil || schema.Text("type") == name || slices.Contains(schema.List("type"), name)
	}
	fits, inner := is("null"), ""
	switch v := value.(type) {
	case string:
		fits = is("string")
	case bool:
		fits = is("boolean")
	case json.Number:
		fits = is("number") || is("integer") && !strings.Contains(v.String(), ".")
	case []any:
		fits = is("array")
		for _, item := range v {
			inner = cmp.Or(inner, s.misfit(place+"[]", schema.At("items"), item))
		}
	case map[string]any:
		fits = is("object")
		for name, member := range v {
			if schema["properties"] != nil && schema.At("properties", name) == nil {
				return place + "." + name
			}
			inner = cmp.Or(inner, s.misfit(place+"."+name, schema.At("properties", name), member))
		}
	}
	if !fits {
		return place
	}
	return inner
}

func TestMisfit_FindsWrongExamples(t *testing.T) {
	t.Parallel()
	s := &schemas{t: t, texts: docstest.ReadJSON(t, "reference/fields.json"), named: object{}}
	schema := s.body(reflect.TypeFor[SettingsPlan]())
	for want, example := range map[string]map[string]any{
		"":                {"same": true, "changes": []any{map[string]any{"from": nil}}},
		".gone":           {"gone": true},
		".version":        {"version": json.Number("1.5")},
		".changes[].from": {"changes": []any{map[string]any{"from": true}}},
	} {
		if got := s.misfit("", schema, example); got != want {
			t.Errorf("%v: got %q, want %q", example, got, want)
		}
	}
}
