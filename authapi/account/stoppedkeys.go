package account

import (
	"fmt"
	"math"
	"slices"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/web"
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

// The next two functions read about MaxKeysScanned keys at most. They never fail, because nothing may keep an account from being
// disabled.

// KeysStoppedWith returns the keys that stop if a user is disabled, or nil.
func (s *Service) KeysStoppedWith(userID string, keepSellerKeys bool, now time.Time) *StoppedKeys {
	stopped := &StoppedKeys{IDs: []string{}}
	stops := func(org *state.Organization) bool { return !keepSellerKeys || !org.Seller }
	stopped.Complete = s.eachKeyOf(userID, now, organization.MaxKeysScanned, stops, func(k *state.APIKey, descends bool) {
		if descends && k.State(now.UnixMilli()) == state.KeyEnabled {
			stopped.Add(k.ID)
		}
	})
	if keepSellerKeys {
		return stopped.Described("keys outside sellers that descend from this user, and stop working too")
	}
	return stopped.Described("keys that descend from this user, and stop working too")
}

// SellerKeysOf returns the keys about which [state.User.KeepSellerKeys] decides, or nil.
func (s *Service) SellerKeysOf(userID string, now time.Time) *StoppedKeys {
	found := &StoppedKeys{IDs: []string{}}
	sells := func(org *state.Organization) bool { return org.Seller }
	found.Complete = s.eachKeyOf(userID, now, organization.MaxKeysScanned, sells, func(k *state.APIKey, descends bool) {
		keyState := k.State(now.UnixMilli())
		stoppedByUser := keyState == state.KeyDisabled && k.DisabledBy == state.ByUser
		if descends && (keyState == state.KeyEnabled || stoppedByUser) {
			found.Add(k.ID)
		}
	})
	return found.Described("keys in sellers that descend from this user, including customers' keys")
}

// SeenKeys are the working keys whose secrets a user has seen.
type SeenKeys struct {
	APIKeys []StandingKey `json:"api_keys"`
	More    bool          `json:"more"` // there may be more
	Detail  string        `json:"detail"`
}

// KeysSeenBy returns the working keys whose secrets a user got by creating or rotating them, or nil. Unless the user has only left,
// it adds the keys that were created with a secret from such a rotation, because a thief may have created them.
// It is for operators, so it reads all keys of the user's organizations.
func (s *Service) KeysSeenBy(user *state.User, now time.Time) *SeenKeys {
	seen := &SeenKeys{APIKeys: []StandingKey{}, Detail: "these keys still work, and the user may know their secrets: rotate them"}
	everywhere := func(*state.Organization) bool { return true }
	complete := s.eachKeyOf(user.ID, now, math.MaxInt, everywhere, func(k *state.APIKey, _ bool) {
		ofThief := k.RotatedBy == user.ID && !user.KeepSellerKeys
		switch {
		case !ofThief && !organization.MayKnowSecret(k, user.ID, now), k.State(now.UnixMilli()) != state.KeyEnabled:
		case len(seen.APIKeys) == maxOperatorsKeys:
			seen.More = true
		default:
			seen.APIKeys = append(seen.APIKeys, StandingKey{k.ID, k.Name, k.Prefix, k.OrganizationID, web.FormatTime(k.CreatedAt)})
		}
	})
	seen.More = seen.More || !complete
	switch {
	case len(seen.APIKeys) > 0:
	case complete:
		return nil
	default:
		seen.Detail = "the keys whose secrets the user has seen could not be read: look for them in the audit log, and rotate them"
	}
	return seen
}

// eachKeyOf visits the keys that descend from a user, or that the user has last rotated, in the selected organizations. Each key has been
// through [organization.KeyStates.Apply]. It reads about maxRead keys at most, and reports whether those were all.
func (s *Service) eachKeyOf(userID string, now time.Time, maxRead int, selected func(*state.Organization) bool,
	visit func(k *state.APIKey, descends bool),
) bool {
	current, former, err := s.organizationsOf(userID, nil)
	if err != nil {
		return false
	}
	var organizations []string
	for _, id := range slices.Concat(current, former) {
		org, err := s.cfg.State.Organization(id)
		if err != nil {
			return false
		}
		if org != nil && selected(org) {
			organizations = append(organizations, id)
		}
	}
	states, scanned := organization.NewKeyStates(s.cfg.State, now), 0
	concerned := func(k *state.APIKey, maker string) bool { return maker == userID || k.RotatedBy == userID }
	err = s.searchKeys(organizations, concerned, func(keys []state.APIKey, read int) (bool, error) {
		for _, k := range keys {
			makers, err := states.Makers(&k)
			if err != nil {
				return false, err
			}
			if err := states.Apply(&k); err != nil {
				return false, err
			}
			visit(&k, makers.UserID == userID)
		}
		scanned += read
		return scanned < maxRead, nil
	})
	return err == nil && scanned < maxRead
}
