package explain

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
	"sync"

	"sluice/authapi/account/organization"
	"sluice/authapi/billing/owner"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	// maxScanned bounds the records of each kind that a search reads. Names and prefixes have no index.
	maxScanned = 10_000
	// maxOwners bounds the owners that are read if nothing else has matched.
	maxOwners = 100_000
	// maxOrganizations bounds the organizations in which an owner is looked for. Owners have an index only within an organization.
	maxOrganizations = 500
	// maxMatches bounds the subjects of one answer. All nodes are asked about each.
	maxMatches = 10
)

// candidate is something that a text may name: an owner of an organization, or else a record's id.
type candidate struct {
	ownerIn, id string
	refused     bool // a node remembers a refusal of the owner
}

func (c candidate) is(t *target) bool {
	return t.ID == c.id && (c.ownerIn == "" || c.ownerIn == t.OrganizationID)
}

// search returns up to maxMatches subjects that have the question's text as their id, name or prefix.
func (s *Service) search(ctx context.Context, by asker, q Question) ([]*target, error) {
	organizations, err := s.organizationsOf(by)
	if err != nil {
		return nil, err
	}
	candidates := s.possibleOwners(ctx, by, organizations, q.Subject)
	if q.Kind == "" {
		named, err := s.byName(ctx, by, organizations, q.Subject)
		if err != nil {
			return nil, err
		}
		candidates = append(candidates, named...)
	}
	return s.lookUpAll(by, candidates)
}

// byBeginning returns up to maxMatches owners whose name begins with the question's text, in any case. The most recently refused
// comes first. That is a guess, so [Service.Find] does not use it: its callers change what it finds.
func (s *Service) byBeginning(ctx context.Context, by asker, q Question) ([]*target, error) {
	if q.Kind != "" || q.Subject == "" {
		return nil, nil
	}
	organizations, err := s.organizationsOf(by)
	if err != nil {
		return nil, err
	}
	var candidates []candidate
	beginning, left := owner.Fold(q.Subject), maxOwners
	for _, org := range organizations {
		owners, _, err := s.State.Owners(org.ID, "", maxMatches, left, func(o *state.Owner) bool {
			left--
			return strings.HasPrefix(owner.Fold(o.Name), beginning)
		})
		if err != nil {
			return nil, err
		}
		for i := range owners {
			candidates = append(candidates, candidate{ownerIn: org.ID, id: owners[i].ID})
		}
	}
	found, err := s.lookUpAll(by, candidates)
	s.rank(ctx, by, found)
	return found, err
}

// lookUpAll returns the first maxMatches candidates that exist, each once.
func (s *Service) lookUpAll(by asker, candidates []candidate) ([]*target, error) {
	var found []*target
	for _, c := range candidates {
		if len(found) == maxMatches || slices.ContainsFunc(found, c.is) {
			continue
		}
		t, err := s.lookUp(by, c)
		if err != nil {
			return nil, err
		}
		if t != nil {
			found = append(found, t)
		}
	}
	return found, nil
}

func (s *Service) lookUp(by asker, c candidate) (*target, error) {
	switch {
	case c.ownerIn == "":
		return s.byID(by, c.id)
	case c.refused: // a refusal outlasts the owner's keys
		return s.ownerTarget(operator.OwnerSubject(s.Subjects, c.ownerIn, c.id))
	}
	return s.byOwner(asker{organization: c.ownerIn}, c.id)
}

// organizationsOf returns the organizations whose owners the asker may search, those with the most owners and keys first.
func (s *Service) organizationsOf(by asker) ([]state.Organization, error) {
	switch {
	case by.onlyOwn:
		return nil, nil
	case by.organization != "":
		return []state.Organization{{ID: by.organization}}, nil
	}
	all, err := organization.ReadPage(s.State, "", maxScanned)
	slices.SortStableFunc(all, func(a, b state.Organization) int { return cmp.Compare(b.Owners+b.Keys, a.Owners+a.Keys) })
	return all[:min(len(all), maxOrganizations)], err
}

// possibleOwners returns the candidates for an owner with this id. Those with a refused request come first.
func (s *Service) possibleOwners(ctx context.Context, by asker, organizations []state.Organization, id string) (list []candidate) {
	f := by.filter()
	f.Owner = id
	refusals, _ := s.refusals(ctx, by, f)
	for _, r := range refusals {
		list = append(list, candidate{ownerIn: r.OrganizationID, id: id, refused: true})
	}
	for _, org := range organizations {
		list = append(list, candidate{ownerIn: org.ID, id: id})
	}
	return list
}

// byName returns what has a text as its name or prefix, in any case. Members do not see each other's e-mail addresses, so they
// cannot search by them.
func (s *Service) byName(ctx context.Context, by asker, organizations []state.Organization, text string) (list []candidate, err error) {
	user, err := s.Accounts.UserNamed(text)
	if err != nil {
		return nil, err
	}
	if user != nil && (!strings.Contains(text, "@") || by.operator() || user.ID == by.user) {
		list = append(list, candidate{id: user.ID})
	}
	prefix := withoutEllipsis(text)
	err = s.eachName(ctx, by, organizations, func(name string, of candidate) {
		if name != "" && (strings.EqualFold(name, text) || name == prefix) {
			list = append(list, of)
		}
	})
	return list, err
}

// withoutEllipsis removes the dots with which lists show a key's prefix.
func withoutEllipsis(text string) string { return strings.TrimRight(text, "….") }

// eachName visits the names of the organizations, owners and keys that the asker may see.
func (s *Service) eachName(ctx context.Context, by asker, organizations []state.Organization, visit func(name string, of candidate)) error {
	if by.onlyOwn {
		return nil
	}
	left := maxScanned
	for _, org := range organizations {
		if !org.Personal { // a personal organization is named after its user
			visit(org.Name, candidate{id: org.ID})
		}
		if left <= 0 {
			continue
		}
		_, _, err := s.State.Owners(org.ID, "", 1, left, func(o *state.Owner) bool {
			left--
			visit(o.ID, candidate{ownerIn: org.ID, id: o.ID})
			visit(o.Name, candidate{ownerIn: org.ID, id: o.ID})
			return false
		})
		if err != nil {
			return err
		}
	}
	return s.eachKey(ctx, by, func(k *state.APIKey) {
		visit(k.Owner, candidate{ownerIn: k.OrganizationID, id: k.Owner})
		visit(k.Name, candidate{id: k.ID})
		visit(k.Prefix, candidate{id: k.ID})
	})
}

// eachKey visits the keys that were refused last, and then the oldest keys.
func (s *Service) eachKey(ctx context.Context, by asker, visit func(*state.APIKey)) error {
	refusals, _ := s.refusals(ctx, by, by.filter())
	for _, r := range refusals {
		k, err := s.State.Key(r.KeyID)
		if err != nil {
			return err
		}
		if k != nil {
			visit(k)
		}
	}
	read, last := s.State.AllKeys, &state.APIKey{OrganizationID: by.organization}
	if by.organization != "" {
		read = s.State.Keys
	}
	for range maxScanned / web.PageMax {
		keys, err := read(last.OrganizationID, last.ID, web.PageMax)
		if err != nil || len(keys) == 0 {
			return err
		}
		for i := range keys {
			last = &keys[i]
			visit(last)
		}
	}
	return nil
}

// textOf returns the request id or name that has this SHA-256, or "".
func (s *Service) textOf(ctx context.Context, by asker, hash [sha256.Size]byte) (text string, err error) {
	try := func(name string, _ candidate) {
		if sha256.Sum256([]byte(name)) == hash {
			text = name
		}
	}
	f := by.filter()
	f.NameSHA256 = hash
	refusals, _ := s.refusals(ctx, by, f)
	for _, r := range refusals {
		for _, name := range []string{r.RequestID, r.UserID, r.ForeignOrganization} {
			try(name, candidate{})
		}
	}
	if text != "" {
		return text, nil
	}
	organizations, err := s.organizationsOf(by)
	if err == nil {
		err = s.eachName(ctx, by, organizations, try)
	}
	return text, err
}

// byOwner finds an owner in the asker's organization.
func (s *Service) byOwner(by asker, owner string) (*target, error) {
	if by.organization == "" || by.onlyOwn {
		return nil, nil
	}
	return s.ownerTarget(s.Subjects.Subject(kindOwner + ":" + by.organization + ":" + owner))
}

// ownerTarget turns the result of a look-up into a target. It returns nil if there is no such owner.
func (s *Service) ownerTarget(owner policy.Subject, err error) (*target, error) {
	if errors.Is(err, operator.ErrNoSubject) || errors.Is(err, operator.ErrSubject) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	t := &target{Subject: owner, filter: refusal.Filter{Organization: owner.OrganizationID, Owner: owner.ID}, counters: true}
	return t, s.describe(t)
}

// rank asks the nodes for each target's refusals, and sorts the targets by their last refusal, the newest first.
func (s *Service) rank(ctx context.Context, by asker, targets []*target) {
	var wg sync.WaitGroup
	for _, t := range targets {
		wg.Go(func() { t.refusals, t.missing = s.refusals(ctx, by, t.filter) })
	}
	wg.Wait()
	slices.SortStableFunc(targets, func(a, b *target) int { return cmp.Compare(b.lastRefused(), a.lastRefused()) })
}
