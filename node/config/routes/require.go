package routes

import (
	"slices"
)

// RequireTables returns a copy of the tables of Require. It is nil only if the rule has no such setting.
func (r Rule) RequireTables() []map[string][]string {
	if r.Require == nil {
		return nil
	}
	tables := make([]map[string][]string, len(*r.Require))
	for i, table := range *r.Require {
		tables[i] = map[string][]string{}
		for name, values := range table {
			tables[i][name] = slices.Clone(values)
		}
	}
	return tables
}

// NamesMethod reports whether one of the route's rules has this very word among its methods.
func (r *Entry) NamesMethod(method string) bool {
	return slices.ContainsFunc(r.Rules, func(rule Rule) bool { return slices.Contains(rule.Methods, method) })
}
