package impact

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/authapi/policy"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// This file names what happens if scopes.self_service changes for an organization: because the list changes, or because the
// organization begins or ceases to be a seller.

// Bounds of what the notes name. The notes of a seller travel in headers.
const (
	mostItems       = 1000
	mostSellerItems = 10
)

// standing is an organization under one version of the settings.
type standing struct {
	set *policy.Settings
	org *state.Organization
}

func (s standing) selfService() bool { return s.set.IsSelfService(s.org) }

func (s standing) scopes(k *state.APIKey) []string {
	return s.set.CountedScopes(s.selfService(), k.Scopes)
}

// transition is an organization before and after a change.
type transition struct{ before, after standing }

func (t transition) changesOwner() bool { return t.before.selfService() != t.after.selfService() }

// endsOwner reports whether requests were counted for this owner, and no longer are.
func (t transition) endsOwner(owner string) bool {
	return t.changesOwner() && owner != "" && (owner == t.before.org.ID) == t.before.selfService()
}

// lostScopes returns the scopes that a key no longer has in full. Sluice's own count only if a rule asks for them, because they
// keep working at its API.
func (t transition) lostScopes(k *state.APIKey) (lost []string) {
	kept, set := t.after.scopes(k), t.after.set
	for _, scope := range t.before.scopes(k) {
		if !state.ScopeAllows(kept, scope) && (!set.OwnScope(scope) || set.RuleNeeds(scope)) {
			lost = append(lost, scope)
		}
	}
	return lost
}

// lostRoutes returns the guarded routes that the organization's owner no longer passes.
func (t transition) lostRoutes() []string {
	open := t.after.set.GuardedRoutes(state.RoleOwner, t.after.org)
	// The rules are those after the change, so that only the list makes the difference.
	withOldList := t.after.set.WithSelfServiceOf(t.before.set)
	return slices.DeleteFunc(withOldList.GuardedRoutes(state.RoleOwner, t.before.org), func(name string) bool { return slices.Contains(open, name) })
}

// transitions collects what some organizations lose.
type transitions struct {
	*Change
	byOrganization map[string]transition
	items          []string // sentences, the most costly losses first
	most, more     int      // the bound of items, and how many it has left out
	partial        bool
}

func (s *transitions) add(t transition, format string, args ...any) {
	if len(s.items) == s.most {
		s.more++
		return
	}
	s.items = append(s.items, t.after.org.ID+": "+fmt.Sprintf(format, args...))
}

// deadline returns the end of one pass over the records.
func (s *transitions) deadline() time.Time { return time.Now().Add(s.Timeout / 2) }

// SelfServiceNotes returns the part of [Change.Notes] that follows from a change of scopes.self_service.
func (c *Change) SelfServiceNotes() ([]string, error) {
	if c.Before == nil || c.Before.SameSelfService(c.After.Catalog) {
		return nil, nil
	}
	s := &transitions{Change: c, byOrganization: map[string]transition{}, most: mostItems}
	organizations := func(after string) ([]state.Organization, error) { return c.State.Organizations(after, pageSize) }
	s.partial = !eachUntil(s.deadline(), organizations, func(org *state.Organization) string {
		if org.DeletedAt == 0 && !org.Seller {
			s.byOrganization[org.ID] = transition{standing{c.Before, org}, standing{c.After, org}}
		}
		return org.ID
	})
	notes, err := s.notes()
	if len(notes) > 0 {
		notes = slices.Insert(notes, 0, "scopes.self_service changes the following for organizations that are not sellers. "+
			"If one of them really sells to its own customers, first run `sluice org set-seller ORGANIZATION`, which keeps it as it is")
	}
	return notes, err
}

// SellerNotes says what follows if org has just become a seller, or has ceased to be one, under the settings c.After.
func (c *Change) SellerNotes(org *state.Organization) (notes []string, err error) {
	old := *org
	old.Seller = !org.Seller
	t := transition{standing{c.After, &old}, standing{c.After, org}}
	s := &transitions{Change: c, byOrganization: map[string]transition{org.ID: t}, most: mostSellerItems}
	notes, err = s.notes()
	first := "the organization now has only the scopes in scopes.self_service, and counts as one owner. " +
		"If it really sells to its own customers, undo this with `sluice org set-seller " + org.ID + "`"
	if org.Seller {
		passed := "every route that you guard with scopes"
		if routes := c.After.GuardedRoutes(state.RoleOwner, org); routes != nil {
			passed = "the scopes of " + routesText(routes)
		}
		first = "the organization's members and keys can now pass " + passed + ", and can name any owner. " +
			"Make only an organization that you trust a seller"
	}
	return slices.Insert(notes, 0, first), err
}

func (s *transitions) notes() ([]string, error) {
	if err := s.addQuotas(); err != nil {
		return nil, fmt.Errorf("read quotas: %w", err)
	}
	ids := slices.Sorted(maps.Keys(s.byOrganization))
	deadline := s.deadline()
	for _, id := range ids {
		if !time.Now().Before(deadline) || !s.addKeys(s.byOrganization[id], deadline) {
			s.partial = true
			break
		}
	}
	notes := append(s.organizationNotes(ids), s.items...)
	if s.more > 0 {
		notes = append(notes, fmt.Sprintf("%d more keys, periods or balances are affected in these ways", s.more))
	}
	if s.partial {
		notes = append(notes, "Not all organizations, keys and quotas could be read in time, so scopes.self_service may affect more of them")
	}
	return notes, nil
}

// organizationNotes names the organizations whose sessions lose routes, and those that get another counter.
func (s *transitions) organizationNotes(ids []string) (notes []string) {
	refused, lostByPlan := map[string][]string{}, map[string][]string{}
	var joined []string
	for _, id := range ids {
		t := s.byOrganization[id]
		lost, known := lostByPlan[t.after.org.Plan]
		if !known {
			lost = t.lostRoutes()
			lostByPlan[t.after.org.Plan] = lost
		}
		if len(lost) > 0 {
			refused[routesText(lost)] = append(refused[routesText(lost)], id)
		}
		if t.changesOwner() && t.after.selfService() && s.After.CountsByOwner() {
			joined = append(joined, id)
		}
	}
	for _, routes := range slices.Sorted(maps.Keys(refused)) {
		notes = append(notes, fmt.Sprintf("Sessions for %s lose the scopes of %s", list(refused[routes]), routes))
	}
	if joined != nil {
		notes = append(notes, "Policies by owner get one counter for all keys and sessions of each of these organizations: "+list(joined))
	}
	return notes
}

// addQuotas adds the running periods and the balances of owners that no longer count.
func (s *transitions) addQuotas() error {
	book, err := quota.Read[quota.Book](s.State, quota.BookKey())
	if err != nil {
		return err
	}
	deadline := s.deadline()
	return s.State.EachQuota([]byte{quota.RecordPrefix}, nil, func(key, value []byte) (bool, error) {
		r, err := quota.Decode[quota.Record](value)
		switch {
		case err != nil:
			return false, err
		case !time.Now().Before(deadline):
			s.partial = true
			return false, nil
		case r.Balance != nil:
			name := r.Balance.Name
			if t, ok := s.byOrganization[name.Organization]; ok && name.By == quota.ByOwner && t.endsOwner(name.Subject) {
				s.add(t, "no request spends the balance %s of the owner %.60q any more", s.After.PolicyName(name.Policy), name.Subject)
			}
		case r.Label != nil:
			of := r.Label.Subject
			if t, ok := s.byOrganization[of.Organization]; ok && t.endsOwner(of.Owner) && s.running(quota.ID(key[1:]), r, book) {
				s.add(t, "the running period of %s for the owner %.60q stops counting, and another counter takes its place",
					s.After.PolicyName(r.Label.Policy.Name), of.Owner)
			}
		}
		return true, nil
	})
}

// addKeys adds the keys that lose scopes or count for another owner. It reports whether it has read all keys.
func (s *transitions) addKeys(t transition, deadline time.Time) (complete bool) {
	keys := func(after string) ([]state.APIKey, error) { return s.State.Keys(t.after.org.ID, after, pageSize) }
	return eachUntil(deadline, keys, func(k *state.APIKey) string {
		if keyState := k.State(s.Now.UnixMilli()); keyState == state.KeyRevoked || keyState == state.KeyExpired {
			return k.ID
		}
		var effects []string
		if lost := t.lostScopes(k); lost != nil {
			effects = append(effects, "loses the scopes "+list(lost)+" at routes")
		}
		owner := t.after.set.CountedOwner(t.after.org, k.Owner)
		moves := owner != t.before.set.CountedOwner(t.before.org, k.Owner)
		switch {
		case !moves, k.Owner == "" && !s.After.CountsByOwner():
		case owner == "":
			effects = append(effects, "counts for no owner")
		default:
			effects = append(effects, fmt.Sprintf("counts for the owner %.60q", owner))
		}
		if effects != nil {
			s.add(t, "the key %s %s", k.ID, strings.Join(effects, ", and "))
		}
		return k.ID
	})
}
