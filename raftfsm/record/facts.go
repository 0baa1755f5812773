package record

import (
	"hash/maphash"
	"math/bits"
	"strings"
	"sync/atomic"

	"sluice/raftfsm/state"
)

// factSlots is how many organizations are remembered, makers of keys, users, and members; each slot is a pointer. A fact has
// factWays slots to be in, so that two that are used all the time do not drive each other out.
const (
	factSlots = 1 << 13
	factWays  = 4
)

// facts caches what many credentials have in common. For API keys that is the organization and the lineage; for tokens it is
// the user and the role. Every change to these raises the epoch, so a fact is valid as long as its epoch. Missing records are
// not cached, because creating one need not raise the epoch. An evicted fact costs one more read. Safe for concurrent use.
type facts struct {
	seed   maphash.Seed
	orgs   factTable[state.Organization]
	makers factTable[state.Lineage]
	users  factTable[userFact]
	roles  factTable[string] // by user and organization
}

type userFact struct {
	active      bool // neither disabled nor deleted
	personalOrg string
}

// factID is whose a fact is.
type factID [2]string

type factTable[T any] [factSlots / factWays][factWays]atomic.Pointer[fact[T]]

type fact[T any] struct {
	epoch uint64
	id    factID
	value T
}

func newFacts() *facts { return &facts{seed: maphash.MakeSeed()} }

// hash is 64 bits of an id. It costs a third of what maphash.Comparable does.
func (f *facts) hash(id factID) uint64 {
	return maphash.String(f.seed, id[0]) ^ bits.RotateLeft64(maphash.String(f.seed, id[1]), 1)
}

// get finds what is known of id at an epoch; the value is shared.
func (t *factTable[T]) get(hash, epoch uint64, id factID) (value *T, ok bool) {
	set := &t[hash%uint64(len(t))]
	for i := range set {
		if fact := set[i].Load(); fact != nil && fact.epoch == epoch && fact.id == id {
			return &fact.value, true
		}
	}
	return nil, false
}

// put remembers a value, in the place of what no longer holds if there is such a place.
func (t *factTable[T]) put(hash, epoch uint64, id factID, value T) {
	set := &t[hash%uint64(len(t))]
	victim := int(hash>>32) % factWays
	for i := range set {
		if old := set[i].Load(); old == nil || old.epoch != epoch || old.id == id {
			victim = i
			break
		}
	}
	set[victim].Store(&fact[T]{epoch, id, value})
}

// organization finds one by id, without its name, which changes without raising the epoch; ok is false if there is no record.
func (f *facts) organization(r Reader, epoch uint64, id string, org *state.Organization) (ok bool, err error) {
	hash := f.hash(factID{id})
	if known, ok := f.orgs.get(hash, epoch, factID{id}); ok {
		*org = *known
		return true, nil
	}
	if ok, err := r.Decode(Org.Key(id), org); err != nil || !ok {
		return false, err
	}
	org.Name = ""
	f.orgs.put(hash, epoch, factID{org.ID}, *org)
	return true, nil
}

// lineage is what holds for the keys of a maker. The value is shared.
func (f *facts) lineage(r Reader, epoch uint64, maker string) (*state.Lineage, error) {
	hash := f.hash(factID{maker})
	if known, ok := f.makers.get(hash, epoch, factID{maker}); ok {
		return known, nil
	}
	makers, err := ReadLineage(r, maker)
	if err != nil {
		return nil, err
	}
	f.makers.put(hash, epoch, factID{strings.Clone(maker)}, makers) // maker is a part of a whole record's text
	return &makers, nil
}

// bind leaves of a key what its makers leave it, as of an epoch from before the key was read.
func (f *facts) bind(r Reader, epoch uint64, key *state.APIKey) error {
	makers, err := f.lineage(r, epoch, key.CreatedBy)
	if err == nil {
		makers.Bind(key)
	}
	return err
}

// user reports whether a user is there and neither disabled nor deleted, and which organization is the user's own.
func (f *facts) user(r Reader, epoch uint64, id string) (userFact, error) {
	hash := f.hash(factID{id})
	if known, ok := f.users.get(hash, epoch, factID{id}); ok {
		return *known, nil
	}
	var u state.User
	if ok, err := r.Decode(User.Key(id), &u); err != nil || !ok {
		return userFact{}, err
	}
	known := userFact{u.DisabledAt == 0 && u.DeletedAt == 0, strings.Clone(u.PersonalOrg)}
	f.users.put(hash, epoch, factID{strings.Clone(id)}, known)
	return known, nil
}

// role returns a user's role in an organization, or "" if the user is not a member.
func (f *facts) role(r Reader, epoch uint64, organizationID, userID string) (string, error) {
	id := factID{userID, organizationID}
	hash := f.hash(id)
	if known, ok := f.roles.get(hash, epoch, id); ok {
		return *known, nil
	}
	var m state.Membership
	if ok, err := r.Decode(Member.Pair(organizationID, userID), &m); err != nil || !ok {
		return "", err
	}
	f.roles.put(hash, epoch, factID{m.UserID, m.OrganizationID}, m.Role) // all of it is one text
	return m.Role, nil
}
