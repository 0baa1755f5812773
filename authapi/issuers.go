package authapi

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web/identity"
)

// checkIssuers returns all mistakes in the settings of other issuers, and in what rules require of them.
func checkIssuers(list []issuer.Settings, routes []route.Route) (err error) {
	policy.CheckRequire(routes, list, func(i, rule int, wrong error) {
		wrong = fmt.Errorf("rules[%d].require: %w", rule, wrong)
		err = errors.Join(err, &route.RouteError{Index: i, Name: cmp.Or(routes[i].Name, fmt.Sprint(i+1)), Err: wrong})
	})
	if len(list) == 0 {
		return cmp.Or(err, checkOwnScopes(routes))
	}
	for _, m := range issuer.Check(list) {
		err = errors.Join(err, m)
	}
	for i := range list {
		for name := range list[i].Headers {
			if problem := identity.NameProblem(name); problem != "" {
				err = errors.Join(err, fmt.Errorf("issuer %d: header %q: %s", i, name, problem))
			}
		}
	}
	return err
}

// checkOwnScopes refuses rules with scopes in a form that only other issuers use.
func checkOwnScopes(routes []route.Route) error {
	for i, r := range routes {
		for _, rule := range r.Rules {
			for _, scope := range rule.Scopes {
				if scope != "*" && strings.IndexByte(scope, ':') <= 0 {
					return &route.RouteError{Index: i, Name: cmp.Or(r.Name, fmt.Sprint(i+1)), Err: fmt.Errorf("scope %q is not <resource>:<action>", scope)}
				}
			}
		}
	}
	return nil
}
