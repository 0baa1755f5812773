package explain

import (
	"context"
	"slices"
	"strings"

	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
)

// This file finds the users and organizations of other issuers. Two issuers can use the same id, so each has its own target.

// issuerSeparator is between an issuer and an id in a text that names only that issuer's subject. An issuer's URL has no fragment.
const issuerSeparator = "#"

// foreignTargets returns the subjects of other issuers that q names, the most recently refused first, and the nodes that did not reply.
func (s *Service) foreignTargets(ctx context.Context, by asker, q Question) (found []*target, missing []string) {
	filters := []refusal.Filter{{User: q.Subject}, {ForeignOrganization: q.Subject}}
	if issuer, id, _ := strings.Cut(q.Subject, issuerSeparator); issuer != "" && id != "" {
		filters = append(filters, refusal.Filter{Issuer: issuer, User: id}, refusal.Filter{Issuer: issuer, ForeignOrganization: id})
	}
	for _, f := range filters {
		kind, id := replica.KindUser, f.User
		if f.ForeignOrganization != "" {
			kind, id = replica.KindOrganization, f.ForeignOrganization
		}
		if q.Kind != "" && q.Kind != kind {
			continue
		}
		var refusals []refusal.Refusal
		refusals, missing = s.refusals(ctx, by, f)
		if len(refusals) > 0 {
			return splitByIssuer(kind, id, refusals, missing), missing
		}
	}
	return nil, missing
}

// splitByIssuer returns a target for each issuer in the refusals of an id.
func splitByIssuer(kind, id string, refusals []refusal.Refusal, missing []string) (found []*target) {
	for _, r := range refusals {
		i := slices.IndexFunc(found, func(t *target) bool { return t.issuer == r.Issuer })
		if i < 0 {
			i, found = len(found), append(found, foreign(kind, id, r.Issuer))
		}
		found[i].refusals, found[i].missing = append(found[i].refusals, r), missing
	}
	return found
}

// foreign returns a user or organization of another issuer. Only its refusals name its buckets, because its plan is in its tokens.
func foreign(kind, id, issuer string) *target {
	note := "this " + kind + " belongs to another issuer"
	if issuer != "" {
		note += ": " + issuer
	}
	return &target{Subject: policy.Subject{Kind: kind, ID: id, Note: note}, counters: true, foreign: true, issuer: issuer}
}
