package routes

import (
	"fmt"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/node/internal/finding"
	"sluice/node/tomlfile"
)

// This file has the two meanings of an empty list of credentials. Left out, the list always stands for the default places.

// wroteEmptyCredentials reports whether the route at key has `credentials = []`.
func (r *Entry) wroteEmptyCredentials(key string, origins *tomlfile.Origins) bool {
	return len(r.Credentials) == 0 && origins != nil && !origins.Omitted(key+".credentials")
}

func (r *Entry) allAnonymous() bool {
	return !slices.ContainsFunc(r.Rules, func(rule Rule) bool { return !rule.Anonymous })
}

// HonorEmptyCredentials makes a written `credentials = []` mean no place, if all rules of its route are anonymous. Call it before
// [Entry.Fill], which decides what counts as written.
func HonorEmptyCredentials(list []Entry) {
	for i := range list {
		list[i].emptyMeansNone = true
	}
}

func (r *Entry) readsNoCredential() bool {
	return r.emptyMeansNone && len(r.Credentials) == 0 && r.allAnonymous()
}

// withPlaces returns the route with the places in force in Credentials.
func (r Entry) withPlaces() Entry {
	if len(r.Credentials) == 0 && !r.readsNoCredential() {
		r.Credentials = route.DefaultPlaces()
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
func CredentialFindings(list []Entry, origins *tomlfile.Origins) (found []finding.Finding) {
	for i, r := range list {
		if !r.wroteEmptyCredentials(Key(i), origins) || r.readsNoCredential() {
			continue
		}
		reason, cure := "because a rule needs a credential", "list the places that your clients use, or remove the line"
		if r.allAnonymous() {
			reason, cure = "because the node has no edition", "to read no credential, set edition = 2027 (docs/operate/edition.md); otherwise remove the line"
		}
		found = append(found, finding.New(Key(i)+".credentials", fmt.Sprintf("%s (%s) has credentials = [], but reads X-API-Key and Authorization %s, "+
			"so your application's own tokens there get a 401", Key(i), r.Name, reason), cure))
	}
	return found
}
