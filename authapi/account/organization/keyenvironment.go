package organization

import (
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// checkEnvironment refuses a new key with which the caller would spend another's credits, or avoid spending its own.
func (s *Service) checkEnvironment(c *edge.Call, key *state.APIKey) error {
	if c.Principal.Owner != "" && key.Env() != c.Principal.Environment {
		return errBeyond("a key with an owner can create only keys of its own environment")
	}
	return s.mayChooseOwner(c, key.Owner)
}

// mayChooseOwner returns a 403 if the caller is a test key, and would obtain a key of another owner who pays. By default, the
// requests of test keys spend their owner's real quotas and credits.
func (s *Service) mayChooseOwner(c *edge.Call, owner string) error {
	if !c.Principal.IsTest() || owner == "" || owner == c.Principal.Owner {
		return nil
	}
	pays, err := s.pays(c, owner)
	if pays {
		return errBeyond("this owner has a plan or a live balance, so a test key cannot create, rotate or assign its keys; use a live key")
	}
	return err
}

// pays reports whether an owner in the caller's organization has a plan or a live balance.
func (s *Service) pays(c *edge.Call, owner string) (bool, error) {
	org := c.Principal.OrganizationID
	record, err := replica.OwnerOf(s.cfg.State, org, owner)
	if err != nil || record != nil && record.Plan != "" {
		return err == nil, err
	}
	for _, p := range c.Settings.BalancePolicies() {
		name := quota.BalanceName{Organization: org, Policy: p.Stored, By: quota.ByOwner, Subject: owner}
		r, err := quota.Read[quota.Record](s.cfg.State, quota.RecordKey(name.ID()))
		if err != nil || r.Balance != nil && c.Settings.IsLive(name) {
			return err == nil, err
		}
	}
	return false, nil
}
