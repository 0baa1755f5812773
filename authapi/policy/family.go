package policy

import (
	"strconv"

	"sluice/raftfsm/state"
)

// childNames are what headers call the lower limits of keys that also spend from their maker's, down the chain of makers.
var childNames = func() (names [state.MaxKeyChain]string) {
	for i := range names {
		names[i] = policyAPIKey + ".child"
		if i > 0 {
			names[i] += strconv.Itoa(i + 1)
		}
	}
	return names
}()

// child returns the limit of p.narrower[i]. It is valid until the next call with the same i.
func (l *keyLimits) child(set *Settings, p *Payer, i int) *Limit {
	if l.narrower == nil {
		l.narrower = new([state.MaxKeyChain]packedLimit)
	}
	rule, _ := set.ownRule(p.narrower[i])
	limit := l.narrower[i].set(childNames[i], p.policy.index, rule)
	limit.Space = policyAPIKey // the name depends on the key's place in the chain, and its bucket must not
	return limit
}
