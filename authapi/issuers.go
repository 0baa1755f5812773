package authapi

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"sluice/authapi/issuer"
	"sluice/authapi/policy"
)

// checkIssuers returns all mistakes in the settings of other issuers, and in what rules require of them.
func checkIssuers(list []Issuer, routes []Route) (err error) {
	policy.CheckRequire(routes, list, func(i, rule int, wrong error) {
		wrong = fmt.Errorf("rules[%d].require: %w", rule, wrong)
		err = errors.Join(err, &RouteError{Index: i, Name: cmp.Or(routes[i].Name, fmt.Sprint(i+1)), Err: wrong})
	})
	if len(list) == 0 {
		return cmp.Or(err, checkOwnScopes(routes))
	}
	for _, m := range issuer.Check(list) {
		err = errors.Join(err, m)
	}
	for i := range list {
		for name := range list[i].Headers {
			if problem := IdentityHeaderProblem(name); problem != "" {
				err = errors.Join(err, fmt.Errorf("issuer %d: header %q: %s", i, name, problem))
			}
		}
	}
	return err
}

// checkOwnScopes refuses rules with scopes in a form that only other issuers use.
func checkOwnScopes(routes []Route) error {
	for i, route := range routes {
		for _, rule := range route.Rules {
			for _, scope := range rule.Scopes {
				if scope != "*" && strings.IndexByte(scope, ':') <= 0 {
					return &RouteError{Index: i, Name: cmp.Or(route.Name, fmt.Sprint(i+1)), Err: fmt.Errorf("scope %q is not <resource>:<action>", scope)}
				}
			}
		}
	}
	return nil
}

// CheckCredential calls [edge.Edge.CheckCredential].
func (s *Server) CheckCredential(text string) (CredentialReport, error) {
	return s.edge.CheckCredential(text)
}

// Issuers calls [issuer.Registry.Counts].
func (s *Server) Issuers() []IssuerCount { return s.credentials.Issuers().Counts() }

// IssuerKeys returns the calls by which a node shares issuers' keys with its peers. With Config.IssuerPeers, call its Start.
func (s *Server) IssuerKeys() issuer.Exchange { return s.credentials.Issuers().Exchange() }
