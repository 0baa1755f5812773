package explain

import (
	"context"
	"errors"

	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/refusal"
	"sluice/raftfsm/state"
)

// maxSearched bounds the organizations in which an owner is looked for. Owners have an index only within an organization.
const maxSearched = 500

// byOwner finds an owner of keys in the asker's organization.
func (s *Service) byOwner(by asker, owner string) (*target, error) {
	if by.organization == "" || by.onlyOwn {
		return nil, nil
	}
	return ownerTarget(s.Subjects.Subject(kindOwner + ":" + by.organization + ":" + owner))
}

// ownerTarget turns the result of a look-up into a target. It returns nil if there is no such owner.
func ownerTarget(owner policy.Subject, err error) (*target, error) {
	if errors.Is(err, operator.ErrNoSubject) || errors.Is(err, operator.ErrSubject) {
		return nil, nil
	}
	return &target{Subject: owner, filter: refusal.Filter{Organization: owner.OrganizationID, Owner: owner.ID}, counters: true}, err
}

// searchOwner finds an owner by its newest refusal, which outlasts its keys. For an operator who has named no organization, it
// also looks through the oldest organizations.
func (s *Service) searchOwner(ctx context.Context, by asker, owner string) (t *target, err error) {
	f := by.filter()
	f.Owner = owner
	if found, _ := s.Nodes.Refusals(ctx, f); len(found) > 0 {
		return ownerTarget(operator.OwnerSubject(s.Subjects, found[0].OrganizationID, owner))
	}
	var all []state.Organization
	if by.organization == "" {
		all, err = s.State.Organizations("", maxSearched)
	}
	for i := 0; i < len(all) && t == nil && err == nil; i++ {
		t, err = s.byOwner(asker{organization: all[i].ID}, owner)
	}
	return t, err
}
