package policy

import (
	"strconv"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

// nameChild is what headers call the lower limit of a key that also spends from its maker's. Further ones down the chain get a number.
const nameChild = policyAPIKey + ".child"

// family is the part of a Payer that only keys with a shared limit have ([state.APIKey.Limits]).
type family struct {
	self     string // the key's id; Payer.key is the id of the key that pays
	narrower []narrowerLimit
}

// narrowerLimit is the own limit of a key below the one that pays.
type narrowerLimit struct {
	*Limit
	keyID  string
	bucket limiter.BucketID
}

// newFamily returns the family of a key with this id, or nil if no other key spends from its limit.
func (set *Set) newFamily(limits Limits, id string, k *state.APIKey) *family {
	if !k.SharesItsLimit() {
		return nil
	}
	f := &family{self: id}
	_, narrower := k.Limits()
	for i, l := range narrower {
		name := nameChild
		if i > 0 {
			name += strconv.Itoa(i + 1)
		}
		rule, _ := set.ownRule(l)
		p := newPolicy(name, set.policies.apiKey.index, rule)
		p.Space = policyAPIKey
		f.narrower = append(f.narrower, narrowerLimit{p, l.KeyID, limits.Bucket(p.Space, rule, []byte(l.KeyID))})
	}
	return f
}
