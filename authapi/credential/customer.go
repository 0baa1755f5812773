package credential

import (
	"cmp"

	"sluice/limiter"
)

// ForeignCustomer returns the issuer and the name of the organization or subject that has this tenant. The state does not know the
// customers of other issuers, so ForeignCustomer searches the cached tokens. Both results are "" if it finds none.
func (s *Store) ForeignCustomer(tenant limiter.Tenant) (issuer, name string) {
	e, ok := s.tokenEntries.find(func(e *Entry) bool {
		return e.Principal.Foreign != nil && e.Principal.Owner == "" && e.Payer.OrganizationTenant().Customer == tenant
	})
	if !ok {
		return "", ""
	}
	t := e.Principal.Foreign
	return t.Issuer, cmp.Or(t.Organization, t.Subject)
}
