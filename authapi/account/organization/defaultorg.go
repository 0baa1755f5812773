package organization

import (
	"slices"
	"strings"

	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// unstoredDefault returns the default organization as it is before its first change, without a time of creation.
// Only that change stores it, because a restore needs --force once the cluster has any organization.
func unstoredDefault() state.Organization {
	return state.Organization{ID: state.DefaultOrgID, Name: state.DefaultOrgName, Seller: true}
}

// Read is [replica.State.Organization] for an id that an operator may have given. It always finds the default organization.
func Read(from replica.State, id string) (*state.Organization, error) {
	org, err := from.Organization(id)
	if org == nil && err == nil && id == state.DefaultOrgID {
		return new(unstoredDefault()), nil
	}
	return org, err
}

// ReadPage is [replica.State.Organizations] for a list that always has the default organization.
func ReadPage(from replica.State, after string, limit int) ([]state.Organization, error) {
	page, err := from.Organizations(after, limit)
	if err != nil || after >= state.DefaultOrgID {
		return page, err
	}
	at, stored := slices.BinarySearchFunc(page, state.DefaultOrgID, func(o state.Organization, id string) int { return strings.Compare(o.ID, id) })
	if !stored {
		page = slices.Insert(page, at, unstoredDefault())
	}
	return page[:min(len(page), limit)], nil
}
