package web

import (
	"slices"

	"github.com/valyala/fasthttp"
)

// maxQueryErrors bounds the mistakes that one answer lists.
const maxQueryErrors = 20

// idFilters are filters of lists that must not be empty.
var idFilters = []string{"organization_id", "created_by", "actor", "subject", "about", "owner", "prefix", "metadata", "enabled"}

// CheckQuery refuses query parameters that are not allowed, those that are there twice, and ids that are empty. A filter with
// a typing error, or with a variable that a script did not set, would otherwise select everything.
func CheckQuery(args *fasthttp.Args, allowed []string) error {
	var wrong []FieldError
	seen := map[string]int{}
	for key, value := range args.All() {
		name := string(key)
		if name == "" && len(value) == 0 {
			continue // "?a=b&"
		}
		seen[name]++
		switch known := slices.Contains(allowed, name); {
		case !known && seen[name] == 1:
			wrong = append(wrong, FieldError{Field: name, Detail: "is not known"})
		case known && seen[name] == 2 && name == "redirect_uri":
			return InvalidRedirectURI()
		case known && seen[name] == 2:
			wrong = append(wrong, FieldError{Field: name, Detail: "is given twice"})
		case known && seen[name] == 1 && len(value) == 0 && slices.Contains(idFilters, name):
			wrong = append(wrong, FieldError{Field: name, Detail: "is empty: leave the parameter out to select all"})
		}
		if len(wrong) == maxQueryErrors {
			break
		}
	}
	return InvalidFields(wrong)
}
