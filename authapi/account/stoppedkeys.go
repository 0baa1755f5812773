package account

import (
	"fmt"
	"slices"
	"time"

	"sluice/authapi/organization"
	"sluice/raftfsm/state"
)

// maxStoppedIDs is how many keys StoppedKeys names.
const maxStoppedIDs = 5

// StoppedKeys are the working keys that stop together with a user or an organization. Unless Complete is true, Count is a lower bound.
type StoppedKeys organization.AffectedKeys

// Add counts a key.
func (s *StoppedKeys) Add(id string) {
	s.Count++
	if len(s.IDs) < maxStoppedIDs {
		s.IDs = append(s.IDs, id)
	}
}

// Described sets the detail, which begins with what. It returns nil if it is certain that no key stops.
func (s *StoppedKeys) Described(what string) *StoppedKeys {
	switch {
	case s.Complete && s.Count == 0:
		return nil
	case s.Complete:
		s.Detail = fmt.Sprintf("%s: %d", what, s.Count)
	case s.Count == 0:
		s.Detail = what + ": an unknown number"
	default:
		s.Detail = fmt.Sprintf("%s: at least %d", what, s.Count)
	}
	return s
}

// KeysStoppedWith returns the keys that stop if a user is disabled, or nil. It reads about MaxKeysScanned keys at most. It never
// fails, because nothing may keep an account from being disabled.
func (s *Service) KeysStoppedWith(userID string, now time.Time) *StoppedKeys {
	const what = "keys that descend from this user, and stop working too"
	stopped := &StoppedKeys{IDs: []string{}}
	current, former, err := s.organizationsOf(userID, nil)
	if err != nil {
		return stopped.Described(what)
	}
	states, scanned := organization.NewKeyStates(s.state, now), 0
	descends := func(_ *state.APIKey, maker string) bool { return maker == userID }
	err = s.searchKeys(slices.Concat(current, former), descends, func(keys []state.APIKey, read int) (bool, error) {
		for _, k := range keys {
			if err := states.Apply(&k); err != nil {
				return false, err
			}
			if k.State(now.UnixMilli()) == state.KeyEnabled {
				stopped.Add(k.ID)
			}
		}
		scanned += read
		return scanned < organization.MaxKeysScanned, nil
	})
	stopped.Complete = err == nil && scanned < organization.MaxKeysScanned
	return stopped.Described(what)
}
