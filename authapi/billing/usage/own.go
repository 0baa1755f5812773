package usage

import (
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// This file narrows a report to what a key may see without a scope: the rows of the keys with its stored owner.

// confine narrows the query to the rows of the caller's stored owner, or of its key if it has no owner. named is the key in the
// query, or nil.
func (q *query) confine(r Request, named *state.APIKey, readKey func(id string) (*state.APIKey, error)) error {
	self := r.self
	asksForOther := !matches(q.owner, self.Owner) && q.owner != r.countedOwner()
	otherOwner := named != nil && named.Owner != self.Owner
	otherKey := named != nil && self.Owner == "" && named.ID != self.ID
	if asksForOther || otherOwner || otherKey {
		return web.NotFound()
	}
	q.owner = ""
	switch {
	case self.Owner == "":
		q.key = self.ID
	case r.selfService:
		q.share = &share{stored: self.Owner, counted: q.organization, readKey: readKey, owned: map[string]bool{}}
	default:
		q.owner = self.Owner
	}
	q.tenant += " keys" // so that customers cannot take the turns of their seller
	return nil
}

// countedOwner returns the owner under which the requests of r.self are counted.
func (r *Request) countedOwner() string {
	if r.selfService {
		return r.Organization
	}
	return r.self.Owner
}

// share selects the rows of a stored owner in a self-service organization. Rows there name the counted owner, so their keys decide.
type share struct {
	stored, counted string
	readKey         func(id string) (*state.APIKey, error)
	owned           map[string]bool // by a row's subject: whether that is a key with the stored owner
}

// learn reads the keys of the rows with this prefix. It reads them after the scan, because a visit must not read the state. s may be nil.
func (s *share) learn(table Table, prefix state.UsageName) error {
	if s == nil {
		return nil
	}
	var unknown []string
	err := table.EachUsageIn(prefix, nil, func(row state.UsageName, _ state.UsageCells, _ string) {
		_, owner, subject := row.Parts()
		if _, known := s.owned[string(subject)]; !known && string(owner) == s.counted {
			s.owned[string(subject)] = false
			unknown = append(unknown, string(subject))
		}
	})
	if err != nil {
		return err
	}
	for _, id := range unknown {
		if !web.PlainID(id) {
			continue
		}
		key, err := s.readKey(id)
		if err != nil {
			return err
		}
		s.owned[id] = key != nil && key.Owner == s.stored
	}
	return nil
}

// has reports whether a row belongs to the share. Rows from before scopes.self_service name the stored owner. A nil share has all rows.
func (s *share) has(owner, subject []byte) bool {
	switch {
	case s == nil:
		return true
	case string(owner) == s.counted:
		return s.owned[string(subject)]
	}
	return string(owner) == s.stored
}
