package tomlfile

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Value is one setting, as a file would say it.
type Value struct{ Key, Text string }

// Listing lists the settings of a struct by their toml tags. A caller names only the settings that need a certain place or a
// condition. [Listing.Values] adds all others, so a new setting cannot be forgotten. Lists of tables are left to the caller.
type Listing struct {
	prefix string
	fields map[string]reflect.Value // by names such as "cors.origins"
	rest   []string                 // neither listed nor left out so far, in the order of the fields
	values []Value
}

// NewListing begins the listing of the struct table. Each key begins with prefix.
func NewListing(prefix string, table any) *Listing {
	l := &Listing{prefix: prefix, fields: map[string]reflect.Value{}}
	l.walk("", reflect.ValueOf(table))
	return l
}

func (l *Listing) walk(prefix string, table reflect.Value) {
	for _, name := range FieldNames(table.Type()) {
		field, _ := FieldNamed(table, name)
		switch {
		case field.Kind() == reflect.Struct:
			l.walk(prefix+name+".", field)
		case field.Kind() != reflect.Slice || field.Type().Elem().Kind() != reflect.Struct:
			l.rest = append(l.rest, prefix+name)
			l.fields[prefix+name] = field
		}
	}
}

// Always lists these settings, even if they are zero. A map other than [Lists] gives one value for each entry.
func (l *Listing) Always(names ...string) {
	for _, name := range names {
		key, field := l.prefix+name, l.fields[name]
		if field.Kind() != reflect.Map || field.Type() == listsType {
			l.values = append(l.values, Value{key, valueText(field)})
			continue
		}
		for _, entry := range sortedKeys(field) {
			l.values = append(l.values, Value{key + "." + entry.String(), valueText(field.MapIndex(entry))})
		}
	}
	l.Skip(names...)
}

// Skip takes these settings out of the rest.
func (l *Listing) Skip(names ...string) {
	l.rest = slices.DeleteFunc(l.rest, func(name string) bool { return slices.Contains(names, name) })
}

// If lists these settings if they apply, and otherwise skips them. It skips empty lists too.
func (l *Listing) If(apply bool, names ...string) {
	for _, name := range names {
		if field := l.fields[name]; apply && (field.Kind() != reflect.Slice || field.Len() > 0) {
			l.Always(name)
		}
	}
	l.Skip(names...)
}

// IfSet lists those of these settings that are neither zero nor empty.
func (l *Listing) IfSet(names ...string) {
	for _, name := range names {
		l.If(!l.fields[name].IsZero(), name)
	}
}

// Rest returns the settings that no call has named so far.
func (l *Listing) Rest() []string { return slices.Clone(l.rest) }

// Values returns what has been listed, followed by the other settings that are set.
func (l *Listing) Values() []Value {
	l.IfSet(l.Rest()...)
	return l.values
}

// Text returns a string, number, boolean or duration, or a list of them, as TOML.
func Text(value any) string { return valueText(reflect.ValueOf(value)) }

func valueText(v reflect.Value) string {
	switch {
	case v.Kind() == reflect.Pointer && v.IsNil(), v.Type() == listsType && v.IsNil():
		return ""
	case v.Type() == listsType && v.Len() == 1 && v.MapKeys()[0].String() == anyKey:
		return valueText(v.MapIndex(reflect.ValueOf(anyKey)))
	case v.Kind() == reflect.Pointer:
		return valueText(v.Elem())
	case v.Kind() == reflect.Slice:
		texts := make([]string, v.Len())
		for i := range texts {
			texts[i] = valueText(v.Index(i))
		}
		return "[" + strings.Join(texts, ", ") + "]"
	case v.Kind() == reflect.Map:
		var pairs []string
		for _, name := range sortedKeys(v) {
			pairs = append(pairs, valueText(name)+" = "+valueText(v.MapIndex(name)))
		}
		return inlineTable(pairs)
	case v.Kind() == reflect.Struct: // a table that may be missing as a whole; its nil fields are not set
		var pairs []string
		for name, field := range parts("", v) {
			if text := valueText(field); text != "" {
				pairs = append(pairs, name+" = "+text)
			}
		}
		return inlineTable(pairs)
	case v.Kind() == reflect.String || v.Type() == reflect.TypeFor[Duration]():
		return fmt.Sprintf("%q", v.Interface())
	}
	return fmt.Sprint(v.Interface())
}

func sortedKeys(table reflect.Value) []reflect.Value {
	keys := table.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
	return keys
}
