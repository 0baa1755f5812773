package routes

import (
	"fmt"
	"net/http"
	"slices"

	"sluice/node/base/finding"
)

// preflightFindings names the routes whose rules undo their forward_preflights = true.
func preflightFindings(list []Entry) (found []finding.Finding) {
	namesOptions := func(r Rule) bool { return slices.Contains(r.Methods, http.MethodOptions) }
	coversOptions := func(r Rule) bool { return namesOptions(r) || slices.Contains(r.Methods, "*") }
	for i, r := range list {
		if r.ForwardPreflights == nil || !*r.ForwardPreflights || !slices.ContainsFunc(r.Rules, namesOptions) {
			continue
		}
		if applied := r.Rules[slices.IndexFunc(r.Rules, coversOptions)]; !applied.Anonymous {
			found = append(found, finding.New(Key(i)+".forward_preflights",
				fmt.Sprintf("routes[%d] (%s) has forward_preflights = true, but a rule names OPTIONS, so preflights still need a credential", i, r.Path),
				"remove OPTIONS from its rules"))
		}
	}
	return found
}
