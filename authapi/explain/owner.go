package explain

import (
	"context"

	"sluice/authapi/organization"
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
	set := s.Settings.Live()
	filter, wrong := organization.ReadKeyFilter(set, func(name string) string { return map[string]string{"owner": owner}[name] })
	if wrong != nil { // no owner can have this name
		return nil, nil
	}
	for after := ""; ; {
		keys, err := filter.Candidates(s.State, by.organization, after, 1)
		if len(keys) == 0 {
			return nil, err
		}
		if after = keys[0].ID; keys[0].Owner == owner {
			return s.owner(by.organization, owner)
		}
	}
}

func (s *Service) owner(organizationID, owner string) (*target, error) {
	org, err := s.State.Organization(organizationID)
	if org == nil {
		return nil, err
	}
	subject, err := s.Settings.Live().ExplainOwner(s.Limits, policy.Subject{Kind: kindOwner, ID: owner, OrganizationID: org.ID}, org, owner)
	return &target{Subject: subject, filter: refusal.Filter{Organization: org.ID, Owner: owner}, counters: true}, err
}

// searchOwner finds an owner by its newest refusal, which outlasts its keys. For an operator who has named no organization, it
// also looks through the oldest organizations.
func (s *Service) searchOwner(ctx context.Context, by asker, owner string) (t *target, err error) {
	f := by.filter()
	f.Owner = owner
	if found, _ := s.Nodes.Refusals(ctx, f); len(found) > 0 {
		return s.owner(found[0].OrganizationID, owner)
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
