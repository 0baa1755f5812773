package routes

import (
	"reflect"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/node/base/tomlfile"
)

var entryFields = tomlfile.FieldNames(reflect.TypeFor[Entry]())

// ownFields are the settings that a route never takes from its parent.
var ownFields = []string{"name", "path", "exact", "parent", "bypasses"}

// Inherit gives each route with a parent the settings that it omits and that its parent has. They then count as written in origins.
// Call it before any default is filled in. It skips routes that it has seen before, and those whose parent is not valid.
func Inherit(list []Entry, origins *tomlfile.Origins) {
	if !slices.ContainsFunc(list, func(r Entry) bool { return r.Parent != "" && !r.resolved }) {
		return
	}
	for i := range list {
		list[i].fillName()
	}
	parents := route.FindParents(API(list), func(int, error) {}) // Checker reports them
	var resolve func(i int)
	resolve = func(i int) {
		if parents[i] >= 0 && !list[i].resolved {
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
	// A variable can set one key of a table such as cors, so the value counts too.
	has := func(i int, name string) bool {
		return !origins.Omitted(Key(i)+"."+name) || !list[i].field(name).IsZero()
	}
	written := func(i int, name string) bool {
		if name == "upstream" || name == "upstreams" { // one takes the place of the other
			return has(i, "upstream") || has(i, "upstreams")
		}
		return has(i, name)
	}
	taken := slices.DeleteFunc(slices.Clone(entryFields), func(name string) bool {
		return slices.Contains(ownFields, name) || !written(parent, name) || written(child, name)
	})
	r := &list[child]
	for _, name := range taken {
		r.field(name).Set(list[parent].field(name))
		origins.Inherit(Key(child)+"."+name, Key(parent)+"."+name)
	}
	r.Rules = slices.Clone(r.Rules) // Fill writes into them
	r.resolved = true
	r.inherited = route.Inherited{
		Rules:          slices.Contains(taken, "rules"),
		AnonymousLimit: slices.Contains(taken, "anonymous_limit") && r.AnonymousLimit.IsSet(),
		StripPrefix:    slices.Contains(taken, "strip_prefix") && r.StripPrefix,
	}
}

// field returns the setting with one of the entryFields.
func (r *Entry) field(name string) reflect.Value {
	v, _ := tomlfile.FieldNamed(reflect.ValueOf(r).Elem(), name)
	return v
}

func (r *Entry) fillName() { web.SetDefault(&r.Name, strings.Trim(r.Path, "/")) }

// inheritedNames returns the inherited settings that would mean something else if the route wrote the same value.
func (r *Entry) inheritedNames() (names []string) {
	if r.inherited.Rules {
		names = append(names, "rules")
	}
	if r.inherited.AnonymousLimit {
		names = append(names, "anonymous_limit")
	}
	if r.inherited.StripPrefix {
		names = append(names, "strip_prefix")
	}
	return names
}

// Tables returns the routes for a TOML encoder. They lack what would mean something else if it were written: some inherited settings,
// and the default of include_usage.
func Tables(list []Entry) []any {
	tables := make([]any, len(list))
	for i, r := range list {
		tables[i] = r
		if r.Parent == "" && !r.asksByPath() {
			continue
		}
		table := map[string]any{}
		for _, name := range entryFields {
			v := r.field(name)
			if v.Kind() != reflect.Pointer || !v.IsNil() { // the encoder would write nil as a zero value
				table[name] = v.Interface()
			}
		}
		if r.asksByPath() {
			delete(table, "include_usage")
		}
		for _, name := range r.inheritedNames() {
			delete(table, name)
		}
		tables[i] = table
	}
	return tables
}

// links checks the names of other routes in parent and bypasses. It returns the indexes of the routes whose parent is not valid.
func (v *Checker) links() (orphans map[int]bool) {
	orphans = map[int]bool{}
	route.FindParents(API(v.Routes), func(i int, err error) {
		orphans[i] = true
		v.Fail(Key(i)+".parent", "%v", err)
	})
	var names []string
	for _, r := range v.Routes {
		names = append(names, r.apiName())
	}
	for i, r := range v.Routes {
		v.Words(Key(i)+".bypasses", r.Bypasses, names)
	}
	return orphans
}
