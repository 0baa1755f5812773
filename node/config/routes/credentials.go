package routes

import (
	"fmt"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/node/base/finding"
)

// This file has the two meanings of an empty list of credentials. Left out, the list always stands for the default places.

func (r *Entry) allAnonymous() bool {
	return !slices.ContainsFunc(r.Rules, func(rule Rule) bool { return !rule.Anonymous })
}

// readsNoCredential reports whether the route has `credentials = []` and only anonymous rules.
func (r *Entry) readsNoCredential() bool {
	return r.wroteNoCredentials && len(r.Credentials) == 0 && r.allAnonymous()
}

// withPlaces returns the route with the places in force in Credentials.
func (r Entry) withPlaces() Entry {
	if len(r.Credentials) == 0 && !r.readsNoCredential() {
		r.Credentials, r.wroteNoCredentials = route.DefaultPlaces(), false
	}
	return r
}

// WithPlaces returns a copy of the routes in which Credentials is empty only if the route reads no credential.
func WithPlaces(list []Entry) []Entry {
	list = slices.Clone(list)
	for i := range list {
		list[i] = list[i].withPlaces()
	}
	return list
}

// CredentialFindings names the routes that read credentials although they have `credentials = []`.
func CredentialFindings(list []Entry) (found []finding.Finding) {
	for i, r := range list {
		if !r.wroteNoCredentials || r.readsNoCredential() {
			continue
		}
		found = append(found, finding.New(Key(i)+".credentials", fmt.Sprintf("%s (%s) has credentials = [], but reads X-API-Key and Authorization "+
			"because a rule needs a credential, so your application's own tokens there get a 401", Key(i), r.Name),
			"list the places that your clients use, or remove the line"))
	}
	return found
}
