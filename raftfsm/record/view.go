package record

import (
	"math"
	"sync/atomic"

	"sluice/raftfsm/state"
)

// View reads the state as of the last applied entry. Each call sees one moment, even during a restore. A missing entity is
// (nil, nil); an error means that the store failed or is closed. Results belong to the caller. Safe for concurrent use.
//
// Ended, revoked and deleted entities are returned too. API keys come with the restrictions of their makers applied
// (state.Lineage).
type View struct {
	store     Store
	facts     *facts
	noLastUse bool // see WithoutLastUse

	denials atomic.Pointer[knownDenials]
	blocks  knownBlocks
}

// Store is the state behind a View. All methods are safe for concurrent use.
type Store interface {
	// Epochs must be raised after every change that concerns a credential, once Begin sees that change.
	Epochs() *Epochs
	// Level returns the cluster's level.
	Level() uint64
	// Begin starts a Reading that sees everything committed before the call.
	Begin() (Reading, error)
}

// Reading is a Reader with hints that save reads. A hint only says where to look: the record decides.
type Reading interface {
	Reader
	// KeyOfHash returns the id of an API key that may have this hash, or "" if no key has it.
	// If indexed is false, the store cannot tell.
	KeyOfHash(hash [32]byte) (id string, indexed bool)
	// MayHavePlan returns false only if the organization has no plan.
	MayHavePlan(organizationID string) bool
	// MayHaveKeyUse returns false only if there is no record of KeyUse.
	MayHaveKeyUse() bool
	// End ends the Reading. Call it once.
	End()
}

// NewView returns a View of store, with an empty cache.
func NewView(store Store) *View { return &View{store: store, facts: newFacts()} }

// WithoutLastUse returns a View of the same state and cache whose keys have no LastUsedAt. Finding that time costs more than
// finding the key.
func (v *View) WithoutLastUse() *View { return &View{store: v.store, facts: v.facts, noLastUse: true} }

// Epoch returns a number that rises with every change that may end or narrow what a credential can do.
func (v *View) Epoch() uint64 { return v.store.Epochs().Now() }

// Changed calls [Epochs.Changed].
func (v *View) Changed(d state.Dependency, since uint64) bool {
	return v.store.Epochs().Changed(d, since)
}

// Level returns the cluster's level; see [state.Level].
func (v *View) Level() uint64 { return v.store.Level() }

// read runs fn on one moment of the state.
func (v *View) read(fn func(r Reading) error) error {
	r, err := v.store.Begin()
	if err != nil {
		return err
	}
	defer r.End()
	return fn(r)
}

// one reads a single record.
func one[T any](v *View, key []byte) (entity *T, err error) {
	err = v.read(func(r Reading) error {
		entity, err = find[T](r, key)
		return err
	})
	return entity, err
}

// Users lists users, deleted ones too, by id, after the id `after` ("" for the first page).
func (v *View) Users(after string, limit int) ([]state.User, error) {
	return listAfter[state.User](v, User, after, limit)
}

// listAfter reads the records under a prefix, by id, after the id `after`.
func listAfter[T any](v *View, prefix Kind, after string, limit int) ([]T, error) {
	return listIndexed[T](v, prefix.Prefix(), prefix.Key(after), limit, prefix.Key)
}

// listIndexed walks the keys under prefix that follow after, and reads up to limit records. key returns the place of the record for
// the rest of such a key.
func listIndexed[T any](v *View, prefix, after []byte, limit int, key func(id string) []byte) (entities []T, err error) {
	if limit <= 0 {
		return nil, nil
	}
	err = v.read(func(r Reading) error {
		return each(r, prefix, after, func(id string) (bool, error) {
			entity, err := find[T](r, key(id))
			if err == nil && entity != nil {
				entities = append(entities, *entity)
			}
			return len(entities) < limit, err
		})
	})
	return entities, err
}

// User finds a user by id.
func (v *View) User(id string) (*state.User, error) { return one[state.User](v, User.Key(id)) }

// WasUsername reports whether an account that has ended had the exact, lower-case user name. It stays taken.
func (v *View) WasUsername(username string) (was bool, err error) {
	err = v.read(func(r Reading) error {
		value, err := r.Get(PastNameKey(username))
		was = value != nil
		return err
	})
	return was, err
}

// NameClaims returns the claims to the exact, lower-case user name.
func (v *View) NameClaims(username string) (state.NameClaims, error) {
	claims, err := one[state.NameClaims](v, NameClaimsKey(username))
	if claims == nil {
		return state.NameClaims{}, err
	}
	return *claims, err
}

// UserByName finds a user by the exact, lower-case user name.
func (v *View) UserByName(username string) (*state.User, error) {
	return v.userBy(UserName.Key(username))
}

// UserByEmail finds a user by the exact, normalised e-mail.
func (v *View) UserByEmail(email string) (*state.User, error) {
	return v.userBy(UserEmail.Key(email))
}

func (v *View) userBy(index []byte) (user *state.User, err error) {
	err = v.read(func(r Reading) error {
		id, err := r.Get(index)
		if err != nil || id == nil {
			return err
		}
		user, err = find[state.User](r, User.Key(string(id)))
		return err
	})
	return user, err
}

// Organization finds an organization by id.
func (v *View) Organization(id string) (org *state.Organization, err error) {
	err = v.read(func(r Reading) error {
		if org, err = find[state.Organization](r, Org.Key(id)); err == nil && org != nil {
			org.Metadata, err = ReadMetadata(r, id)
		}
		return err
	})
	return org, err
}

// Organizations lists organizations, deleted ones too, by id, after the id `after` ("" for the first page).
func (v *View) Organizations(after string, limit int) ([]state.Organization, error) {
	list, err := listAfter[state.Organization](v, Org, after, limit)
	if err != nil {
		return nil, err
	}
	return list, v.read(func(r Reading) (err error) {
		for i := 0; i < len(list) && err == nil; i++ {
			list[i].Metadata, err = ReadMetadata(r, list[i].ID)
		}
		return err
	})
}

// Membership finds a user's membership of an organization.
func (v *View) Membership(organizationID, userID string) (*state.Membership, error) {
	return one[state.Membership](v, Member.Pair(organizationID, userID))
}

// MembershipsOf lists a user's memberships, by organization id.
func (v *View) MembershipsOf(userID string) ([]state.Membership, error) {
	prefix := UserMember.Pair(userID, "")
	return listIndexed[state.Membership](v, prefix, prefix, math.MaxInt, func(org string) []byte { return Member.Pair(org, userID) })
}

// Session finds a session by id.
func (v *View) Session(id string) (*state.Session, error) {
	return one[state.Session](v, Session.Key(id))
}

// SessionsOf lists a user's live sessions, oldest first: those that have neither ended nor expired by the log's time.
func (v *View) SessionsOf(userID string) (sessions []state.Session, err error) {
	prefix := UserSession.Pair(userID, "")
	err = v.read(func(r Reading) error {
		value, err := r.Get(AtApplied)
		if err != nil {
			return err
		}
		at, _ := DecodeApplied(value)
		return each(r, prefix, prefix, func(id string) (bool, error) {
			s, err := find[state.Session](r, Session.Key(id))
			if err == nil && s != nil && s.EndedAt == 0 && s.ExpiresAt > at.Time {
				sessions = append(sessions, *s)
			}
			return true, err
		})
	})
	return sessions, err
}

// SigningKeys lists the signing keys, oldest first. The caller must check VerifiesTo: an expired key stays until the next one
// is added.
func (v *View) SigningKeys() (keys []state.SigningKey, err error) {
	err = v.read(func(r Reading) error {
		keys, err = All[state.SigningKey](r, SigningKey)
		return err
	})
	return keys, err
}

// Certificates returns the public listener's certificates and the accounts at their authorities, by directory and name.
func (v *View) Certificates() (list []state.Certificate, err error) {
	err = v.read(func(r Reading) error {
		list, err = All[state.Certificate](r, Certificate)
		return err
	})
	return list, err
}

// ClusterSecrets returns the cluster's secrets, or nil until the first leader has made them.
func (v *View) ClusterSecrets() (*state.ClusterSecrets, error) {
	return one[state.ClusterSecrets](v, AtSecrets)
}

// GossipKeyring returns the gossip keyring, or nil if no key was installed yet.
func (v *View) GossipKeyring() (*state.GossipKeyring, error) {
	return one[state.GossipKeyring](v, AtGossipKeyring)
}

// Answer finds the record of a request with an Idempotency-Key by its scope.
func (v *View) Answer(scope []byte) (*state.Idempotency, error) {
	return one[state.Idempotency](v, Idempotency.Key(string(scope)))
}

// Answers lists the records of requests with an Idempotency-Key, by scope, after a scope (nil for the first), at most limit.
func (v *View) Answers(after []byte, limit int) ([]state.Idempotency, error) {
	return listAfter[state.Idempotency](v, Idempotency, string(after), limit)
}
