package prepaid

import (
	"slices"
	"strings"

	"sluice/authapi/web"
	"sluice/limiter/quota"
)

// ListQuery names the parameters of a list of balances.
var ListQuery = []string{"organization_id", "policy", "owner", "key_id", "key", "limit", "cursor"}

// maxSearched bounds the balances that one call looks at.
const maxSearched = 100_000

var errCursor = web.Invalid("cursor", "is not a cursor that a list returned")

// List returns a page of the balances that the query selects, by id. org is "" for all organizations. It asks no other node. A page may
// be empty and still have a next.
func (s *Service) List(org string, query func(string) string, after string, limit int) (page []Balance, next string, err error) {
	filter, err := readFilter(org, query)
	if err != nil {
		return nil, "", err
	}
	filter.Policy = s.Settings.Live().StoredPolicy(filter.Policy)
	var names []quota.BalanceName
	if org != "" && filter.Subject != "" {
		names = s.namesOfSubject(filter, after)
	} else {
		names, next, err = s.search(filter, after, limit+1) // one more tells whether another page follows
		if err != nil {
			return nil, "", err
		}
	}
	page = []Balance{}
	for _, name := range names {
		b, err := s.Known(name.ID())
		if err != nil {
			return nil, "", err
		}
		if b == nil {
			continue
		}
		if len(page) == limit {
			return page, page[limit-1].ID, nil
		}
		page = append(page, *b)
	}
	return page, next, nil
}

// Known returns a balance with the counts that the nodes have reported, or nil if there is no such balance.
func (s *Service) Known(id quota.ID) (*Balance, error) {
	r, err := s.record(id)
	if r == nil {
		return nil, err
	}
	book, err := quota.Read[quota.Book](s.State, quota.BookKey())
	if err != nil {
		return nil, err
	}
	return new(showBalance(s.Settings.Live().Names, r, book, s.Clock().UnixMilli(), nil)), nil
}

// readFilter returns a name whose empty fields match everything.
func readFilter(org string, query func(string) string) (quota.BalanceName, error) {
	filter := quota.BalanceName{Organization: org, Policy: query("policy")}
	for _, by := range []string{quota.ByOwner, quota.ByKey, quota.ByCheck} {
		field := quota.BalanceName{By: by}.SubjectField()
		if query(field) == "" {
			continue
		}
		if filter.By != "" {
			return filter, web.Invalid(field, "cannot be sent together with "+filter.SubjectField())
		}
		filter.By = by
		filter.Subject = query(field)
	}
	return filter, nil
}

func idOf(name quota.BalanceName) string { return quota.FormatBalanceID(name.ID()) }

// namesOfSubject returns the names that a subject's balances can have, by id. So finding one customer among a million reads no others.
func (s *Service) namesOfSubject(filter quota.BalanceName, after string) []quota.BalanceName {
	names := []quota.BalanceName{filter}
	if filter.Policy == "" {
		names = nil
		for _, p := range s.Settings.Live().BalancePolicies() {
			filter.Policy = p.Stored
			names = append(names, filter)
		}
	}
	slices.SortFunc(names, func(a, b quota.BalanceName) int { return strings.Compare(idOf(a), idOf(b)) })
	return slices.DeleteFunc(names, func(n quota.BalanceName) bool { return idOf(n) <= after })
}

// search returns up to limit names that match. next is "" if it has reached the end of the list.
func (s *Service) search(filter quota.BalanceName, after string, limit int) (names []quota.BalanceName, next string, err error) {
	from, ok := quota.ParseBalanceID(after)
	if after != "" && !ok {
		return nil, "", errCursor
	}
	searched := 0
	err = quota.EachBalance(s.State, filter.Organization, from, func(n quota.BalanceName) bool {
		sameSubject := n.By == filter.By && n.Subject == filter.Subject
		subjectFits := filter.By == "" || sameSubject
		policyFits := filter.Policy == "" || n.Policy == filter.Policy
		if subjectFits && policyFits {
			names = append(names, n)
		}
		searched++
		if searched == maxSearched || len(names) == limit {
			next = idOf(n)
		}
		return next == ""
	})
	return names, next, err
}
