package policy

import (
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// IsLive reports whether a balance holds real credits. It does unless its policy counts only test keys.
func (set *Settings) IsLive(name quota.BalanceName) bool {
	for _, l := range set.policies.configured {
		if l.Stored == name.Policy {
			return emptyOrHas(l.environments, state.EnvLive)
		}
	}
	return true
}

// OutOfReach returns why a key may neither read a balance of its organization nor state a cost for it, or "". The key's own
// requests may still spend the balance. test and owner describe the key.
func (set *Settings) OutOfReach(name quota.BalanceName, test bool, owner string) string {
	switch {
	case test && set.IsLive(name):
		return "a test key cannot state a cost for a live balance; use a live key, or give the policy environments = [\"test\"]"
	case owner != "" && name.By != quota.ByKey && name.Subject != owner:
		return "a key with an owner can state a cost only for that owner's balances"
	}
	return ""
}
