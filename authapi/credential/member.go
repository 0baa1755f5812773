package credential

import (
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// sessionPayer returns the limits of a user's token. It refuses a token for an organization that the user has left.
func (s *Store) sessionPayer(set *policy.Settings, cl *Claims, auth *state.TokenAuth) (policy.Payer, error) {
	switch {
	case !auth.Chosen:
		payer, err := set.UserPayer(s.state, cl.UserID, auth.OrganizationID)
		return payer.WithCustomer(s.limits, cl.UserID), err
	case auth.Role == "" && auth.Session.OrganizationID != auth.OrganizationID:
		return policy.Payer{}, ErrUnknown // this node may be behind both the membership and the refresh that chose it
	case auth.Role == "":
		return policy.Payer{}, Invalid("the user is no longer a member of the token's organization").
			Concerning(auth.OrganizationID, replica.KindSession, cl.SessionID, replica.WhyRevoked)
	}
	org, err := s.state.Organization(auth.OrganizationID)
	if err != nil {
		return policy.Payer{}, err
	}
	if org == nil {
		return policy.Payer{}, ErrUnknown
	}
	return set.MemberPayer(cl.UserID, org).WithCustomer(s.limits, org.Tenant()), nil
}
