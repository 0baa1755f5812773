package routes

import (
	"reflect"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/node/tomlfile"
)

// ownFields are the settings that a route never takes from its parent.
var ownFields = []string{"name", "path", "exact", "parent", "bypasses"}

// Inherit gives each route with a parent the settings that it omits. In origins, they then count as written if the parent has written them.
// Call it before [Entry.Fill]. It skips routes that it has seen before, and those whose parent is not valid.
func Inherit(list []Entry, origins *tomlfile.Origins) {
	if !slices.ContainsFunc(list, func(r Entry) bool { return r.Parent != "" && r.inherited == nil }) {
		return
	}
	for i := range list {
		list[i].fillName()
	}
	parents := route.FindParents(API(list), func(int, error) {}) // Checker reports them
	var resolve func(i int)
	resolve = func(i int) {
		if parents[i] >= 0 && list[i].inherited == nil {
			resolve(parents[i])
			inherit(list, origins, i, parents[i])
		}
	}
	for i := range list {
		resolve(i)
	}
}

// inherit copies the omitted settings of the route child from the route parent.
func inherit(list []Entry, origins *tomlfile.Origins, child, parent int) {
	field := func(i int, name string) reflect.Value {
		v, _ := tomlfile.FieldNamed(reflect.ValueOf(&list[i]).Elem(), name)
		return v
	}
	// A variable can set one key of a table such as cors, so the value counts too.
	has := func(i int, name string) bool { return !origins.Omitted(Key(i)+"."+name) || !field(i, name).IsZero() }
	written := func(i int, name string) bool {
		if name == "upstream" || name == "upstreams" { // one takes the place of the other
			return has(i, "upstream") || has(i, "upstreams")
		}
		return has(i, name)
	}
	r := &list[child]
	r.inherited = slices.DeleteFunc(slices.Clone(entryFields), func(name string) bool {
		return slices.Contains(ownFields, name) || written(child, name)
	})
	for _, name := range r.inherited {
		field(child, name).Set(field(parent, name))
		origins.Inherit(Key(child)+"."+name, Key(parent)+"."+name)
	}
	r.Rules = slices.Clone(r.Rules) // Fill writes into them
}

var entryFields = tomlfile.FieldNames(reflect.TypeFor[Entry]())

func (r *Entry) fillName() { fill(&r.Name, strings.Trim(r.Path, "/")) }

// meaningfulFields are the settings that mean something else if they are inherited; see [route.Inherited].
func (r *Entry) meaningfulFields() route.Inherited {
	return route.Inherited{
		Rules:          slices.Contains(r.inherited, "rules"),
		AnonymousLimit: slices.Contains(r.inherited, "anonymous_limit") && r.AnonymousLimit.IsSet(),
		StripPrefix:    slices.Contains(r.inherited, "strip_prefix") && r.StripPrefix,
	}
}

// inheritedValues lists the result of meaningfulFields, so that writing an inherited value shows as a change. prefix begins the keys.
func (r *Entry) inheritedValues(prefix string) (values []tomlfile.Value) {
	add := func(inherited bool, name string) {
		if inherited {
			values = append(values, tomlfile.Value{Key: prefix + name + " (from the parent)", Text: "true"})
		}
	}
	from := r.meaningfulFields()
	add(from.Rules, "rules")
	add(from.AnonymousLimit, "anonymous_limit")
	add(from.StripPrefix, "strip_prefix")
	return values
}

// WithoutInherited returns the routes as tables for an encoder. A child lacks its inherited settings, so that it means the same if it
// is read again.
func WithoutInherited(list []Entry) []any {
	tables := make([]any, len(list))
	for i, r := range list {
		tables[i] = r
		if r.Parent == "" {
			continue
		}
		table := map[string]any{}
		for _, name := range entryFields {
			field, _ := tomlfile.FieldNamed(reflect.ValueOf(r), name)
			table[name] = field.Interface()
		}
		for _, name := range r.inherited {
			delete(table, name)
		}
		tables[i] = table
	}
	return tables
}

// links checks the names of other routes in parent and bypasses. It returns the indexes of the routes whose parent is not valid.
func (v *Checker) links() (orphans map[int]bool) {
	orphans = map[int]bool{}
	list := API(v.Routes)
	route.FindParents(list, func(i int, err error) {
		orphans[i] = true
		v.Fail(Key(i)+".parent", "%v", err)
	})
	var names []string
	for _, r := range v.Routes {
		names = append(names, r.apiName())
	}
	for i, r := range v.Routes {
		if len(r.Bypasses) > 0 {
			v.Words(Key(i)+".bypasses", r.Bypasses, names)
		}
	}
	return orphans
}
