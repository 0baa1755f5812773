package operator

import (
	"cmp"
	"fmt"
	"slices"

	"sluice/raftfsm/state"
)

// Storage says how much an organization has stored, and how full its account is.
type Storage struct {
	Bytes           int64  `json:"bytes"`
	AccountID       string `json:"account_id"` // of a user, or of the organization if it counts for itself
	AccountBytes    int64  `json:"account_bytes"`
	MaxAccountBytes int64  `json:"max_account_bytes"`
}

// erasing reports whether the leader has yet to erase something that an operator has deleted.
func (s *Service) erasing() (bool, error) {
	return s.cfg.State.Erasing()
}

// FormatBytes returns a size as text for people.
func FormatBytes(bytes int64) string {
	switch {
	case bytes < 1<<10:
		return fmt.Sprintf("%d bytes", bytes)
	case bytes < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(bytes)/(1<<10))
	}
	return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20))
}

// storageOf returns nil for a seller, which takes no room.
func (s *Service) storageOf(org *state.Organization) (*Storage, error) {
	if org.Seller {
		return nil, nil
	}
	own, tenant, err := s.cfg.State.StoredBy(org)
	if err != nil {
		return nil, err
	}
	room, err := s.cfg.State.MaxTenantBytes()
	return &Storage{Bytes: own.Stored.Bytes, AccountID: own.Tenant, AccountBytes: tenant.Bytes, MaxAccountBytes: room}, err
}

// storedParts returns the organizations that take room of a tenant, or of any for "". It reads the counts of all organizations.
func (s *Service) storedParts(tenant string) (parts []state.OrgStored, err error) {
	err = s.cfg.State.EachOrgStored(func(part state.OrgStored) {
		if part.Stored.Bytes > 0 && (tenant == "" || part.Tenant == tenant) {
			parts = append(parts, part)
		}
	})
	return parts, err
}

// listLargest lists the organizations that take room, even deleted ones. It sorts by account first, because many small organizations
// can make the largest account.
func (s *Service) listLargest(query func(name string) string) (Page[Organization], error) {
	s.cfg.Cluster.CatchUpToRead()
	parts, err := s.storedParts("")
	if err != nil {
		return Page[Organization]{}, err
	}
	sortLargestFirst(parts)
	read := func(after string, limit int) (list []state.Organization, err error) {
		last := slices.IndexFunc(parts, func(part state.OrgStored) bool { return part.OrganizationID == after })
		rest := parts[last+1:]
		for _, part := range rest[:min(limit, len(rest))] {
			org, err := s.cfg.State.Organization(part.OrganizationID)
			if err != nil {
				return nil, err
			}
			if org != nil {
				list = append(list, *org)
			}
		}
		return list, nil
	}
	return listForOperator(s, "largest organizations", "", query, read, func(o *state.Organization) string { return o.ID },
		func(o *state.Organization) []string { return []string{o.ID, o.Name} }, s.showOrganization)
}

func sortLargestFirst(parts []state.OrgStored) {
	sums := map[string]int64{}
	for _, part := range parts {
		sums[part.Tenant] += part.Stored.Bytes
	}
	slices.SortFunc(parts, func(a, b state.OrgStored) int {
		return cmp.Or(
			cmp.Compare(sums[b.Tenant], sums[a.Tenant]), cmp.Compare(a.Tenant, b.Tenant),
			cmp.Compare(b.Stored.Bytes, a.Stored.Bytes), cmp.Compare(a.OrganizationID, b.OrganizationID))
	})
}
