package routes

import (
	"fmt"
	"net/http"
	"slices"

	"sluice/node/base/finding"
)

// headFindings names the rules for HEAD that follow a rule for GET, which covers HEAD too.
func headFindings(list []Entry) (found []finding.Finding) {
	for i, r := range list {
		naming := func(method string) int {
			return slices.IndexFunc(r.Rules, func(rule Rule) bool { return slices.Contains(rule.Methods, method) })
		}
		get, head := naming(http.MethodGet), naming(http.MethodHead)
		if get >= 0 && get < head && !r.inherited.Rules {
			key := fmt.Sprintf("%s.rules[%d]", Key(i), head)
			found = append(found, finding.New(key,
				fmt.Sprintf("%s (%s) names HEAD after a rule for GET, which covers HEAD too, so such a request must meet both rules", key, r.apiName()),
				"put the rule for HEAD first"))
		}
	}
	return found
}
