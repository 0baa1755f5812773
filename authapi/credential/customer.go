package credential

import (
	"cmp"

	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Holder returns an entry that says whose key this is, even if the key has ended. The entry must never admit a request. Holder
// returns nil if the key cannot be read.
func (s *Store) Holder(set *policy.Set, key *state.APIKey) *Entry {
	var hash [32]byte
	copy(hash[:], key.Hash)
	auth, err := s.state.KeyAuth(hash)
	if err != nil || auth == nil || auth.Organization == nil {
		return nil
	}
	e, _ := s.entryOf(set, auth, hash, 1) // an entry that has expired, or nil
	return e
}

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
