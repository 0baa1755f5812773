package impact

import (
	"slices"
	"time"

	"sluice/authapi/policy"
	"sluice/authapi/policy/advice"
	"sluice/raftfsm/state"
)

// riskSearch finds the keys and members whose [policy.Risk] a change makes come true.
type riskSearch struct {
	*Change
	found    advice.Tally
	known    map[[2]policy.Risk]string // warnings, by the risks before and after the change
	deadline time.Time
}

// riskNotes returns the warnings that keys and members would have got if they had been created after the change. It leaves out
// the records that it cannot read in time, or at all, because advice must not stop a change.
func (c *Change) riskNotes() []string {
	if c.Before == nil {
		return nil
	}
	s := riskSearch{Change: c, known: map[[2]policy.Risk]string{}, deadline: time.Now().Add(c.Timeout / 4)}
	organizations := func(after string) ([]state.Organization, error) { return c.State.Organizations(after, pageSize) }
	eachUntil(s.deadline, organizations, func(org *state.Organization) string {
		if org.DeletedAt == 0 {
			s.addViewers(org)
			s.addKeys(org)
		}
		return org.ID
	})
	return s.found.Warnings()
}

// eachUntil visits the records of a list until a deadline or an error. visit returns the record's place in the list.
func eachUntil[T any](deadline time.Time, list func(after string) ([]T, error), visit func(*T) string) (complete bool) {
	for last := ""; ; {
		page, err := list(last)
		if err != nil {
			return false
		}
		for i := range page {
			if !time.Now().Before(deadline) {
				return false
			}
			last = visit(&page[i])
		}
		if len(page) < pageSize {
			return true
		}
	}
}

// warning returns the warning about the routes at which a risk is new, or "".
func (s *riskSearch) warning(before, after policy.Risk) string {
	both := [2]policy.Risk{before, after}
	warning, known := s.known[both]
	if !known {
		old := s.Before.RoutesAtRisk(before)
		warning = after.Warning(slices.DeleteFunc(s.After.RoutesAtRisk(after), func(name string) bool { return slices.Contains(old, name) }))
		s.known[both] = warning
	}
	return warning
}

func (s *riskSearch) addViewers(org *state.Organization) {
	warning := s.warning(s.Before.MemberRisk(state.RoleViewer, org), s.After.MemberRisk(state.RoleViewer, org))
	if warning == "" {
		return
	}
	members := func(after string) ([]state.Membership, error) { return s.State.MembersOf(org.ID, after, pageSize) }
	eachUntil(s.deadline, members, func(m *state.Membership) string {
		if m.Role == state.RoleViewer {
			s.found.Add(m.UserID, warning)
		}
		return m.UserID
	})
}

func (s *riskSearch) addKeys(org *state.Organization) {
	keys := func(after string) ([]state.APIKey, error) { return s.State.Keys(org.ID, after, pageSize) }
	eachUntil(s.deadline, keys, func(k *state.APIKey) string {
		if policy.AtRisk(k) && k.State(s.Now.UnixMilli()) == state.KeyEnabled {
			s.addKey(org, k)
		}
		return k.ID
	})
}

func (s *riskSearch) addKey(org *state.Organization, k *state.APIKey) {
	a := policy.Account{Organization: org, Now: s.Now}
	if k.Owner != "" {
		owner, err := s.State.Owner(org.ID, k.Owner)
		if err != nil {
			return
		}
		a.Owner = owner
	}
	s.found.Add(k.ID, s.warning(s.Before.KeyRisk(k, a), s.After.KeyRisk(k, a)))
}
